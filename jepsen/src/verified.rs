//! The server's own checks after all faults: metadata against the bytes on all disks, and the rows
//! of all replicas. Reads by clients are checked elsewhere.

use std::fmt;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::Value;

use crate::checker::{Violation, ViolationKind};
use crate::cluster::site::{COMPARE, Site};
use crate::error::Error;
use crate::stored;

/// How long restoring the copies of a removed node may take after the load has ended.
const REPAIRED_MAX: Duration = Duration::from_secs(120);

/// How long a sole node may take to collect garbage. It limits its rate of deletions.
const SOLE_COLLECTED_MAX: Duration = Duration::from_secs(120);

/// How long to wait for garbage collection. Keys not swept by then are unfinished work, not errors.
const COLLECTED_MAX: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(500);

/// How many findings to keep as text.
const SHOWN_MAX: usize = 10;

/// The counts of `vaultaire verify` and `vaultaire cluster compare`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SelfCheck {
    pub objects: u64,
    pub orphans: u64,
    pub dangling: u64,
    pub checksum_mismatches: u64,
    /// The sum of all other counts that must be zero.
    pub others: u64,
    /// How many of the errors are copies on disks of removed nodes that were not yet restored.
    pub gone: u64,
    /// Keys that no sweep has checked yet. They are not errors, except on a sole node.
    pub unswept: u64,
    /// How many blobs a sole node has on its disk.
    pub files: Option<u64>,
    /// How many replicas were compared, and how many of them had different rows or did not answer.
    pub compared: u64,
    pub diverged: u64,
    pub findings: Vec<String>,
}

/// Runs both checks. Waits for repair and garbage collection to finish, within limits.
pub async fn verify(site: &Site) -> Result<SelfCheck, Error> {
    let mut verified = verify_until_clean(site).await?;
    verified.compare(&compare_replicas(site).await?);
    Ok(verified)
}

/// Runs both checks on a sole node, whose disk must in the end hold exactly as many blobs as the
/// objects that clients know of.
pub async fn verify_sole(site: &Site, expected: u64) -> Result<SelfCheck, Error> {
    let began = Instant::now();
    loop {
        let mut verified = verify(site).await?;
        let files = u64::try_from(stored::all(site.home(0))?.len()).unwrap_or(u64::MAX);
        verified.files = Some(files);
        let is_collected = files == expected && verified.unswept == 0;
        if !is_collected && began.elapsed() > SOLE_COLLECTED_MAX {
            verified.others += 1;
            verified.findings.push(format!("{expected} files were expected"));
        }
        if is_collected || verified.errors() > 0 {
            return Ok(verified);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The output of `vaultaire cluster compare`, retried while a new node may have to catch up.
async fn compare_replicas(site: &Site) -> Result<Value, Error> {
    let began = Instant::now();
    loop {
        match site.run_cli_on_any(&COMPARE).await {
            Err(_) if began.elapsed() < REPAIRED_MAX => tokio::time::sleep(POLL).await,
            answer => return answer,
        }
    }
}

async fn verify_until_clean(site: &Site) -> Result<SelfCheck, Error> {
    let began = Instant::now();
    let members = site.members().await?;
    let removed: Vec<String> =
        members.into_iter().filter(|one| one.state == "removed").map(|one| one.id).collect();
    loop {
        let verified = SelfCheck::read(&site.run_cli_on_any(&["verify"]).await?, &removed);
        let timeout = match (verified.errors() == verified.gone, verified.gone, verified.unswept) {
            (false, _, _) | (true, 0, 0) => Duration::ZERO,
            (true, 0, _) => COLLECTED_MAX,
            (true, _, _) => REPAIRED_MAX,
        };
        if began.elapsed() >= timeout {
            return Ok(verified);
        }
        tokio::time::sleep(POLL).await;
    }
}

impl SelfCheck {
    fn read(answer: &Value, removed: &[String]) -> Self {
        // A missing count is treated as an error, so it becomes a large number.
        let count = |name: &str| answer[name].as_u64().unwrap_or(u64::MAX / 16);
        let findings = answer["findings"].as_array().map_or(&[][..], Vec::as_slice);
        // The backend of another node is named `BACKEND@NODE`.
        let is_gone = |finding: &&Value| {
            let backend = finding["backend"].as_str().unwrap_or_default();
            let node = backend.rsplit_once('@').map(|(_, node)| node);
            node.is_some_and(|node| removed.iter().any(|one| one == node))
        };
        let gone = findings.iter().filter(is_gone).count();
        Self {
            gone: u64::try_from(gone).unwrap_or(0),
            objects: count("objects"),
            orphans: count("orphans"),
            dangling: count("dangling"),
            checksum_mismatches: count("checksum_mismatches"),
            others: count("size_mismatches") + count("unreadable") + count("inconsistent"),
            unswept: count("unswept"),
            findings: findings.iter().take(SHOWN_MAX).map(Value::to_string).collect(),
            ..Self::default()
        }
    }

    /// Adds the result of comparing the replicas.
    fn compare(&mut self, answer: &Value) {
        let groups = answer["groups"].as_array().map_or(&[][..], Vec::as_slice);
        let replicas = groups.iter().filter_map(|group| group["replicas"].as_array()).flatten();
        for replica in replicas {
            self.compared += 1;
            if replica["differs"] != false || !replica["error"].is_null() {
                self.diverged += 1;
                self.findings.push(format!("rows: {replica}"));
            }
        }
        // If nothing was compared, equality was not shown.
        self.diverged += u64::from(self.compared == 0);
    }

    /// A violation if any count is wrong.
    pub fn violations(&self) -> Option<Violation> {
        (self.errors() > 0).then(|| {
            let detail = format!("{self}: {}", self.findings.join("; "));
            Violation::new(ViolationKind::Catalog, "", detail)
        })
    }

    fn errors(&self) -> u64 {
        self.orphans + self.dangling + self.checksum_mismatches + self.others + self.diverged
    }
}

impl fmt::Display for SelfCheck {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} objects, {} orphans, {} dangling, {} wrong checksums, {} other findings ({} of all on disks of removed \
             nodes), {} unswept, {} of {} replicas with other rows than most",
            self.objects,
            self.orphans,
            self.dangling,
            self.checksum_mismatches,
            self.others,
            self.gone,
            self.unswept,
            self.diverged,
            self.compared
        )?;
        self.files.map_or(Ok(()), |files| write!(out, ", {files} files of objects"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_or_not_said_is_a_violation() {
        let sound = serde_json::json!({
            "objects": 3, "orphans": 0, "dangling": 0, "checksum_mismatches": 0, "size_mismatches": 0,
            "unreadable": 0, "inconsistent": 0, "unswept": 2, "findings": [],
        });
        let removed = ["2".to_owned()];
        assert_eq!(SelfCheck::read(&sound, &removed).violations(), None);
        let mut lost = sound.clone();
        lost["unreadable"] = 2.into();
        lost["findings"] = serde_json::json!([{ "backend": "hot@2" }, { "backend": "hot@3" }]);
        let lost = SelfCheck::read(&lost, &removed);
        assert!(lost.gone == 1 && lost.violations().is_some());
        let mut rows = SelfCheck::read(&sound, &removed);
        let same = serde_json::json!({ "differs": false, "error": null });
        rows.compare(&serde_json::json!({ "groups": [{ "replicas": [same, same] }] }));
        assert!(rows.compared == 2 && rows.violations().is_none());
        for answer in [
            serde_json::json!({ "differs": true }),
            serde_json::json!({ "differs": false, "error": "silent" }),
            Value::Null,
        ] {
            let mut rows = SelfCheck::read(&sound, &removed);
            rows.compare(&serde_json::json!({ "groups": [{ "replicas": [same, answer] }] }));
            assert_eq!(rows.diverged, 1);
            assert!(rows.violations().is_some());
        }
        let mut rows = SelfCheck::read(&sound, &removed);
        rows.compare(&Value::Null);
        assert!(rows.violations().is_some(), "nothing was compared");
        for name in ["orphans", "dangling", "checksum_mismatches", "unreadable", "inconsistent"] {
            let mut wrong = sound.clone();
            wrong[name] = 1.into();
            assert!(SelfCheck::read(&wrong, &removed).violations().is_some(), "{name}");
            wrong[name] = Value::Null;
            assert!(SelfCheck::read(&wrong, &removed).violations().is_some(), "{name}");
        }
    }
}
