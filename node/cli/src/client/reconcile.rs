//! Asks a node to compare the metadata with the backends, and counts the differences, for `cluster reconcile` and
//! `cluster restore`. An *unknown* blob is one that a backend stores but the metadata does not refer to.

pub mod archived;

use serde_json::Value;
use vaultaire_cluster::error::Error;
use vaultaire_data::verify::tally::Tally;
use vaultaire_runtime::admin;
use vaultaire_runtime::admin::verify_response::Event;

use crate::client::reconcile::archived::ArchivedBlobs;
use crate::client::{Target, refused};
use crate::output::findings::{FINDINGS_MAX, Progress, finding_to_json, place};
use crate::output::{Output, bare, bytes, time};

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Args {
    /// Also download unknown blobs from cloud backends to match them with missing blobs. The
    /// provider charges for these reads.
    #[arg(long)]
    pub read_clouds: bool,
    /// Also read every known copy, so that a corrupt one is replaced by an intact unknown one.
    #[arg(long)]
    checksums: bool,
    /// Restore the unknown blobs in archives, so that a later run can examine them. A run without this flag shows the price.
    #[arg(long, conflicts_with = "discard")]
    pub restore: bool,
    /// Resume garbage collection, and permanently delete up to this many unknown blobs.
    #[arg(long, alias = "let-go", value_name = "BLOBS")]
    pub discard: Option<u64>,
    /// Also delete this many blobs that could not be examined, or are locked and not salvaged. Each may hold the only copies of up to 1,000 objects.
    #[arg(long, value_name = "BLOBS", requires = "discard")]
    pub accept_loss: Option<u64>,
}

/// The operator's next step after the differences are listed.
#[derive(Clone, Copy, Debug)]
pub enum Next {
    /// No recovery has left unknown blobs.
    Nothing,
    Examine,
    Decide,
    /// Somebody had paused deletions for another reason.
    Resume,
    Done,
}

/// Counts of the differences between the metadata and the backends.
#[derive(Debug, Default)]
pub struct Found {
    pub unknown: u64,
    /// The unknown blobs that were not examined, and may be the only copies of objects.
    pub unexamined: u64,
    /// The unknown blobs that hold the newest content of their key, or a lost version.
    pub unrecovered: u64,
    /// When the last unknown blob was written.
    pub newest_unknown_ms: u64,
    pub inconsistent: u64,
    pub archived: ArchivedBlobs,
    pub missing: u64,
    pub unreadable: u64,
    /// Backends that could not be listed, so that their contents are unknown.
    pub unlisted: u64,
    /// The copies that had moved, and were relinked.
    pub again: u64,
    /// The bytes that would have to be read from cloud backends to search for missing blobs.
    pub unread_bytes: u64,
    /// Whether cloud backends were read. The check before a discard must then read them too.
    pub read_clouds: bool,
    /// The first findings, for the JSON output.
    pub listed: Vec<Value>,
}

impl Found {
    /// Prints each difference for people as it is found: there may be millions.
    pub async fn list(target: &Target, args: Args, output: Output) -> Result<Self, Error> {
        let request = admin::VerifyRequest {
            checksums: args.checksums,
            unswept: true,
            relinks: true,
            read_clouds: args.read_clouds,
            restore_archived: args.restore,
            ..admin::VerifyRequest::default()
        };
        let client = target.connect().await?;
        let mut stream = client.call(request).await?;
        let mut shown = Progress::new(output);
        let mut found = Self { read_clouds: args.read_clouds, ..Self::default() };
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
        Err(Error::interrupted("the listing was interrupted; run the command again"))
    }

    /// Counts a finding. Returns false if its kind is irrelevant to reconciliation.
    fn count(&mut self, finding: &admin::VerifyFinding) -> bool {
        self.unexamined += u64::from(!finding.unexamined_reason.is_empty());
        self.unrecovered += u64::from(finding.is_unrecovered);
        self.newest_unknown_ms = self.newest_unknown_ms.max(finding.written_ms);
        self.inconsistent += u64::from(finding.kind() == admin::FindingKind::Inconsistent);
        self.archived.add(finding);

        let is_unlisted = finding.backend_key.is_empty() && finding.unchecked_copies == 0;
        let counted = match finding.kind() {
            admin::FindingKind::Unreadable if is_unlisted => &mut self.unlisted,
            admin::FindingKind::Unswept | admin::FindingKind::Orphan => &mut self.unknown,
            admin::FindingKind::Dangling => &mut self.missing,
            admin::FindingKind::Unreadable
            | admin::FindingKind::ChecksumMismatch
            | admin::FindingKind::SizeMismatch => &mut self.unreadable,
            admin::FindingKind::FoundAgain => &mut self.again,
            _ => return false,
        };
        *counted += finding.unchecked_copies.max(1);
        true
    }

    /// Checked in the client too, because the server of an earlier release does not check it.
    pub fn ensure_listed(&self, unknown_max: u64) -> Result<(), Error> {
        let is_unread = self.unread_bytes > 0 && self.missing > 0 && self.unexamined == 0;
        if is_unread {
            return Err(Error::Unmet(
                "nothing was deleted: missing blobs may be on cloud backends; add --read-clouds"
                    .to_owned(),
            ));
        }

        let tally =
            Tally { unknown: self.unknown, unlisted_backends: self.unlisted, ..Tally::default() };
        tally.ensure_accepted(&admin::LetUnknownGoRequest {
            unknown_max: Some(unknown_max),
            ..Default::default()
        })
    }

    pub fn text(&self, next: Next, archives: &str) -> String {
        let Self { unknown, unexamined, missing, unreadable, unlisted, again, .. } = self;
        let options = if self.read_clouds { " --read-clouds" } else { "" };
        let next = match next {
            Next::Nothing => "garbage collection is not waiting for reconciliation".to_owned(),
            Next::Examine => "Garbage collection is paused. Unexamined blobs and unlisted backends may hold the only copies of objects. Fix the causes listed above, and run `vaultaire cluster reconcile` again.".to_owned(),
            Next::Decide if *unknown == 0 => {
                format!("Garbage collection is paused. Resume it:\n\n  vaultaire cluster reconcile --discard 0{options}")
            }
            Next::Decide => format!(
                "Garbage collection is paused. Recover the objects that you need with \
                 `vaultaire cluster salvage s3://BUCKET/PREFIX`, then discard the \
                 rest. That permanently deletes every object and noncurrent version that was not \
                 salvaged:\n\n  vaultaire cluster reconcile --discard {unknown}{options}"
            ),
            Next::Resume => {
                "garbage collection is still paused by an operator: run `vaultaire cluster gc resume`"
                    .to_owned()
            }
            Next::Done => "garbage collection has resumed".to_owned(),
        };
        let next = match missing {
            0 => next,
            _ => format!(
                "Missing blobs may have moved to disks, nodes or backends that were added after the backup: \
                 attach those first, and reconcile again.\n{next}"
            ),
        };
        let again = match again {
            0 => String::new(),
            _ => format!("{again} blob(s) had moved; they were relinked and are readable again.\n"),
        };
        let unrecovered = match self.unrecovered {
            0 => String::new(),
            count => format!("\n{count} unknown blob(s) belong to objects that are NOT SALVAGED."),
        };
        let unread = match self.unread_bytes {
            0 => String::new(),
            size => format!(
                "\nSome missing blobs may be among {} on cloud backends: `--read-clouds` reads \
                 that data to check, and the provider charges for the reads.",
                bytes(size)
            ),
        };
        format!(
            "{again}{unknown} unknown blob(s) ({unexamined} unexamined), {missing} missing, \
             {unreadable} unreadable; {unlisted} backend(s) unreachable.{unrecovered}{unread}{archives}\n{next}"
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

/// The next step if the end of a reconciliation has held lifecycle rules.
pub fn held_rules_advice(buckets: u64) -> Option<String> {
    (buckets > 0).then(|| {
        format!(
            "The lifecycle rules of {buckets} bucket(s) are held, because lost changes may have removed \
             them, or locked the objects that they expire. `vaultaire info` names the buckets. Review each with \
             `vaultaire bucket lifecycle preview BUCKET`, then run `vaultaire bucket lifecycle confirm BUCKET`."
        )
    })
}
