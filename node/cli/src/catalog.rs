//! `vaultaire catalog`: what the rows and the backends know of each other after a recovery.

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_server::admin;
use vaultaire_server::admin::verify_response::Event;
use vaultaire_server::grpc::names::BUCKETS;

use crate::client::{NodeArgs, Target, refused};
use crate::output::{Output, bare, bytes, line, time};
use crate::transition;
use crate::verify::{Progress, finding_to_json, place};

pub type Args = NodeArgs<Command>;

/// How many differences programs get; all are counted.
const FINDINGS_MAX: usize = 1000;

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Put back what moved meanwhile, and list the bytes that the rows do not know and the rows whose bytes are gone.
    ///
    /// After the cluster was recovered or restored, bytes that no row knows may be an object that a
    /// lost node had acknowledged. They stay where they are until you let them go.
    Reconcile {
        /// Also read bytes in clouds whole, to find out whether they are what is missing. Their providers charge for it.
        #[arg(long)]
        read_clouds: bool,
        /// Let deletions begin, though this many blobs are unknown: they are lost for ever.
        #[arg(long, value_name = "BLOBS")]
        let_go: Option<u64>,
    },
    /// Make objects again of bytes that the rows do not know, as far as they say what they are called.
    ///
    /// Among them may be objects that were deleted since, and uploads that were refused. So look at the list
    /// of --dry-run first. What is there already stays. Metadata, tags and permissions are lost.
    TakeBack {
        /// A bucket and what keys begin with, such as s3://photos/2027/.
        url: String,
        /// Only list them.
        #[arg(long)]
        dry_run: bool,
    },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Command::Reconcile { let_go, read_clouds } => {
            reconcile(&args.target, let_go, read_clouds, output).await
        }
        Command::TakeBack { url, dry_run } => take_back(&args.target, &url, dry_run, output).await,
    }
}

async fn take_back(target: &Target, url: &str, dry_run: bool, output: Output) -> Result<(), Error> {
    let (bucket, prefix) = transition::parse(url, true)?;
    let request = admin::TakeBackRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        prefix: prefix.to_owned(),
        validate_only: dry_run,
    };
    let client = target.connect().await?;
    let mut stream = client.call(request).await?;
    let (mut objects, mut left_out, mut listed) = (0_u64, 0_u64, Vec::new());
    while let Some(object) = stream.message().await.map_err(refused)? {
        let counted = if object.refusal.is_empty() { &mut objects } else { &mut left_out };
        *counted = counted.saturating_add(1);
        match output {
            Output::People => {
                let end = match object.refusal.as_str() {
                    "" => String::new(),
                    why => format!(": left out, since {why}"),
                };
                let (size, written) = (bytes(object.size_bytes), time(object.written_ms));
                line(&format!("{written}  {size:>10}  s3://{bucket}/{}{end}", object.key))?;
            }
            Output::Programs if listed.len() < FINDINGS_MAX => listed.push(json!({
                "key": object.key,
                "size_bytes": object.size_bytes,
                "written_ms": object.written_ms,
                "refusal": object.refusal,
            })),
            Output::Programs => {}
        }
    }
    let value = json!({ "objects": objects, "left_out": left_out, "listed": listed });
    output.print(&value, || match dry_run {
        true => format!("{objects} object(s) can be taken back; without --dry-run they are"),
        false => format!("{objects} object(s) taken back, {left_out} left out"),
    })
}

async fn reconcile(
    target: &Target,
    let_go: Option<u64>,
    read_clouds: bool,
    output: Output,
) -> Result<(), Error> {
    let found = Found::list(target, read_clouds, output).await?;
    let client = target.connect().await?;
    let info = client.call(admin::GetInfoRequest {}).await?;
    let is_kept = info.has_unknown;
    let mut next = match is_kept {
        true => Next::Decide,
        false => Next::Nothing,
    };
    if let Some(accepted) = let_go {
        found.ensure_few(accepted)?;
        client.call(admin::LetUnknownGoRequest {}).await?;
        let info = client.call(admin::GetInfoRequest {}).await?;
        next = match info.deletions_paused_since_ms {
            Some(_) => Next::Resume,
            None => Next::Done,
        };
    }
    let value = json!({
        "unknown": found.unknown,
        "missing": found.missing,
        "unreadable": found.unreadable,
        "unlisted_backends": found.unlisted,
        "found_again": found.again,
        "unread_bytes": found.unread_bytes,
        "findings": found.listed,
        "deletions_wait": is_kept && let_go.is_none(),
    });
    output.print(&value, || found.text(next))
}

/// What an operator has to do after the list.
#[derive(Clone, Copy, Debug)]
enum Next {
    /// Nothing was unknown to a recovery.
    Nothing,
    Decide,
    /// Somebody had paused deletions for another reason.
    Resume,
    Done,
}

/// Where rows and backends differ.
#[derive(Debug, Default)]
struct Found {
    unknown: u64,
    missing: u64,
    unreadable: u64,
    /// Backends that could not be listed, and may have anything.
    unlisted: u64,
    /// What had moved, and was put back.
    again: u64,
    /// What would have to be read in clouds to find out whether it is missing.
    unread_bytes: u64,
    /// The first of them, for programs.
    listed: Vec<Value>,
}

impl Found {
    /// Prints each difference for people as it is found: there may be millions.
    async fn list(target: &Target, read_clouds: bool, output: Output) -> Result<Self, Error> {
        let request = admin::VerifyRequest {
            unswept: true,
            reunite: true,
            read_clouds,
            ..admin::VerifyRequest::default()
        };
        let client = target.connect().await?;
        let mut stream = client.call(request).await?;
        let mut shown = Progress::new(output);
        let mut found = Self::default();
        while let Some(response) = stream.message().await.map_err(refused)? {
            match response.event {
                Some(Event::Finding(finding)) => {
                    let is_new = found.count(&finding);
                    match output {
                        _ if !is_new => {}
                        Output::People => shown.line(&text(&finding))?,
                        Output::Programs if found.listed.len() < FINDINGS_MAX => {
                            found.listed.push(finding_to_json(&finding));
                        }
                        Output::Programs => {}
                    }
                }
                Some(Event::Summary(summary)) => {
                    found.unread_bytes = summary.unread_bytes;
                    shown.finish();
                    return Ok(found);
                }
                Some(Event::Progress(progress)) => shown.show(&progress),
                None => {}
            }
        }
        Err(Error::Admin("the list ended too early; run it again".to_owned()))
    }

    /// Returns whether such a finding belongs here.
    fn count(&mut self, finding: &admin::VerifyFinding) -> bool {
        let is_unlisted = finding.backend_key.is_empty() && finding.unchecked_copies == 0;
        let counted = match finding.kind() {
            admin::FindingKind::Unreadable if is_unlisted => &mut self.unlisted,
            admin::FindingKind::Unswept | admin::FindingKind::Orphan => &mut self.unknown,
            admin::FindingKind::Dangling => &mut self.missing,
            admin::FindingKind::Unreadable => &mut self.unreadable,
            admin::FindingKind::FoundAgain => &mut self.again,
            _ => return false,
        };
        *counted += finding.unchecked_copies.max(1);
        true
    }

    fn ensure_few(&self, accepted: u64) -> Result<(), Error> {
        if self.unlisted > 0 {
            return Err(Error::Unmet(format!(
                "nothing was changed: {} backend(s) do not answer, so that what they hold is not listed; bring them back, or give them up \
                 with `vaultaire backend remove NAME --lost`",
                self.unlisted
            )));
        }
        if self.unread_bytes > 0 && self.missing > 0 {
            return Err(Error::Unmet(format!(
                "nothing was changed: some of what is missing may be among {} in clouds; find out with `vaultaire catalog reconcile \
                 --read-clouds`, for which their providers charge",
                bytes(self.unread_bytes)
            )));
        }
        if self.unknown <= accepted {
            return Ok(());
        }
        Err(Error::Unmet(format!(
            "nothing was changed: {} blob(s) are unknown, and --let-go accepts {accepted}",
            self.unknown
        )))
    }

    fn text(&self, next: Next) -> String {
        let Self { unknown, missing, unreadable, unlisted, again, .. } = self;
        let next = match next {
            Next::Nothing => "deletions do not wait for this".to_owned(),
            Next::Decide => format!(
                "Deletions wait. Take back what you want to keep with `vaultaire catalog take-back s3://BUCKET/PREFIX`, then let the rest go:\n\n  vaultaire catalog reconcile --let-go {unknown}"
            ),
            Next::Resume => {
                "deletions are still paused by an operator: `vaultaire gc resume` lets them begin"
                    .to_owned()
            }
            Next::Done => "deletions have begun".to_owned(),
        };
        let again = match again {
            0 => String::new(),
            _ => format!("{again} blob(s) had moved meanwhile, and can be read again.\n"),
        };
        let unread = match self.unread_bytes {
            0 => String::new(),
            size => format!(
                "\nSome of what is missing may be among {} in clouds: `--read-clouds` reads them to find out, for which their providers charge.",
                bytes(size)
            ),
        };
        format!(
            "{again}{unknown} blob(s) that no row knows, {missing} that are missing, {unreadable} that could not be read; {unlisted} backend(s) do not answer.{unread}\n{next}"
        )
    }
}

fn text(finding: &admin::VerifyFinding) -> String {
    let object = match (finding.object_key.as_str(), finding.version_id.as_str()) {
        ("", _) => String::new(),
        (key, part) if part.starts_with("part ") => {
            format!(" s3://{}/{key} ({part})", bare(&finding.bucket))
        }
        (key, _) => format!(" s3://{}/{key}", bare(&finding.bucket)),
    };
    let written = match finding.written_ms {
        0 => String::new(),
        at => format!(", written {}", time(at)),
    };
    format!("{}{object}: {}{written}", place(finding), finding.detail)
}
