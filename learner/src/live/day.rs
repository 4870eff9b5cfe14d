//! The input of one day's tiering plan for a running cluster: the objects, the prices, and each bucket's settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vaultaire_proto::BucketId;
use vaultaire_proto::prices::Book;

use crate::live::copies::CopyHistory;
use crate::live::terms::Terms;
use crate::model::network::Ensemble;
use crate::objects::source::ObjectSource;
use crate::policies::own_rule::RuleProgram;

/// The tiering settings of a bucket, and the state of its risk budget.
#[derive(Clone, Debug, Default)]
pub struct BucketRules {
    /// Tiers of the book that objects may use, including the hot one.
    pub allowed: Vec<usize>,
    /// Planned moves are carried out. Otherwise the plan only shows what they would save.
    pub live: bool,
    /// The risk budget (the most that moves may lose), and how much of it moves have used, in nano-dollars.
    pub budget: i64,
    pub risked: i64,
    pub terms: Terms,
    /// Empty: past days had the number of copies that `terms` states.
    pub past_copies: CopyHistory,
    /// Objects that moved before this time are priced as moved individually, even if `terms` specifies packs.
    pub packed_since_s: u64,
    /// None: all its objects are in one shard.
    pub sharding: Option<Sharding>,
    /// The bucket's custom policy. None: the planner chooses the tiers.
    pub own_rule: Option<Arc<dyn RuleProgram>>,
    /// None: workers move the objects. Otherwise the bucket is adopted, and its provider's lifecycle rules do.
    pub in_place: Option<CopyBack>,
}

/// The parameters that assign the objects of a bucket to shards. A pack holds objects of one shard.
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

/// Whether an adopted object may be copied back into the hot class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyBack {
    Open,
    Closed,
}
