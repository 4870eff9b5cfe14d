//! `vaultaire tier archive rules`: whether the objects of a bucket may be archived, and what a read of them does.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Target;
use crate::output::Output;

/// Show or change the archive settings of a bucket.
///
/// Archived objects must be restored before they can be read. Clients call RestoreObject, as at
/// AWS. With --auto-restore, a read also starts a restore.
#[derive(Debug, clap::Args)]
pub struct Args {
    name: String,
    /// Allow objects to move to archive tiers.
    #[arg(long)]
    allow: bool,
    /// Stop archiving objects. Objects that are already archived remain there.
    #[arg(long, conflicts_with_all = ["allow", "auto_restore", "days", "speed", "wait"])]
    off: bool,
    /// Start a restore when a client with permission to restore reads an archived object.
    #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new())]
    auto_restore: Option<bool>,
    /// The number of days to keep restored copies [default: 7].
    #[arg(long)]
    days: Option<u32>,
    /// The retrieval tier: bulk, standard or expedited [default: standard].
    #[arg(long)]
    speed: Option<String>,
    /// How long a read waits for the restore, such as 5m [default: 0s].
    #[arg(long, value_parser = humantime::parse_duration)]
    wait: Option<Duration>,
}

pub async fn run(args: Args, target: &Target, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let bucket = format!("{BUCKETS}{}", args.name);
    let request = admin::GetArchiveRulesRequest { bucket: bucket.clone() };
    let former = client.call(request).await?.rules;
    let Args { allow, off, auto_restore, days, speed, wait, .. } = &args;
    let changes = auto_restore.is_some() || days.is_some() || speed.is_some() || wait.is_some();
    if changes && !allow && former.is_none() {
        return Err(Error::Usage(format!(
            "archiving is not enabled for {}: add --allow",
            args.name
        )));
    }
    let rules = match *off || *allow || changes {
        false => former,
        true => {
            let former = former.unwrap_or(admin::ArchiveRules {
                restores: false,
                days: 7,
                speed: "standard".to_owned(),
                wait_s: 0,
            });
            let wait_s = wait.map(|wait| u32::try_from(wait.as_secs()).unwrap_or(u32::MAX));
            let rules = admin::ArchiveRules {
                restores: auto_restore.unwrap_or(former.restores),
                days: days.unwrap_or(former.days),
                speed: speed.clone().unwrap_or(former.speed),
                wait_s: wait_s.unwrap_or(former.wait_s),
            };
            let rules = (!off).then_some(rules);
            let request = admin::SetArchiveRulesRequest { bucket, rules };
            client.call(request).await?.rules
        }
    };
    let value = json!({
        "bucket": args.name,
        "allowed": rules.is_some(),
        "auto_restore": rules.as_ref().is_some_and(|rules| rules.restores),
        "days": rules.as_ref().map(|rules| rules.days),
        "speed": rules.as_ref().map(|rules| &rules.speed),
        "wait_s": rules.as_ref().map(|rules| rules.wait_s),
    });
    output.print(&value, || summary(&args.name, rules.as_ref()))
}

fn summary(name: &str, rules: Option<&admin::ArchiveRules>) -> String {
    let Some(admin::ArchiveRules { restores, days, speed, wait_s }) = rules else {
        return format!("archiving is disabled for {name}; enable it with --allow");
    };
    match (restores, wait_s) {
        (false, _) => format!(
            "archiving is enabled for {name}; clients must restore archived objects before reading them"
        ),
        (true, 0) => format!(
            "archiving is enabled for {name}; reading an archived object starts a restore \
             ({speed}, kept for {days} day(s)), and the client must retry later"
        ),
        (true, wait_s) => format!(
            "archiving is enabled for {name}; reading an archived object starts a restore \
             ({speed}, kept for {days} day(s)), and the read waits up to {}",
            humantime::format_duration(Duration::from_secs(u64::from(*wait_s)))
        ),
    }
}
