//! Clocks that are far off: at a boot of all machines with empty batteries, or after a jump while they run.

use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::sleep;

use super::{OBJECTS, Scene};
use crate::checker::{Violation, ViolationKind};
use crate::cluster::site::{FakeClock, Site};
use crate::error::Error;
use crate::faults::lifecycle::Rule;

/// A clock that is further ahead than [`Rule::YearOld`] lets objects live.
const AHEAD: &str = "+400d";

/// How long nodes serve with such a clock. The server looks for new rules every few seconds.
const AHEAD_LASTS: Duration = Duration::from_secs(15);

/// Part of what a node tells while it is not ready for its clock.
const REFUSING: &str = "signed requests are refused";

/// Long enough for every node to look at its clock twice.
const LOOKED: Duration = Duration::from_secs(6);

/// Starts all nodes with such a clock, and a little later with the right one. Objects of today must not
/// have expired.
pub async fn boot_years_ahead(
    Scene { cluster, bucket, .. }: Scene<'_>,
) -> Result<Vec<Violation>, Error> {
    bucket.put_all(0..OBJECTS).await?;
    bucket.set_rule(Rule::YearOld).await?;
    cluster.kill_all().await?;
    cluster.start_all(FakeClock::find(AHEAD.to_owned()).as_ref()).await?;
    sleep(AHEAD_LASTS).await;
    cluster.kill_all().await?;
    cluster.start_all(None).await?;
    Ok(bucket.lost(0..OBJECTS, "written today, under a rule for objects of a year").await)
}

/// A node whose clock jumps alone refuses all clients, and must keep load balancers away. If a host pauses
/// all nodes for an hour and their clocks are set right afterwards, all must be ready.
pub async fn jump(Scene { cluster, bucket, node }: Scene<'_>) -> Result<Vec<Violation>, Error> {
    let site = cluster.site.clone();
    let all = 0..site.storage_nodes;
    bucket.put_all(0..OBJECTS).await?;
    for number in all.clone() {
        set_clock(&site, number, "+0")?;
        cluster.stop(number).await.map_err(|why| Error::command("stopping a node", why))?;
        cluster
            .start_node(number, FakeClock::following(&clock_file(&site, number)).as_ref())
            .await?;
    }
    set_clock(&site, node, "+3h")?;
    let is_told = || async { Ok(refusing(&site).await? == [Site::name(node)]) };
    site.retry_until("a refusal of the node whose clock has jumped", is_told).await?;

    cluster.signal_all(all.clone(), Signal::STOP)?;
    all.clone().try_for_each(|number| set_clock(&site, number, "+1h"))?;
    sleep(LOOKED).await;
    cluster.signal_all(all.clone(), Signal::CONT)?;
    sleep(LOOKED).await;
    let unready = refusing(&site).await?;

    // The clients' clock has not jumped.
    all.clone().try_for_each(|number| set_clock(&site, number, "+0"))?;
    sleep(LOOKED).await;
    let mut violations = bucket.lost(0..OBJECTS, "after the clocks had jumped").await;
    violations.extend(unready.iter().map(|name| {
        Violation::new(
            ViolationKind::Server,
            "",
            format!("{name} is not ready, though all clocks agree"),
        )
    }));
    Ok(violations)
}

fn clock_file(site: &Site, number: u32) -> PathBuf {
    site.scratch_file(&format!("clock-{number}"))
}

/// The file is replaced, since a node may read it at any moment.
fn set_clock(site: &Site, number: u32, offset: &str) -> Result<(), Error> {
    let (file, new) = (clock_file(site, number), site.scratch_file("clock"));
    let written = std::fs::write(&new, offset).and_then(|()| std::fs::rename(&new, &file));
    written.map_err(Error::file("write", &file))
}

/// The names of the voters that are not ready for their clocks. Fails unless all answer.
async fn refusing(site: &Site) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for voter in site.voter_reports().await? {
        if !voter["error"].is_null() {
            return Err(Error::command("asking a node", &voter["error"]));
        }
        if voter["problems"].to_string().contains(REFUSING) {
            names.extend(voter["name"].as_str().map(str::to_owned));
        }
    }
    Ok(names)
}
