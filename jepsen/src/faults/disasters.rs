//! Disasters: what happens to whole machines and to stored data. They come after the load, one after the
//! other. What clients wrote before must be there afterwards, and so must what they write from then on.

mod archive;
mod clocks;
pub mod hanging;
mod lost_disk;
mod packs;
mod ranges;
mod snapshots;
mod successions;

use std::sync::Arc;

use super::Nemesis;
use super::side_bucket::SideBucket;
use crate::checker::{Violation, ViolationKind};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::history::{Line, Phase, Recorder};
use crate::s3::S3;
use crate::workload::run::{Client, ClientContext};

/// How many objects a disaster puts at stake in its own bucket.
const OBJECTS: usize = 40;

/// What a disaster works with.
#[derive(Debug)]
struct Scene<'a> {
    cluster: &'a mut Cluster,
    /// A new, empty bucket.
    bucket: SideBucket,
    /// The node that has a part of its own, where one has.
    node: u32,
}

/// Brings each of these disasters over the cluster so many times, and returns what was wrong at once. All
/// else shows when everything is read again.
pub async fn run(
    cluster: &mut Cluster,
    nemeses: &[Nemesis],
    rounds: usize,
    shared: &Arc<ClientContext<S3>>,
) -> Result<Vec<Violation>, Error> {
    let disasters: Vec<Nemesis> = nemeses.iter().copied().filter(|one| one.is_disaster()).collect();
    for (number, nemesis) in (0..).zip(disasters.repeat(rounds)) {
        let mut witness = Client::witness(shared, number);
        let deletion = witness.write_locked(number).await?;
        note(&shared.recorder, nemesis, Phase::Begin)?;
        let struck = strike(cluster, nemesis, number, shared.seed).await;
        let violations = struck.unwrap_or_else(|error| {
            let detail = format!("{}: {error}", nemesis.name());
            vec![Violation::new(ViolationKind::Server, "", detail)]
        });
        // The next one would begin in a cluster that is broken already.
        if !violations.is_empty() {
            return Ok(violations);
        }
        if let Some(deletion) = deletion {
            witness.execute(&deletion).await?;
        }
        witness.write_and_read_everywhere(number).await?;
        note(&shared.recorder, nemesis, Phase::End)?;
    }
    Ok(Vec::new())
}

async fn strike(
    cluster: &mut Cluster,
    nemesis: Nemesis,
    number: u32,
    seed: u64,
) -> Result<Vec<Violation>, Error> {
    // Some disasters cost a disk, so nothing may depend on a single one.
    cluster.site.wait_until_copied().await?;
    let bucket = SideBucket::create(&cluster.site, format!("disaster-{number}")).await?;
    let node = (seed as u32).wrapping_add(number) % cluster.site.storage_nodes;
    let scene = Scene { cluster, bucket, node };
    match nemesis {
        Nemesis::YearsAhead => clocks::boot_years_ahead(scene).await,
        Nemesis::ClockJump => clocks::jump(scene).await,
        Nemesis::Rollback => snapshots::rollback(scene).await,
        Nemesis::Rewind => snapshots::rewind(scene).await,
        Nemesis::Recover => successions::recover(scene).await,
        Nemesis::Restore => successions::restore(scene).await,
        Nemesis::HangingDisk => hanging::freeze_disk(scene).await,
        Nemesis::UnreadablePart => archive::interrupt_move(scene).await,
        Nemesis::Compaction => packs::compact(scene).await,
        Nemesis::CorruptRange => ranges::read_corrupt(scene).await,
        Nemesis::LostDisk => lost_disk::lose_disk(scene).await,
        other => Err(Error::command(other.name(), "it is no disaster")),
    }
}

fn note(recorder: &Recorder, nemesis: Nemesis, phase: Phase) -> Result<(), Error> {
    let (at_ns, kind) = (recorder.now_ns(), nemesis.name().to_owned());
    eprintln!("{:7.1} s: {nemesis:?}: {phase:?}", at_ns as f64 / 1e9);
    recorder.write(&Line::Nemesis { at_ns, kind, node: None, phase })
}
