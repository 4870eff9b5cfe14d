//! The options of `vaultaire simulate`, and its help.

pub mod hosting;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use vaultaire_cluster::error::Error;
use vaultaire_learner::lifecycle::commands::quoted;
use vaultaire_learner::logs::times::TimeColumn;
use vaultaire_learner::options::Invocation;
use vaultaire_learner::policies::{self, intelligent_tiering, learned};
use vaultaire_learner::simulator::simulate;
use vaultaire_proto::money::NanoUsd;

use crate::client::Target;
use crate::commands::simulate::args::hosting::HostingArgs;
use crate::commands::simulate::to_cli_error;

const ADVICE: &str = "Recommendation options";
const POLICIES: &str = "Policy comparison options";

/// The value that selects no policy.
const NONE: &str = "none";

const EXAMPLES: &str = "\
Examples:
  vaultaire simulate --inventory inventory/ --report saving.html
  vaultaire simulate --log logs/ --inventory inventory/ --lifecycle present.json --rules rules.json
  vaultaire simulate --log logs/ --inventory inventory/ --lifecycle present.json --outside-percent 100 --setup plan

";

/// What follows the options in the help, after the policies.
const RULES: &str = "\
Savings are relative to `today`: the cost under the current rules, with the storage classes found in the log and inventory.

How costs are calculated:
  Amounts are summed exactly, and rounded once per bucket, tier, charge type and month. Free allowances are excluded.
  A move is a copy made by a worker at midnight (UTC), before any read in that second. It is charged for reading the whole
  object from the source tier, the remaining minimum storage duration there, and the request. `guarded` is charged for all
  requests of a cluster's move, including each part of a large object.
  Reading an archived object restores a full copy, charged at the hot tier's price until the first midnight at least a day
  later. Moving out of an archive also needs a restored copy. `learned`, `guarded` and the optimum may pay to keep it longer.
  Lifecycle rules and moves into Intelligent-Tiering are performed by the provider, without read charges. Objects that still
  exist at the end of the log incur no early deletion fee.
  Intelligent-Tiering counts idle time from an object's arrival. DELETE is free. An object read after a DELETE exists again.

Resource requirements:
  With a log, a few hundred bytes of memory per object, regardless of the log's length. The rest spills to TMPDIR: 64 bytes for
  each request, 30 more for each read and 100 for each decision of the guard, and with --decisions 36 for each move or
  renewal. The estimate of a cache needs 32 for each read. In a versioned bucket, each version needs about 100 and its key.
  With --policies none, objects that appear only in an inventory use no memory, and twice their key length plus 80 bytes in TMPDIR.";

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = help())]
pub struct Args {
    /// An access log or a directory of logs, plain or gzip: Amazon S3 (also CloudTrail or
    /// CloudWatch), Google Cloud Storage, Azure, MinIO, Ceph, or CSV with the header
    /// timestamp,bucket,key,operation,size,bytes.
    #[arg(long, required_unless_present_any = ["cluster", "inventory", "adopted"])]
    pub log: Option<PathBuf>,
    /// An Amazon S3, Azure or Google Cloud inventory (manifest, directory, CSV or Parquet file), or
    /// the output of `aws s3 ls --recursive` or `aws s3api list-objects-v2`. Works without a log
    /// (repeatable).
    #[arg(long, value_name = "PATH")]
    pub inventory: Vec<PathBuf>,
    /// The bucket's current lifecycle rules, as printed by the provider's CLI. They count toward
    /// the current cost, and --rules keeps the useful ones.
    #[arg(long, value_name = "FILE")]
    pub lifecycle: Option<PathBuf>,
    /// A price book: a file, or the name of a built-in one [default: builtin, or the cluster's own].
    #[arg(long)]
    pub prices: Option<String>,
    /// Write a self-contained HTML report with recommendations and all figures.
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
    /// Write the recommended lifecycle rules: as JSON for the Amazon S3, Azure or Google Cloud CLI
    /// (FILE.json), or for Terraform (FILE.tf).
    #[arg(long, value_name = "FILE")]
    pub rules: Option<PathBuf>,
    /// Compare the calculated cost with an actual bill: an AWS Cost and Usage Report, or an Azure
    /// or Google Cloud cost export. A file or directory (repeatable).
    #[arg(help_heading = ADVICE, long, value_name = "PATH", requires = "log")]
    pub bill: Vec<PathBuf>,
    /// The bucket name, for a listing that does not include it.
    #[arg(help_heading = ADVICE, long, value_name = "NAME", conflicts_with_all = ["log", "cluster"])]
    pub bucket: Option<String>,
    /// Allow rules that expire versions after they have been noncurrent for this many days.
    #[arg(help_heading = ADVICE, long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep_versions: Option<u32>,
    /// Leave the transitions as they are, so that --rules only adds the deletion of noncurrent
    /// versions and incomplete uploads.
    #[arg(help_heading = ADVICE, long, requires = "rules", conflicts_with = "setup")]
    pub keep_transitions: bool,
    /// Also use archive tiers, whose objects must be restored before they are read.
    #[arg(help_heading = ADVICE, long)]
    pub allow_archive: bool,
    /// The egress destination of reads, as named in the price book. Without it, egress is reported
    /// separately.
    #[arg(help_heading = ADVICE, long, value_name = "WHERE")]
    pub egress_to: Option<String>,
    /// Write the current cost and possible savings of each prefix as CSV.
    #[arg(help_heading = ADVICE, long, value_name = "FILE")]
    pub folders: Option<PathBuf>,
    /// Use the access log and inventory of a running cluster.
    #[arg(help_heading = ADVICE, long, conflicts_with_all = ["log", "inventory"])]
    pub cluster: bool,
    /// Use an adopted bucket: its requests through the cluster (unless --log is given) and a
    /// listing of its source (unless --inventory is given).
    #[arg(help_heading = ADVICE, long, value_name = "NAME", conflicts_with_all = ["cluster", "bucket"])]
    pub adopted: Option<String>,
    /// Compare only these policies. `none` prints only the recommendations, which is faster.
    #[arg(help_heading = POLICIES, long, value_delimiter = ',')]
    pub policies: Vec<String>,
    /// Also compare a custom policy: a WebAssembly module that prints a tier for each line of JSON.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub policy: Option<PathBuf>,
    /// Count costs from this date or Unix time. Earlier accesses are used only for training.
    #[arg(help_heading = POLICIES, long, value_name = "WHEN", value_parser = time_s)]
    pub charge_from: Option<u64>,
    /// The loss budget per bucket for the `guarded` policy, such as 2.50usd [default: three months
    /// of hot storage].
    #[arg(help_heading = POLICIES, long, value_name = "DOLLARS", value_parser = dollars)]
    pub risk: Option<NanoUsd>,
    /// Let `guarded` write new objects to the provider's automatic tier, and count its losses and
    /// savings against that tier.
    #[arg(help_heading = POLICIES, long, value_name = "POLICY", value_parser = [intelligent_tiering::NAME], conflicts_with = "cluster")]
    pub baseline: Option<String>,
    /// The random seed for training.
    #[arg(help_heading = POLICIES, long, default_value_t = 1)]
    pub seed: u64,
    /// Use model weights from --write-model instead of training.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub model: Option<PathBuf>,
    /// Write the weights of the last trained network to this file.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub write_model: Option<PathBuf>,
    /// Write every planned decision as JSON Lines, for `vaultaire tier explain`.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub records: Option<PathBuf>,
    /// Write every decision of every policy to this file.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub decisions: Option<PathBuf>,
    #[command(flatten)]
    pub hosting: HostingArgs,
    #[command(flatten)]
    pub target: Target,
}

impl Args {
    /// Whether policies are compared, which requires an access log.
    pub fn compares(&self) -> bool {
        (self.log.is_some() || self.cluster) && self.policies != [NONE]
    }

    /// Refuses options that would have no effect.
    pub fn check(&self) -> Result<(), Error> {
        let policies = match self.policies == [NONE] {
            true => Vec::new(),
            false => simulate::selected_policies(&self.policies).map_err(to_cli_error)?,
        };
        let of_models =
            self.records.is_some() || self.write_model.is_some() || self.model.is_some();
        let has_log = self.log.is_some() || self.cluster || self.adopted.is_some();
        let compares_baseline = policies.contains(&learned::GUARDED_NAME)
            && policies.contains(&intelligent_tiering::NAME);
        let why = if !has_log
            && (of_models || self.decisions.is_some() || self.charge_from.is_some())
        {
            "--charge-from, --decisions, --records, --model and --write-model need a log: pass one with --log"
        } else if of_models && !policies.iter().any(|name| policies::needs_forecasts(name)) {
            "--records, --model and --write-model need a policy that learns: add one to --policies"
        } else if self.records.is_some() && !policies.contains(&learned::NAME) {
            "--records needs the policy `learned`: add it to --policies"
        } else if self.policy.is_some() && (!has_log || policies.is_empty()) {
            "--policy needs a log and another policy to compare with: pass --log, and at least --policies stay"
        } else if self.baseline.is_some() && !(has_log && compares_baseline) {
            "--baseline needs a log, and the policies guarded and intelligent-tiering: pass --log, and add both to --policies"
        } else if self.decisions.is_some() && policies.is_empty() {
            "--decisions needs at least one policy in --policies"
        } else if self.hosting.is_given() && self.cluster {
            "hosting options are compared for a provider's buckets, not for a cluster: use --log or --adopted instead of --cluster"
        } else if self.hosting.is_given() && !has_log {
            "hosting options cannot be compared without knowing the reads: pass an access log with --log"
        } else {
            return Ok(());
        };
        Err(Error::Usage(why.to_owned()))
    }

    /// The arguments that a suggested follow-up command has to repeat.
    pub fn invocation(&self) -> Invocation {
        let shown = |path: &Path| path.display().to_string();
        let option = |name: &str, value: Option<String>| {
            value.map_or(String::new(), |value| format!(" {name} {}", quoted(&value)))
        };
        let mut inputs =
            "vaultaire simulate".to_owned() + &option("--log", self.log.as_deref().map(shown));
        inputs.extend(self.inventory.iter().map(|path| option("--inventory", Some(shown(path)))));
        inputs += &option("--bucket", self.bucket.clone());
        inputs += &option("--adopted", self.adopted.clone());
        let options = [
            option("--prices", self.prices.clone()),
            option("--keep-versions", self.keep_versions.map(|days| days.to_string())),
            if self.allow_archive { " --allow-archive" } else { "" }.to_owned(),
        ];
        Invocation {
            inputs,
            options: options.concat(),
            lifecycle: option("--lifecycle", self.lifecycle.as_deref().map(shown)),
            rules_path: self.rules.as_deref().map(shown),
        }
    }
}

fn time_s(text: &str) -> Result<u64, String> {
    let time = TimeColumn::default().read(text);
    time.map_err(|_| "expected a date such as 2026-01-31, or seconds since 1970".to_owned())
}

pub fn dollars(text: &str) -> Result<NanoUsd, String> {
    let amount = NanoUsd::from_dollars(text.trim_start_matches('$').trim_end_matches("usd"));
    amount
        .filter(|amount| amount.0 >= 0)
        .ok_or_else(|| "expected an amount in dollars, such as 2.50usd".to_owned())
}

/// Every policy in a sentence, and how a bill is made.
fn help() -> String {
    let mut text = EXAMPLES.to_owned() + "Policies (--policies, comma-separated):\n";
    for name in policies::NAMES {
        let _ = writeln!(text, "  {name:<19}  {}", policies::in_words(name));
    }
    text + RULES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_explains_every_policy() {
        let help = help();
        for name in policies::NAMES {
            let line = help.lines().find(|line| line.trim_start().starts_with(name));
            assert!(line.is_some_and(|line| line.ends_with('.')), "{name}");
        }
    }
}
