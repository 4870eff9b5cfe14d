//! The input of a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vaultaire_proto::BucketId;
use vaultaire_proto::prices::Book;

use crate::live::copies::CopyHistory;
use crate::live::terms::Terms;
use crate::model::network::Ensemble;
use crate::objects::source::ObjectSource;
use crate::policies::own_rule::RuleProgram;

/// The settings for tiering a bucket, and what was risked in it.
#[derive(Clone, Debug, Default)]
pub struct BucketRules {
    /// Tiers of the book that objects may use, including the hot one.
    pub allowed: Vec<usize>,
    /// Planned moves are carried out. Otherwise the plan only shows what they would save.
    pub live: bool,
    /// The most that moves may lose, and how much of it was risked so far, in nano-dollars.
    pub budget: i64,
    pub risked: i64,
    pub terms: Terms,
    /// Empty: past days had the copies of the terms.
    pub past_copies: CopyHistory,
    /// What moved before has moved by itself, whatever the terms say of packs.
    pub packed_since_s: u64,
    /// None: all its objects are in one shard.
    pub sharding: Option<Sharding>,
    /// None: the planner chooses the tiers.
    pub own_rule: Option<Arc<dyn RuleProgram>>,
    /// None: workers move its objects. Otherwise it is adopted, and its store does.
    pub in_place: Option<WayUp>,
}

/// What assigns the objects of a bucket to shards. A pack holds objects of one shard.
#[derive(Clone, Copy, Debug)]
pub struct Sharding {
    pub bucket: BucketId,
    pub shards: u16,
}

/// Times are in seconds since 1970.
#[derive(Clone)]
pub struct Day<'a> {
    /// They have only accesses before `now_s`.
    pub objects: &'a dyn ObjectSource,
    /// Its tiers have the names of the cluster's. New objects go into the hot one. Each bucket's
    /// terms are applied to it.
    pub book: &'a Book,
    /// When charging begins, but not before the log does.
    pub from_s: u64,
    /// A midnight (UTC), for which decisions are made.
    pub now_s: u64,
    /// When the last plan was made. Objects without a decision point since then are skipped. Zero:
    /// none are.
    pub planned_s: u64,
    /// The tiered buckets. Others are neither planned for nor charged.
    pub buckets: &'a BTreeMap<String, BucketRules>,
    /// The network to forecast with. None: one is trained on the whole log.
    pub model: Option<Arc<Ensemble>>,
    pub seed: u64,
    /// Also compute what other policies would have cost. It takes many times as long as the rest.
    pub compare: bool,
}

impl<'a> Day<'a> {
    /// The prices of the buckets. Most have the same terms, and share a book.
    pub fn books(&self) -> BTreeMap<&'a Terms, Book> {
        let terms: BTreeSet<&Terms> = self.buckets.values().map(|rules| &rules.terms).collect();
        terms.into_iter().map(|terms| (terms, terms.applied_to(self.book))).collect()
    }
}

/// Whether an object can get back into the hot class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WayUp {
    Open,
    Closed,
}
