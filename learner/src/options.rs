//! The options of `vaultaire simulate`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;

use crate::lifecycle::file::LifecycleFile;
use crate::model::network::Ensemble;
use crate::policies::own_rule::RuleProgram;
use crate::pricing::Mover;

/// How `simulate` was called, so that commands can be pasted as they are.
#[derive(Clone, Debug, Default)]
pub struct Invocation {
    /// The command with its log and inventories, and the options that rules depend on.
    pub inputs: String,
    pub options: String,
    /// The option `--lifecycle`, if it was given.
    pub lifecycle: String,
    /// The file that `--rules` has written.
    pub rules_path: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Options {
    /// When charging begins. None: at the beginning of the log.
    pub charge_from_s: Option<u64>,
    /// Names of policies; empty means all.
    pub policies: Vec<String>,
    /// A custom policy to simulate in addition.
    pub own_rule: Option<Arc<dyn RuleProgram>>,
    /// Also use tiers whose objects must be restored before they can be read.
    pub allow_archive: bool,
    /// The buckets' current lifecycle rules, which determine the current bill.
    pub present_rules: LifecycleFile,
    /// Who moves objects today: the provider, or the workers of a cluster, for which no rules are written.
    pub mover: Mover,
    /// New rules delete noncurrent versions after this many days. None: they delete none.
    pub versions_days: Option<u32>,
    /// Whether the advice neither adds nor removes transitions.
    pub keeps_transitions: bool,
    /// The risk budget of each bucket under `guarded`. None: a cluster's default.
    pub budget: Option<NanoUsd>,
    /// The tier to which `guarded` writes new objects, and against which it counts its losses and savings. None: the
    /// book's hot tier.
    pub baseline: Option<usize>,
    /// The files of a provider's real bill, to be compared with the computed one.
    pub bills: Vec<PathBuf>,
    pub invocation: Invocation,
    /// What it costs to send a gigabyte to its reader. None: nothing.
    pub egress: Option<NanoUsd>,
    pub seed: u64,
    /// A trained network to use. None: train one.
    pub model: Option<Arc<Ensemble>>,
    pub threads: NonZeroUsize,
    /// The most events of a guard window, and the most decisions, to hold in memory.
    pub events_max: usize,
}

impl Options {
    /// The tiers that objects may use.
    pub fn allowed(&self, book: &Book) -> Vec<usize> {
        let is_allowed = |index: &usize| {
            let tier = &book.tiers[*index];
            !tier.is_excluded && (self.allow_archive || tier.restore.is_none())
        };
        (0..book.tiers.len()).filter(is_allowed).collect()
    }
}

/// The default options for tests.
#[cfg(test)]
impl Default for Options {
    fn default() -> Self {
        Self {
            charge_from_s: None,
            policies: Vec::new(),
            own_rule: None,
            allow_archive: true,
            present_rules: LifecycleFile::default(),
            mover: Mover::Provider,
            versions_days: None,
            keeps_transitions: false,
            budget: None,
            baseline: None,
            bills: Vec::new(),
            invocation: Invocation::default(),
            egress: None,
            seed: 1,
            model: None,
            threads: NonZeroUsize::MIN,
            events_max: crate::guard::EVENTS_MAX,
        }
    }
}
