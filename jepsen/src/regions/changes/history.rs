//! The history of a `--changes` run: what clients did, what happened to the regions, and what the
//! regions showed afterwards. The judge sees nothing else.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::operation::{Body, Bytes};
use crate::regions::calls::BUCKET;
use crate::regions::history::{Goal, Outcome, Span};

pub const FILE: &str = "changes.jsonl";

/// A bucket with COMPLIANCE retention cannot be deleted, so locks have a bucket of their own.
pub const LOCKED_BUCKET: &str = "locked";
pub const BUCKETS: [&str; 2] = [BUCKET, LOCKED_BUCKET];

/// One line of the file. Each is recorded when it has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Wanted(Goal),
    /// The regions are sites, which share their deletions too.
    Joined,
    Operation(Operation),
    Scenario {
        name: String,
        region: usize,
        span: Span,
    },
    Loss(Loss),
    DaysPassed(DaysPassed),
    /// `replication switchover` has succeeded.
    Switchover(Switchover),
    /// All regions have said that nothing is pending. There is one view for each.
    Settled {
        at_ns: u64,
        prefixes: Vec<String>,
        views: Vec<View>,
    },
    /// A node ended by itself, or did not do what it was told.
    Trouble(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub region: usize,
    pub span: Span,
    pub key: String,
    pub request: Request,
    pub outcome: Outcome,
}

/// Each is sent once, and no body or tag is used twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Put(Body),
    Delete,
    Get,
    /// Removes a delete marker by its ID.
    Undelete {
        marker: String,
    },
    /// Removes a noncurrent version by its ID.
    Erase {
        version: String,
    },
    Tag {
        version: String,
        tag: String,
    },
    Retain {
        version: String,
        retention: Retention,
    },
    Hold {
        version: String,
        is_on: bool,
    },
}

/// It ends long after the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub is_compliance: bool,
    pub until_s: i64,
}

/// The first part of a key says which operations and lifecycle rules apply to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Written, deleted, undeleted and tagged.
    Plain,
    /// The same, while noncurrent versions and lone delete markers expire.
    Expiring,
    /// The same, while current objects expire.
    Temporary,
    /// The same, with retention and legal holds.
    Locked,
    /// Overwritten, after which the noncurrent version is erased. An undelete could uncover a version
    /// that only some regions have erased, so these keys are never deleted.
    Erased,
}

/// A region has lost some or all of its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    pub region: usize,
    /// The region keeps what it had done before this time.
    pub kept_ns: u64,
    /// The other regions have what it had done before this time.
    pub replicated_ns: u64,
    pub at_ns: u64,
}

/// All clocks were set forward, so that lifecycle rules apply to all earlier writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaysPassed {
    pub at_ns: u64,
    /// The versions and markers of expiring keys that were the latest in some region at that time.
    pub latest: BTreeSet<String>,
}

/// A comparison of two regions over S3, while the source still refused writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switchover {
    pub from: usize,
    pub to: usize,
    pub at_ns: u64,
    pub keys_compared: usize,
    pub differences: Vec<Difference>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub key: String,
    pub source: Option<Object>,
    pub destination: Option<Object>,
}

/// What one region shows, by key.
pub type View = BTreeMap<String, Shown>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    /// The IDs of its versions and delete markers.
    pub listed: Vec<String>,
    pub current: Option<Object>,
}

/// The answer to a GET without a version ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    pub version: String,
    pub bytes: Bytes,
    pub tag: Option<String>,
    pub retention: Option<Retention>,
    pub is_held: bool,
}

impl Request {
    pub const NAMES: [&str; 8] =
        ["put", "delete", "get", "undelete", "erase", "tag", "retain", "hold"];

    pub fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "put",
            Self::Delete => "delete",
            Self::Get => "get",
            Self::Undelete { .. } => "undelete",
            Self::Erase { .. } => "erase",
            Self::Tag { .. } => "tag",
            Self::Retain { .. } => "retain",
            Self::Hold { .. } => "hold",
        }
    }
}

impl Operation {
    /// The version or delete marker that it was acknowledged to have made.
    pub fn written(&self) -> Option<&str> {
        if let Outcome::Written(version) = &self.outcome { Some(version) } else { None }
    }
}

impl Class {
    pub const ALL: [Self; 5] =
        [Self::Plain, Self::Expiring, Self::Temporary, Self::Locked, Self::Erased];

    pub fn of(key: &str) -> Self {
        Self::ALL.into_iter().find(|class| key.starts_with(class.prefix())).unwrap_or(Self::Plain)
    }

    pub fn prefix(self) -> &'static str {
        match self {
            Self::Plain => "plain/",
            Self::Expiring => "expiring/",
            Self::Temporary => "temporary/",
            Self::Locked => "locked/",
            Self::Erased => "erased/",
        }
    }

    /// The prefix of the keys that clients use in one round.
    pub fn prefix_in(self, round: u32) -> String {
        format!("{}{round:05}/", self.prefix())
    }

    pub fn bucket(self) -> &'static str {
        if self == Self::Locked { LOCKED_BUCKET } else { BUCKET }
    }
}
