//! The options of `vaultaire simulate`, and its help.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use vaultaire_cluster::error::Error;
use vaultaire_learner::advice::actions::Invocation;
use vaultaire_learner::bill::simulate;
use vaultaire_learner::lifecycle::commands::quoted;
use vaultaire_learner::logs::times::TimeColumn;
use vaultaire_learner::policies::{self, learned};
use vaultaire_proto::money::NanoUsd;

use crate::client::Target;
use crate::simulate::to_cli_error;

const ADVICE: &str = "More advice";
const POLICIES: &str = "Comparing policies";

/// In place of all policies.
const NONE: &str = "none";

const EXAMPLES: &str = "\
Examples:
  vaultaire simulate --inventory inventory/ --report saving.html
  vaultaire simulate --log logs/ --inventory inventory/ --lifecycle present.json --rules rules.json

";

/// What follows the options in the help, after the policies.
const RULES: &str = "\
Every saving is against `today`: what is paid with the present rules, for objects in the classes that log and inventory tell.

How a bill is made:
  Everything is summed exactly, and rounded once for each bucket, tier, kind and month. Free allowances are in no figure.
  A move is a copy that a worker makes at midnight (UTC), before what is read in that second. It pays what the tier that is left
  asks for reading the whole object, the rest of its minimum stay there, and the request.
  A read of an archived object restores all of it, to a copy that costs what the hot tier does until the midnight at least a day
  later. Leaving an archive needs such a copy too. `learned`, `guarded` and the optimum may keep it longer, for its storage.
  Lifecycle rules and moves into Intelligent-Tiering are the provider's own, which reads nothing for them. Objects that nobody has
  deleted at the end of the log owe nothing.
  Intelligent-Tiering counts as idle from when an object comes in. A DELETE is free; what is read after one is there again.

What it needs:
  With a log, a few hundred bytes of memory for each object, however long it is. What does not fit lies in files in TMPDIR: 64 bytes for
  each request, 30 more for each read and 100 for each decision of the guard, 25 for each former version, and with
  --decisions 36 for each move or renewal.
  With --policies none, objects that only an inventory names take no memory, and twice their key and 80 bytes in TMPDIR.";

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = help())]
pub struct Args {
    /// The log, or a folder of logs, plain or gzip: access logs of Amazon S3 (also CloudTrail or
    /// CloudWatch), Google Cloud Storage, Azure, MinIO or Ceph, or a table with the header
    /// timestamp,bucket,key,operation,size,bytes.
    #[arg(long, required_unless_present_any = ["cluster", "inventory", "adopted"])]
    pub log: Option<PathBuf>,
    /// What the buckets hold: an inventory of Amazon S3, Azure or Google Cloud (its manifest, a folder,
    /// or a file in CSV or Parquet), or what `aws s3 ls --recursive` or `aws s3api list-objects-v2` has
    /// printed. It will do without a log, and may be given more than once.
    #[arg(long, value_name = "PATH")]
    pub inventory: Vec<PathBuf>,
    /// The lifecycle rules that the bucket has now, as the provider's command prints them. They are part
    /// of what is paid today, and --rules keeps those that are good.
    #[arg(long, value_name = "FILE")]
    pub lifecycle: Option<PathBuf>,
    /// A price book: a file, or the name of a built-in one [default: builtin, or the cluster's own].
    #[arg(long)]
    pub prices: Option<String>,
    /// Write what to do and all figures as a page: HTML that needs nothing else.
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
    /// Write the lifecycle rules to set: as JSON for the command of Amazon S3, Azure or Google Cloud
    /// (FILE.json), or for Terraform (FILE.tf).
    #[arg(long, value_name = "FILE")]
    pub rules: Option<PathBuf>,
    /// The real bill, to be put beside today's: Amazon's Cost and Usage Report, or a cost export of Azure
    /// or Google Cloud. A file or a folder, and more than once for several.
    #[arg(help_heading = ADVICE, long, value_name = "PATH", requires = "log")]
    pub bill: Vec<PathBuf>,
    /// The name of the bucket, for a list that has none.
    #[arg(help_heading = ADVICE, long, value_name = "NAME", conflicts_with_all = ["log", "cluster"])]
    pub bucket: Option<String>,
    /// Let the rules delete former versions, when they have been former ones for this many days.
    #[arg(help_heading = ADVICE, long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep_versions: Option<u32>,
    /// Use tiers too whose objects have to be restored before they can be read.
    #[arg(help_heading = ADVICE, long)]
    pub allow_archive: bool,
    /// The destination of reads, as the price book calls it. Without it, sending is told beside the bill.
    #[arg(help_heading = ADVICE, long, value_name = "WHERE")]
    pub egress_to: Option<String>,
    /// Write what each folder costs today, and what such a rule saves there, as a CSV table.
    #[arg(help_heading = ADVICE, long, value_name = "FILE")]
    pub folders: Option<PathBuf>,
    /// The log of a running cluster, with an inventory of what it has.
    #[arg(help_heading = ADVICE, long, conflicts_with_all = ["log", "inventory"])]
    pub cluster: bool,
    /// An adopted bucket: its requests through the cluster unless there is --log, and a listing of its store
    /// unless there is --inventory.
    #[arg(help_heading = ADVICE, long, value_name = "NAME", conflicts_with_all = ["cluster", "bucket"])]
    pub adopted: Option<String>,
    /// Compare only these policies. With `none` there is only the list of what to do, which is quick.
    #[arg(help_heading = POLICIES, long, value_delimiter = ',')]
    pub policies: Vec<String>,
    /// Compare a rule of your own with them: a program in WebAssembly that names a tier for each line of JSON.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub policy: Option<PathBuf>,
    /// Charge from this day on, or from a time in seconds since 1970; until then only habits are learnt.
    #[arg(help_heading = POLICIES, long, value_name = "WHEN", value_parser = time_s)]
    pub charge_from: Option<u64>,
    /// The budget of each bucket under `guarded`, such as 2.50usd [default: three months of hot storage].
    #[arg(help_heading = POLICIES, long, value_name = "DOLLARS", value_parser = dollars)]
    pub risk: Option<NanoUsd>,
    /// The seed for everything random in learning.
    #[arg(help_heading = POLICIES, long, default_value_t = 1)]
    pub seed: u64,
    /// Forecast with these weights, as --write-model wrote them, instead of training any.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub model: Option<PathBuf>,
    /// Write the weights of the last network to this file.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub write_model: Option<PathBuf>,
    /// Write a record of every planned decision, a line of JSON each, for `vaultaire explain`.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub records: Option<PathBuf>,
    /// Write every decision of every policy to this file.
    #[arg(help_heading = POLICIES, long, value_name = "FILE")]
    pub decisions: Option<PathBuf>,
    #[command(flatten)]
    pub target: Target,
}

impl Args {
    /// Whether policies are compared, which takes a log.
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
        let why = if !has_log
            && (of_models || self.decisions.is_some() || self.charge_from.is_some())
        {
            "--charge-from, --decisions, --records, --model and --write-model need a log: name one with --log"
        } else if of_models && !policies.iter().any(|name| policies::needs_forecasts(name)) {
            "--records, --model and --write-model are for a policy that learns: name it among --policies"
        } else if self.records.is_some() && !policies.contains(&learned::NAME) {
            "--records is of what the policy learned plans: name it among --policies"
        } else if self.policy.is_some() && (!has_log || policies.is_empty()) {
            "--policy is compared with others on a log: name one with --log, and --policies stay if no other matters"
        } else if self.decisions.is_some() && policies.is_empty() {
            "--decisions is of what policies do: name some among --policies"
        } else {
            return Ok(());
        };
        Err(Error::Usage(why.to_owned()))
    }

    /// The words of this command that a further one has to repeat.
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
            option("--lifecycle", self.lifecycle.as_deref().map(shown)),
            option("--keep-versions", self.keep_versions.map(|days| days.to_string())),
            if self.allow_archive { " --allow-archive" } else { "" }.to_owned(),
        ];
        Invocation {
            inputs,
            options: options.concat(),
            rules_path: self.rules.as_deref().map(shown),
        }
    }
}

fn time_s(text: &str) -> Result<u64, String> {
    let time = TimeColumn::default().read(text);
    time.map_err(|_| "a day such as 2026-01-31 is meant, or seconds since 1970".to_owned())
}

fn dollars(text: &str) -> Result<NanoUsd, String> {
    let amount = NanoUsd::from_dollars(text.trim_start_matches('$').trim_end_matches("usd"));
    amount
        .filter(|amount| amount.0 >= 0)
        .ok_or_else(|| "dollars are meant, such as 2.50usd".to_owned())
}

/// Every policy in a sentence, and how a bill is made.
fn help() -> String {
    let mut text = EXAMPLES.to_owned() + "Policies (--policies, with commas between):\n";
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
