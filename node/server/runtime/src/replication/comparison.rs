//! Sums the differences between a bucket and its replica in one remote region, for `replication verify` and for
//! switchovers.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::admin::{self, DifferenceCause, DifferenceKind, ReplicaDifference};

/// The most keys of each kind that a message names.
const EXAMPLES_MAX: usize = 3;

/// The most differences of each kind that are listed for a remote. All are counted.
const NAMED_MAX: usize = 1000;

pub const DELETED_HERE: &str = "deleted here";

/// The fields from `equal` to `differences` are about the version history.
#[derive(Debug, Default, Serialize)]
pub struct Comparison {
    pub equal: u64,
    pub waiting: u64,
    pub unasked: u64,
    pub superseded: u64,
    pub only_here: u64,
    pub only_there: u64,
    pub unequal: u64,
    pub differences: Vec<Difference>,
    pub equal_objects: u64,
    pub objects: Differences,
    pub tags: Differences,
    pub locks: Differences,
    pub has_compared_attributes: bool,
    /// Whether the node runs a release that compares current objects.
    #[serde(skip)]
    pub has_compared_objects: bool,
    /// The destinations that lack versions, each with whether some of those are archived.
    #[serde(skip)]
    pub incomplete: BTreeMap<String, bool>,
    /// The destinations that were compared.
    #[serde(skip)]
    pub destinations: BTreeSet<String>,
}

#[derive(Debug, Default, Serialize)]
pub struct Differences {
    /// The number of differences that replication should have prevented.
    pub count: u64,
    pub differences: Vec<Difference>,
    /// The other differences, counted by cause.
    pub expected: BTreeMap<&'static str, u64>,
    #[serde(skip)]
    pub named_expected: Vec<Difference>,
}

#[derive(Debug, Serialize)]
pub struct Difference {
    pub key: String,
    pub version: String,
    pub kind: &'static str,
    #[serde(skip)]
    pub cause: Option<&'static str>,
}

impl Comparison {
    pub fn differing_versions(&self) -> u64 {
        self.only_here + self.only_there + self.unequal
    }

    /// Describes the differences that clients would notice, including those that the replication rules explain.
    pub fn visible_differences(&self) -> Option<String> {
        let sorts = [
            ("current object(s)", &self.objects),
            ("tag set(s)", &self.tags),
            ("lock(s)", &self.locks),
        ];
        let differing = sorts.into_iter().filter(|(_, differences)| differences.total() > 0);
        let texts = differing.map(|(what, differences)| {
            format!("{} {what} differ, such as {}", differences.total(), differences.examples())
        });
        Some(texts.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
    }

    /// The commands that send the versions which the remote lacks.
    pub fn repair_commands(&self, bucket: &str, remote: &str) -> Vec<String> {
        let command = |(destination, has_archived): (&String, &bool)| {
            let named = match destination.as_str() {
                "" => String::new(),
                name if name == bucket => String::new(),
                name => format!(" --as {name}"),
            };
            let archives = if *has_archived { " --with-archives" } else { "" };
            format!(
                "`vaultaire bucket replicate {bucket} --to {remote}{named} --existing{archives}`"
            )
        };
        self.incomplete.iter().map(command).collect()
    }

    pub fn add(&mut self, page: admin::CompareRegionsResponse) {
        self.has_compared_objects = !page.destination.is_empty();
        // Different pages may come from nodes of different releases.
        let is_first = self.destinations.is_empty();
        self.has_compared_attributes =
            page.has_compared_attributes && (is_first || self.has_compared_attributes);
        self.destinations.insert(page.destination.clone());

        self.equal += page.equal;
        self.waiting += page.waiting;
        self.unasked += page.unasked;
        self.superseded += page.superseded;
        for difference in page.differences {
            match difference.kind() {
                DifferenceKind::OnlyHere => {
                    self.only_here += 1;
                    *self.incomplete.entry(page.destination.clone()).or_default() |=
                        difference.is_archived;
                }
                DifferenceKind::OnlyThere => self.only_there += 1,
                _ => self.unequal += 1,
            }
            name(&mut self.differences, difference);
        }

        self.equal_objects += page.equal_objects;
        self.objects.add(page.objects);
        self.tags.add(page.tags);
        self.locks.add(page.locks);
    }
}

impl Differences {
    /// The number of all differences, including the expected ones.
    pub fn total(&self) -> u64 {
        self.count + self.expected.values().sum::<u64>()
    }

    fn examples(&self) -> String {
        let named = self.differences.iter().chain(&self.named_expected).take(EXAMPLES_MAX);
        let texts = named.map(|one| match one.cause {
            Some(cause) => format!("{:?} ({}: {cause})", one.key, one.kind),
            None => format!("{:?} ({})", one.key, one.kind),
        });
        texts.collect::<Vec<_>>().join(", ")
    }

    fn add(&mut self, found: Vec<ReplicaDifference>) {
        for difference in found {
            match cause(difference.cause()) {
                Some(cause) => {
                    *self.expected.entry(cause).or_default() += 1;
                    name(&mut self.named_expected, difference);
                }
                None => {
                    self.count += 1;
                    name(&mut self.differences, difference);
                }
            }
        }
    }
}

fn name(named: &mut Vec<Difference>, difference: ReplicaDifference) {
    if named.len() < NAMED_MAX {
        named.push(Difference {
            kind: kind(difference.kind()),
            cause: cause(difference.cause()),
            key: difference.key,
            version: difference.version,
        });
    }
}

fn kind(kind: DifferenceKind) -> &'static str {
    match kind {
        DifferenceKind::OnlyHere => "only here",
        DifferenceKind::OnlyThere => "only there",
        DifferenceKind::Unequal | DifferenceKind::Unspecified => "unequal",
        DifferenceKind::OlderThere => "older there",
        DifferenceKind::NewerThere => "newer there",
        DifferenceKind::DeletedThere => "deleted there",
        DifferenceKind::DeletedHere => DELETED_HERE,
        DifferenceKind::ArchivedThere => "archived there",
        DifferenceKind::UndecryptableHere => "undecryptable here",
        DifferenceKind::UndecryptableThere => "undecryptable there",
    }
}

fn cause(cause: DifferenceCause) -> Option<&'static str> {
    match cause {
        DifferenceCause::Unspecified => None,
        DifferenceCause::Pending => Some("pending replication"),
        DifferenceCause::Excluded => Some("excluded by the replication rules"),
        DifferenceCause::ExpiredHere => Some("expired by a lifecycle rule here"),
        DifferenceCause::ArchivedThere => Some("unreadable there until restored"),
    }
}
