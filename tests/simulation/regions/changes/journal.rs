//! Every acknowledged change in its order, and what clients must see once all are replicated: the same
//! current object in both regions, which is that of the last write, with the last tag and locks.

use std::collections::BTreeMap;
use std::fmt::Write;

use vaultaire_proto::object::guards::{Retention, RetentionMode};
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::{TimeMs, VersionId};

use crate::regions::NAMES;

/// How long a commit takes at most.
const ANSWER_MAX_MS: u64 = 15;

/// The versions and delete markers of each key in one region, newest first.
pub type View = BTreeMap<String, Vec<VersionEntry>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Put(VersionId),
    Delete(VersionId),
    /// Of this delete marker.
    Undelete(VersionId),
    Tag(VersionId, String),
    Hold(VersionId, bool),
    Retain(VersionId, Retention),
    /// A lifecycle rule has removed this version or delete marker.
    Expire(VersionId),
}

#[derive(Debug)]
struct Record {
    region: usize,
    time: TimeMs,
    change: Change,
    is_replicated: bool,
    /// Its region was lost before the change was replicated for certain.
    may_be_lost: bool,
}

#[derive(Debug)]
struct Loss {
    region: usize,
    time: TimeMs,
    /// The time of the backup from which it was restored. None: its bucket is new.
    restored_to: Option<TimeMs>,
}

#[derive(Debug, Default)]
pub struct Journal {
    keys: BTreeMap<String, Vec<Record>>,
    losses: Vec<Loss>,
    /// When each region's last backup was made.
    backups: [TimeMs; 2],
}

/// What a GET shows of an object.
#[derive(Debug, PartialEq, Eq)]
struct Shown {
    version: VersionId,
    tag: Option<String>,
    is_held: bool,
    retention: Option<Retention>,
}

impl Journal {
    pub fn record(&mut self, region: usize, key: &str, time: TimeMs, change: Change) {
        let record = Record { region, time, change, is_replicated: false, may_be_lost: false };

        self.keys.entry(key.to_owned()).or_default().push(record);
    }

    pub fn note_replicated(&mut self) {
        self.keys.values_mut().flatten().for_each(|record| record.is_replicated = true);
    }

    pub fn note_loss(&mut self, region: usize) {
        for record in self.keys.values_mut().flatten() {
            record.may_be_lost |= record.region == region && !record.is_replicated;
        }
    }

    pub fn note_backup(&mut self, region: usize, time: TimeMs) {
        self.backups[region] = time;
    }

    pub fn note_restore(&mut self, region: usize, time: TimeMs) {
        self.losses.push(Loss { region, time, restored_to: Some(self.backups[region]) });
    }

    pub fn note_new_bucket(&mut self, region: usize, time: TimeMs) {
        self.losses.push(Loss { region, time, restored_to: None });
        self.note_backup(region, time);
    }

    /// Returns what is wrong, each with the history of its key. A default retention in the second region
    /// shows on its replicas, so retention is then judged only on versions that the first has written.
    pub fn check(&self, views: &[View; 2], has_default_retention: bool) -> Vec<String> {
        let mut failures = Vec::new();

        for (key, records) in &self.keys {
            let mut shown = views.each_ref().map(|view| current(view, key));
            let is_from_first = |one: &Shown| {
                records.iter().any(|put| put.region == 0 && put.change == Change::Put(one.version))
            };
            let judges_retention =
                !has_default_retention || shown[0].as_ref().is_some_and(is_from_first);

            if let [Some(first), Some(second)] = &mut shown
                && has_default_retention
            {
                second.retention = first.retention;
            }

            let wrong = match &shown {
                [first, second] if first != second => Some("the regions differ"),
                [Some(object), _] => self.check_object(records, object, judges_retention),
                [None, _] => self.check_absence(records),
            };
            failures.extend(wrong.map(|wrong| self.explain(key, wrong, &shown)));
        }
        failures
    }

    fn check_object(
        &self,
        records: &[Record],
        shown: &Shown,
        judges_retention: bool,
    ) -> Option<&'static str> {
        let id = shown.version;
        if !self.last_writes(records).iter().any(|write| write.change == Change::Put(id)) {
            return Some("the current object is not that of the last write");
        }

        let tags = last_values(records, None, |change| match change {
            Change::Tag(of, tag) if *of == id => Some(Some(tag.clone())),
            _ => None,
        });
        if !tags.contains(&shown.tag) {
            return Some("the tag is not the last one");
        }

        let holds = last_values(records, false, |change| match change {
            Change::Hold(of, is_on) if *of == id => Some(*is_on),
            _ => None,
        });
        if !holds.contains(&shown.is_held) {
            return Some("the legal hold is not the last one");
        }

        let is_wrong = judges_retention && !is_retention_right(records, shown);
        is_wrong.then_some("the retention is neither the last one nor active COMPLIANCE retention")
    }

    fn check_absence(&self, records: &[Record]) -> Option<&'static str> {
        let last = self.last_writes(records);
        let is_deleted = last.iter().any(|write| matches!(write.change, Change::Delete(_)));
        let must_exist = last.last().is_some_and(|oldest| self.survives(records, oldest));

        (must_exist && !is_deleted).then_some("the object of the last write is gone")
    }

    /// The writes that may be the latest, newest first, down to one that has survived for certain.
    fn last_writes<'a>(&self, records: &'a [Record]) -> Vec<&'a Record> {
        let mut last = Vec::new();

        for write in records.iter().rev() {
            let (Change::Put(id) | Change::Delete(id)) = write.change else { continue };
            if records.iter().any(|one| one.change == Change::Undelete(id) && !one.may_be_lost) {
                continue;
            }

            last.push(write);
            if self.survives(records, write) {
                break;
            }
        }
        last
    }

    /// Whether a write must still have its effect. A deletion lasts even after its marker has expired.
    fn survives(&self, records: &[Record], write: &Record) -> bool {
        let has_expired = |id, region| {
            records.iter().any(|one| one.region == region && one.change == Change::Expire(id))
        };
        let may_lack = |id, region| {
            has_expired(id, region)
                || self.losses.iter().any(|loss| loss.region == region && loss.time > write.time)
        };
        let may_be_gone =
            |id| (0..2).any(|region| has_expired(id, region) && may_lack(id, 1 - region));

        !write.may_be_lost
            && match write.change {
                Change::Put(id) => !may_be_gone(id),
                Change::Delete(id) => records.iter().all(|one| one.change != Change::Undelete(id)),
                _ => false,
            }
    }

    fn explain(&self, key: &str, wrong: &str, shown: &[Option<Shown>; 2]) -> String {
        let records = &self.keys[key];
        let changes = records.iter().map(|record| {
            let doubt = if record.may_be_lost { ", possibly lost" } else { "" };
            (record.time, record.region, format!("{:?}{doubt}", record.change))
        });
        let losses = self.losses.iter().filter(|loss| loss.time > records[0].time).map(|loss| {
            let what = match loss.restored_to {
                Some(backup) => format!("restored to {}", backup.0),
                None => "new bucket".to_owned(),
            };
            (loss.time, loss.region, what)
        });
        let mut lines: Vec<_> = changes.chain(losses).collect();
        lines.sort_by_key(|line| line.0);

        let mut text = format!("{key}: {wrong}; eu shows {:?}, and us {:?}", shown[0], shown[1]);
        for (time, region, what) in lines {
            write!(text, "\n    {} {}: {what}", time.0, NAMES[region]).expect("it is text");
        }

        // Versions are numbered in the order of their writes.
        let written = records.iter().filter_map(|record| match record.change {
            Change::Put(id) | Change::Delete(id) => Some(format!("{id:?}")),
            _ => None,
        });
        written.zip(1..).fold(text, |text, (id, number)| text.replace(&id, &format!("#{number}")))
    }
}

fn current(view: &View, key: &str) -> Option<Shown> {
    let Version { id, attributes, .. } = view.get(key)?.first()?.clone().object()?;

    Some(Shown {
        version: id,
        tag: attributes.tags.first().map(|(_, value)| value.clone()),
        is_held: attributes.guards.legal_hold,
        retention: attributes.guards.retention,
    })
}

/// The values that a property may have in the end: the last one that cannot be lost, and all after it.
fn last_values<T>(records: &[Record], initial: T, value: impl Fn(&Change) -> Option<T>) -> Vec<T> {
    let mut values = vec![initial];

    for record in records {
        let Some(value) = value(&record.change) else { continue };
        if !record.may_be_lost {
            values.clear();
        }
        values.push(value);
    }
    values
}

/// The last change wins, unless COMPLIANCE retention was still active when that change was made.
fn is_retention_right(records: &[Record], shown: &Shown) -> bool {
    let retention = |change: &Change| match change {
        Change::Retain(of, retention) if *of == shown.version => Some(*retention),
        _ => None,
    };
    if last_values(records, None, |change| retention(change).map(Some)).contains(&shown.retention) {
        return true;
    }

    let changes = || records.iter().filter(|record| retention(&record.change).is_some());
    let last = changes().rfind(|record| !record.may_be_lost).map(|record| record.time);

    // The journal's time is that of the answer, which is a little later than the change.
    shown.retention.is_some_and(|shown| {
        shown.mode == RetentionMode::Compliance
            && Some(shown.until.plus_ms(ANSWER_MAX_MS)) > last
            && changes().any(|record| retention(&record.change) == Some(shown))
    })
}
