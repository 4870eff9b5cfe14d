//! The state that all parts of a simulation share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::tables::meta::{Applied, Meta};
use vaultaire_proto::state::snapshot;
use vaultaire_proto::{BackendId, GroupId, NodeId};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::backends::memory::faults::Faults;
use vaultaire_storage::registry::Registry;

use super::audit::Place;
use super::bootstrap::{BACKENDS, COLD};
use super::dice::Dice;
use super::disaster::rot::Rot;
use super::hardware::Hardware;
use super::network::Network;
use super::request_ids::RequestIds;
use super::rows::Witness;
use super::trace::{Trace, TraceMode};
use super::votes::Votes;

pub struct World {
    pub began: Instant,
    pub dice: Dice,
    pub trace: Trace,
    pub network: Network,
    /// The backends. Every node always reaches them, but they have faults of their own.
    pub registry: Arc<Registry>,
    stores: Vec<Memory>,
    /// If set, the nodes use these disks instead.
    pub hardware: OnceLock<Hardware>,
    pub fault_profile: FaultProfile,
    failures: Mutex<Vec<String>>,
    pub votes: Votes,
    pub rot: Arc<Rot>,
    pub request_ids: Arc<RequestIds>,
    /// The generation of the last drain, and the backend that is drained.
    drained: Mutex<(u64, Option<BackendId>)>,
    /// Whether nodes have gone apart, so that their rows may differ.
    is_divided: AtomicBool,
    /// The hash of each group's rows at each log position, and the node that reported it first.
    states: Mutex<BTreeMap<(GroupId, Applied), (u128, NodeId)>>,
    /// How often an object was sent to another tier.
    transitions: AtomicU64,
    /// Copies that no row knows since nodes were rolled back. Only an operator may let them go.
    forgotten: Mutex<BTreeSet<Place>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backends {
    Fail,
    Work,
}

/// Late writes and wrong clocks exclude each other. A leader whose clock jumps ahead ends the grace
/// period too early, so late writes might not be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultProfile {
    LateWrites,
    WrongClocks,
}

fn faults(dice: &Dice, backends: Backends, fault_profile: FaultProfile) -> Faults {
    match backends {
        Backends::Work => Faults::NONE,
        Backends::Fail => Faults {
            seed: dice.fork("backend").draw(),
            error_before: 20,
            timeout_after: 20,
            corrupt_read: 15,
            slow: 40,
            slow_for: Duration::from_millis(700),
            zombie: match fault_profile {
                FaultProfile::LateWrites => 30,
                FaultProfile::WrongClocks => 0,
            },
            // Late writes are delayed by time only. `workers::settings` relies on this.
            zombie_after_operations: 0,
            zombie_for: Duration::from_secs(3),
            ..Faults::NONE
        },
    }
}

fn stores(dice: &Dice, weather: Backends, fault_profile: FaultProfile) -> Vec<Memory> {
    let all = BACKENDS.into_iter().chain(COLD).map(|id| {
        Memory::with_faults(id, format!("memory-{id}"), faults(dice, weather, fault_profile))
    });
    all.collect()
}

/// The backends as a generation of the cluster uses them, which a survivor may have begun.
fn registry(stores: &[Memory], generation: u32, recovered_node: Option<NodeId>) -> Arc<Registry> {
    let registry = Registry::default();
    for store in stores {
        let backend = Arc::new(store.for_recovered_node(generation, recovered_node));
        registry.insert(backend).expect("each has its own id and name");
    }
    Arc::new(registry)
}

impl World {
    pub fn new(seed: u64, keep: TraceMode, weather: Backends) -> Arc<Self> {
        vaultaire_cluster::runtime::random::seed(seed);
        let (dice, trace) = (Dice::new(seed), Trace::new(keep));
        let fault_profile = match dice.permille(500) {
            true => FaultProfile::LateWrites,
            false => FaultProfile::WrongClocks,
        };
        let stores = stores(&dice, weather, fault_profile);
        let rot = Rot::new(Dice::new(seed).fork("rot"));
        Arc::new(Self {
            began: Instant::now(),
            network: Network::new(dice.fork("network"), trace.clone()),
            registry: registry(&stores, 1, None),
            stores,
            hardware: OnceLock::new(),
            fault_profile,
            dice,
            trace,
            failures: Mutex::default(),
            votes: Votes::default(),
            rot: Arc::new(rot),
            request_ids: Arc::new(RequestIds::new(Dice::new(seed).fork("request ids"))),
            drained: Mutex::default(),
            is_divided: AtomicBool::default(),
            states: Mutex::default(),
            transitions: AtomicU64::default(),
            forgotten: Mutex::default(),
        })
    }

    /// Opens the backends for a generation that this node begins alone. All others notice that before
    /// they delete.
    pub fn succeed(&self, generation: u32, recovered_node: NodeId) -> Arc<Registry> {
        registry(&self.stores, generation, Some(recovered_node))
    }

    pub fn drained(&self) -> Option<BackendId> {
        self.drained.lock().1
    }

    /// Drains this backend and no other. Returns the generation, which began at 1.
    pub fn drain(&self, drained: Option<BackendId>) -> u64 {
        let mut state = self.drained.lock();
        *state = (state.0 + 1, drained);
        state.0 + 1
    }

    /// Checks after every batch that replicas have equal rows, since a difference may disappear.
    pub fn witness(self: &Arc<Self>, node: NodeId) -> Witness {
        let world = Arc::downgrade(self);
        Arc::new(move |group, view| {
            let Some(world) = world.upgrade() else { return };
            let meta = view.meta().map(|meta| Meta::decode(&meta, Path::new("rows")));
            let Some(Ok(Meta { applied: Some(applied), .. })) = meta else {
                return world.fail(format!("node {node} has rows of no index in group {group}"));
            };
            let hash = snapshot::state_hash(view);
            let mut states = world.states.lock();
            let (first, by) = *states.entry((group, applied)).or_insert((hash, node));
            drop(states);
            if first != hash && !world.is_divided.load(Ordering::Relaxed) {
                let what = "rows differ at the same entry";
                world.fail(format!("{what}: group {group} {applied:?}, nodes {by} and {node}"));
            }
        })
    }

    /// All nodes are rolled back to former states, so the same terms and indexes come again with other
    /// entries.
    pub fn go_back(&self) {
        self.states.lock().clear();
        self.network.forget_leaders();
    }

    /// From now on, each node has a log of its own.
    pub fn divide(&self) {
        self.is_divided.store(true, Ordering::Relaxed);
    }

    pub fn forget(&self, copies: BTreeSet<Place>) {
        self.forgotten.lock().extend(copies);
    }

    pub fn is_forgotten(&self, copy: &Place) -> bool {
        self.forgotten.lock().contains(copy)
    }

    /// How often a group continued under another leader, by the terms in the rows.
    pub fn leader_changes(&self) -> u64 {
        let states = self.states.lock();
        let terms: BTreeSet<_> =
            states.keys().map(|(group, applied)| (*group, applied.term)).collect();
        let groups: BTreeSet<_> = terms.iter().map(|(group, _)| *group).collect();
        u64::try_from(terms.len() - groups.len()).expect("few")
    }

    pub fn count_transition(&self) {
        self.transitions.fetch_add(1, Ordering::Relaxed);
    }

    pub fn transitions(&self) -> u64 {
        self.transitions.load(Ordering::Relaxed)
    }

    /// Records a violation. Equal ones are recorded once.
    pub fn fail(&self, what: String) {
        self.trace.add(format_args!("FAILURE {what}"));
        let mut failures = self.failures.lock();
        if !failures.contains(&what) {
            failures.push(what);
        }
    }

    pub fn has_failed(&self) -> bool {
        !self.failures.lock().is_empty() || !self.network.violations().is_empty()
    }

    pub fn failures(&self) -> Vec<String> {
        self.failures.lock().clone()
    }
}
