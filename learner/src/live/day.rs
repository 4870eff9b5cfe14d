//! The input of a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use vaultaire_proto::prices::Book;

use crate::bill::pricing::TierStep;
use crate::live::terms::Terms;
use crate::logs::Log;
use crate::model::network::Ensemble;

/// The settings for tiering a bucket, and what was risked in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketRules {
    /// Tiers of the book that objects may use, including the hot one.
    pub allowed: Vec<usize>,
    /// Planned moves are carried out. Otherwise the plan only shows what they would save.
    pub live: bool,
    /// The most that moves may lose, and how much of it was risked so far, in nano-dollars.
    pub budget: i64,
    pub risked: i64,
    pub terms: Terms,
}

/// Times are in seconds since 1970.
#[derive(Clone, Debug)]
pub struct Day<'a> {
    /// It contains only accesses before `now_s`.
    pub log: &'a Log,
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
    /// The recorded moves of each object, oldest first, at least since its last PUT.
    pub placed: &'a BTreeMap<u32, Vec<TierStep>>,
    /// Objects that no longer exist, although the log lacks their DELETE, perhaps because of a
    /// crash.
    pub gone: &'a BTreeSet<u32>,
    /// Objects that were sent to a tier and have not arrived. `None` is a tier without a price: such
    /// objects are left alone.
    pub sent: &'a BTreeMap<u32, Option<usize>>,
    /// The tiered buckets. Others are neither planned for nor charged.
    pub buckets: &'a BTreeMap<String, BucketRules>,
    /// The network to forecast with. None: one is trained on the whole log.
    pub model: Option<Arc<Ensemble>>,
    pub seed: u64,
    pub threads: NonZeroUsize,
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
