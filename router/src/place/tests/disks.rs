//! Placement and balancing with several disks on a node.

use std::collections::BTreeSet;

use proptest::prelude::*;
use vaultaire_proto::row::{CopyPolicy, FailureDomain};
use vaultaire_proto::{BackendId, NodeId};
use vaultaire_storage::space::Space;

use super::{TWO, drained, ids, kept, settled, well_but};
use crate::place::balance::Balance;
use crate::place::safety::{Safety, offered};
use crate::place::tier::{self, TierError};
use crate::place::upkeep::{HeldCopies, UpkeepStep, next};
use crate::place::{Accepts, Candidate, Disk, Health, NodeLocation, choose, redundancy};

const ONE: CopyPolicy = CopyPolicy { count: 1, ..TWO };
const THREE: CopyPolicy = CopyPolicy { count: 3, ..TWO };

/// The size of the smallest disk. Blobs have 1 to 19 bytes.
const UNIT_BYTES: u64 = 40_000;

/// Listed directories by node and device, with ids from 1. This is node 1.
fn listed(all: &[(u32, u32)]) -> Vec<Candidate> {
    (1..).zip(all).map(|(id, (node, device))| directory(id, *node, *device)).collect()
}

fn directory(id: u32, node: u32, device: u32) -> Candidate {
    Candidate {
        backend: BackendId(id),
        pool: 0,
        takes: Accepts::NewObjects,
        home: Some(NodeLocation { node: NodeId(node.into()), zone: node % 2, region: 0 }),
        local: node == 1,
        disk: Disk { device, directory: Some(BackendId(id)), ..Disk::default() },
    }
}

fn safety(all: &[Candidate], held: &[BackendId], copies: CopyPolicy) -> Safety {
    let held: Vec<Candidate> =
        all.iter().copied().filter(|one| held.contains(&one.backend)).collect();
    offered(&held, copies)
}

#[test]
fn copies_go_to_nodes_then_to_devices_then_to_directories() {
    let chosen = |all: &[(u32, u32)]| choose(&listed(all), TWO, |_| Health::Well, 0).unwrap();

    assert_eq!(chosen(&[(1, 1), (1, 2), (2, 1)]), ids(&[1, 3]));
    assert_eq!(chosen(&[(1, 1), (1, 1), (1, 2)]), ids(&[1, 3]));
    assert_eq!(chosen(&[(1, 1), (1, 1)]), ids(&[1, 2]));
}

#[test]
fn the_copies_of_a_lost_cold_disk_leave_room_below_a_watermark() {
    let step = |free_bytes| {
        let mut all = listed(&[(1, 1), (1, 2), (1, 3)]);
        all[2] = Candidate { pool: 1, takes: Accepts::Copies, ..all[2] };
        for hot in &mut all[..2] {
            hot.disk.space = Some(Space { free_bytes, total_bytes: 100 });
            hot.disk.overflow_percent = Some(50);
        }

        let held = HeldCopies { kept: &ids(&[3]), leaving: &[], lost: 1 };
        next(&all, held, TWO, |_| Health::Well, 0)
    };

    assert!(matches!(step(60), UpkeepStep::Add(_)));
    assert_eq!(step(40), UpkeepStep::Wait);
}

#[test]
fn a_rebuild_waits_for_the_delay_and_leaves_room_for_new_objects() {
    let mut all = listed(&[(1, 1), (1, 2), (1, 3)]);
    let step =
        |all: &[Candidate], health| next(all, kept(&ids(&[1, 2])), TWO, well_but(&[1], health), 0);
    assert_eq!(step(&all, Health::Away), UpkeepStep::Keep);
    assert_eq!(step(&all, Health::Down), UpkeepStep::Add(BackendId(3)));

    all[2].disk.space = Some(Space { free_bytes: 10, total_bytes: 100 });
    assert_eq!(step(&all, Health::Down), UpkeepStep::Wait);
}

#[test]
fn the_copies_of_a_lost_disk_leave_room_for_new_objects() {
    let step = |free_bytes| {
        let mut all = listed(&[(1, 1), (2, 1)]);
        all[1].disk.space = Some(Space { free_bytes, total_bytes: 100 });

        let held = HeldCopies { kept: &ids(&[1]), leaving: &[], lost: 1 };
        next(&all, held, TWO, |_| Health::Well, 0)
    };

    assert_eq!(step(20), UpkeepStep::Add(BackendId(2)));
    assert_eq!(step(10), UpkeepStep::Wait);
}

#[test]
fn a_rebuild_uses_a_second_disk_of_a_node_while_the_other_node_is_full() {
    let mut all = listed(&[(3, 1), (1, 1), (1, 2), (2, 1)]);
    let step = |all: &[Candidate], held: &[u32]| {
        next(all, kept(&ids(held)), TWO, well_but(&[1], Health::Down), 0)
    };

    all[3].disk.space = Some(Space { free_bytes: 10, total_bytes: 100 });
    assert_eq!(step(&all, &[1, 2]), UpkeepStep::Add(BackendId(3)));
    assert_eq!(step(&all, &[1, 2, 3]), UpkeepStep::Wait);

    all[3].disk.space = None;
    assert_eq!(step(&all, &[1, 2, 3]), UpkeepStep::Add(BackendId(4)));
}

#[test]
fn a_copy_of_a_lost_node_shares_a_node_until_another_has_room() {
    let mut all = listed(&[(1, 1), (1, 2), (2, 1)]);
    let step = |all: &[Candidate], held: &[u32], lost| {
        next(all, HeldCopies { kept: &ids(held), leaving: &[], lost }, TWO, |_| Health::Well, 0)
    };

    all[2].disk.space = Some(Space { free_bytes: 10, total_bytes: 100 });
    assert_eq!(step(&all, &[1], 1), UpkeepStep::Add(BackendId(2)));
    assert_eq!(step(&all, &[1, 2], 0), UpkeepStep::Wait);

    all[2].disk.space = None;
    assert_eq!(step(&all, &[1, 2], 0), UpkeepStep::Move(BackendId(2), BackendId(3)));
}

#[test]
fn a_cold_tier_with_too_few_disks_uses_a_hot_disk_until_its_own_returns() {
    let cold = |id| Candidate { pool: 1, takes: Accepts::Copies, ..directory(id, 1, id) };
    let mut all = vec![cold(1), cold(2), directory(3, 1, 3)];
    let step = |all: &[Candidate], held: &[u32], health| {
        next(all, kept(&ids(held)), TWO, well_but(&[1], health), 0)
    };

    assert_eq!(step(&all, &[1, 2], Health::Away), UpkeepStep::Keep);
    assert_eq!(step(&all, &[1, 2], Health::Down), UpkeepStep::Add(BackendId(3)));
    assert_eq!(step(&all, &[1, 2, 3], Health::Down), UpkeepStep::Keep);
    assert_eq!(step(&all, &[1, 2, 3], Health::Well), UpkeepStep::Drop(BackendId(3)));

    all[2].home = None;
    assert_eq!(step(&all, &[1, 2], Health::Down), UpkeepStep::Keep, "a cloud is not used");
}

#[test]
fn a_cold_tier_with_one_node_left_uses_a_hot_disk_of_another() {
    let cold = |id, node| Candidate { pool: 1, takes: Accepts::Copies, ..directory(id, node, id) };
    let all = [cold(1, 1), cold(2, 2), cold(3, 2), directory(4, 2, 4), directory(5, 3, 5)];
    let step = |held: &[u32]| next(&all, kept(&ids(held)), TWO, well_but(&[1], Health::Down), 0);

    assert_eq!(step(&[1, 2]), UpkeepStep::Add(BackendId(5)));
    assert_eq!(step(&[1, 2, 5]), UpkeepStep::Keep);
}

#[test]
fn a_cold_copy_on_a_hot_disk_is_rebuilt() {
    let cold = Candidate { pool: 1, takes: Accepts::Copies, ..directory(1, 1, 1) };
    let all = [cold, directory(2, 1, 2), directory(3, 1, 3)];

    let step = next(&all, kept(&ids(&[1, 2])), TWO, well_but(&[2], Health::Down), 0);
    assert_eq!(step, UpkeepStep::Add(BackendId(3)));
}

#[test]
fn a_rebuilt_copy_stays_while_its_disk_is_suspect() {
    let all = listed(&[(1, 1), (1, 2), (1, 3)]);
    let health = |id: BackendId| [Health::Down, Health::Well, Health::Suspect][id.0 as usize - 1];
    assert_eq!(next(&all, kept(&ids(&[1, 2, 3])), TWO, health, 0), UpkeepStep::Keep);
}

/// Takes steps until none is left, and returns the safety of the reachable copies.
fn repair(
    all: &[Candidate],
    held: &mut Vec<BackendId>,
    copies: CopyPolicy,
    down: &[u32],
) -> Safety {
    let health = |id: BackendId| if down.contains(&id.0) { Health::Down } else { Health::Well };
    let reachable = |held: &[BackendId]| {
        let up = Vec::from_iter(held.iter().copied().filter(|id| health(*id) == Health::Well));
        safety(all, &up, copies)
    };

    for seed in 0..40 {
        let before = reachable(held);
        match next(all, kept(held), copies, health, seed) {
            UpkeepStep::Keep | UpkeepStep::Wait => return before,
            UpkeepStep::Add(to) => held.push(to),
            UpkeepStep::Drop(from) => held.retain(|id| *id != from),
            UpkeepStep::Move(from, to) => {
                held.retain(|id| *id != from);
                held.push(to);
            }
        }
        assert!(reachable(held).copies >= before.copies, "{held:?}");
    }
    panic!("repair does not end: {held:?}");
}

#[test]
fn redundancy_counts_reachable_devices() {
    let all = listed(&[(1, 1), (1, 1), (1, 2)]);
    let of = |held: &[u32]| redundancy(&all, &ids(held), well_but(&[], Health::Well));

    assert_eq!(of(&[1, 2]).devices, 1);
    assert_eq!(of(&[1, 3]).devices, 2);
    assert_eq!(redundancy(&all, &ids(&[1, 3]), well_but(&[3], Health::Away)).devices, 1);
}

#[test]
fn a_second_disk_does_not_stand_in_for_a_node_that_is_away() {
    let two = listed(&[(1, 1), (1, 2), (2, 1), (2, 2)]);
    let away = || well_but(&[3, 4], Health::Away);
    assert!(choose(&two, TWO, away(), 0).is_err());
    assert_eq!(next(&two, kept(&ids(&[1])), TWO, away(), 0), UpkeepStep::Wait);
    assert_eq!(choose(&two, TWO, well_but(&[3], Health::Away), 0).unwrap(), ids(&[1, 4]));

    let three = listed(&[(1, 1), (1, 2), (2, 1), (2, 2), (3, 1)]);
    assert_eq!(choose(&three, THREE, away(), 0).unwrap(), ids(&[1, 5]));
}

#[test]
fn a_single_node_repairs_on_its_own_disks_and_leaves_the_cloud_alone() {
    let cloud = Candidate { pool: 1, home: None, disk: Disk::default(), ..directory(9, 1, 0) };
    let all = [listed(&[(1, 1), (1, 2), (1, 3)]), vec![cloud]].concat();

    assert_eq!(settled(&all, (vec![1, 2], &[], 0), TWO), (vec![1, 2], UpkeepStep::Keep));
    assert_eq!(settled(&all, (vec![1], &[], 1), TWO), (vec![1, 2], UpkeepStep::Keep));

    let draining = drained(&all, &[2]);
    assert_eq!(settled(&draining, (vec![1, 2], &[2], 0), TWO), (vec![1, 3], UpkeepStep::Keep));
}

#[test]
fn no_move_to_another_tier_loses_a_disk() {
    let into = |cold: &[u32]| {
        let cold = (5..).zip(cold).map(|(id, device)| Candidate {
            pool: 1,
            takes: Accepts::Copies,
            ..directory(id, 1, *device)
        });
        let all: Vec<Candidate> = listed(&[(1, 1), (1, 2)]).into_iter().chain(cold).collect();
        tier::choose(&all, ("cold", 1), &ids(&[1, 2]), TWO, |_| Health::Well, 0)
    };

    assert_eq!(into(&[3, 4]), Ok(ids(&[5, 6])));
    assert!(matches!(into(&[3, 3]), Err(TierError::Unsafe { wanted: 2, found: 1, .. })));
}

/// One pool whose disks fill as blobs are written and moved.
struct Pool {
    disks: Vec<Candidate>,
    blobs: Vec<(u64, Vec<BackendId>)>,
    copies: CopyPolicy,
}

impl Pool {
    /// Each of the nodes has disks of these sizes.
    fn new(nodes: u32, units: &[u64], copies: CopyPolicy) -> Self {
        let mut pool = Self { disks: Vec::new(), blobs: Vec::new(), copies };
        for node in 1..=nodes {
            units.iter().for_each(|units| pool.add_disk(node, units * UNIT_BYTES));
        }
        pool
    }

    fn add_disk(&mut self, node: u32, total_bytes: u64) {
        let id = u32::try_from(self.disks.len()).unwrap() + 1;
        let mut disk = directory(id, node, id);
        disk.disk.space = Some(Space { free_bytes: total_bytes, total_bytes });
        self.disks.push(disk);
    }

    fn space(&mut self, id: BackendId) -> &mut Space {
        self.disks[id.0 as usize - 1].disk.space.as_mut().unwrap()
    }

    fn spaces(&self) -> Vec<Space> {
        self.disks.iter().map(|one| one.disk.space.unwrap()).collect()
    }

    /// The used bytes and the size of all disks.
    fn totals(&self) -> (u64, u64) {
        let spaces = self.spaces();
        let used_bytes = spaces.iter().map(|space| space.used_bytes()).sum();
        (used_bytes, spaces.iter().map(|space| space.total_bytes).sum())
    }

    /// The points between the fullest disk and the emptiest.
    fn gap(&self) -> u64 {
        let spaces = self.spaces();
        let fills = || spaces.iter().map(|space| space.used_bytes() * 100 / space.total_bytes);
        fills().max().unwrap() - fills().min().unwrap()
    }

    /// Writes through node 1 until the pool is so full.
    fn fill(&mut self, percent: u64, seed: usize) {
        let (mut used_bytes, total_bytes) = self.totals();
        while used_bytes * 100 < total_bytes * percent {
            let turn = seed + self.blobs.len();
            let size_bytes = 1 + (turn as u64 * 7) % 19;
            let chosen = choose(&self.disks, self.copies, |_| Health::Well, turn).unwrap();
            for id in &chosen {
                self.space(*id).free_bytes -= size_bytes;
                used_bytes += size_bytes;
            }
            self.blobs.push((size_bytes, chosen));
        }
    }

    fn balance(&self) -> Balance {
        let spaces = self.spaces();
        Balance::new(&self.disks, |_| Health::Well, |id| spaces[id.0 as usize - 1].used_bytes())
    }

    /// One pass as the worker makes it. The plan sees no space come free, as if garbage were never
    /// collected. Returns the bytes that moved.
    fn rebalance(&mut self) -> u64 {
        let mut first = self.balance();
        first.spare_disks_below_average();
        self.pass(first) + self.pass(self.balance())
    }

    fn pass(&mut self, mut balance: Balance) -> u64 {
        let mut moved_bytes = 0;

        for at in 0..self.blobs.len() {
            let (size_bytes, held) = self.blobs[at].clone();
            let Some((from, to)) = balance.plan(&held, &held, FailureDomain::Node, size_bytes)
            else {
                continue;
            };
            self.blobs[at].1.retain(|id| *id != from);
            self.blobs[at].1.push(to);
            self.space(from).free_bytes += size_bytes;
            self.space(to).free_bytes -= size_bytes;
            moved_bytes += size_bytes;
        }
        moved_bytes
    }
}

#[test]
fn disks_of_unequal_sizes_fill_within_ten_points() {
    for (nodes, units, copies) in
        [(1, &[1, 2, 4][..], ONE), (3, &[1, 2, 4], TWO), (1, &[1, 1, 2, 2, 4, 4], TWO)]
    {
        for seed in [0, 1_000_003] {
            let mut pool = Pool::new(nodes, units, copies);
            for percent in [30, 60, 80] {
                pool.fill(percent, seed);
                assert!(pool.gap() <= 10, "{nodes} node(s), seed {seed}: {:?}", pool.spaces());
            }
        }
    }
}

#[test]
fn an_added_disk_of_any_size_moves_no_more_than_its_share() {
    for (nodes, copies, added_bytes) in [
        (1, ONE, UNIT_BYTES / 4),
        (1, ONE, 16 * UNIT_BYTES),
        (1, TWO, 2 * UNIT_BYTES),
        (3, TWO, UNIT_BYTES / 4),
        (3, TWO, 4 * UNIT_BYTES),
    ] {
        let mut pool = Pool::new(nodes, &[1, 2, 2], copies);
        pool.fill(60, 7);
        pool.rebalance();
        let before = offered(&pool.disks, copies);

        pool.add_disk(1, added_bytes);
        let (used_bytes, total_bytes) = pool.totals();
        let share_bytes = used_bytes * added_bytes / total_bytes;
        assert!(pool.balance().uneven_bytes() >= share_bytes);

        let moved_bytes = pool.rebalance();
        let case = format!("{nodes} node(s), {added_bytes} added: {:?}", pool.spaces());
        assert!(moved_bytes * 10 <= share_bytes * 12, "{moved_bytes} of {share_bytes}, {case}");
        assert!(pool.gap() <= 10, "{case}");
        assert!(pool.blobs.iter().all(|(_, held)| safety(&pool.disks, held, copies) == before));
        assert_eq!(pool.rebalance(), 0, "{case}");
    }
}

#[test]
fn nothing_moves_to_a_disk_that_other_files_fill_with_or_without_lists() {
    let mut pool = Pool::new(1, &[1], ONE);
    pool.fill(50, 0);
    pool.add_disk(2, UNIT_BYTES);
    let uneven = |disks: &[Candidate]| {
        let live_bytes = |id: BackendId| if id.0 == 1 { UNIT_BYTES / 2 } else { 0 };
        Balance::new(disks, |_| Health::Well, live_bytes).uneven_bytes()
    };
    assert_eq!(uneven(&pool.disks), UNIT_BYTES / 4);

    let mut unlisted = pool.disks.clone();
    unlisted.iter_mut().for_each(|one| one.disk.directory = None);
    assert_eq!(uneven(&unlisted), UNIT_BYTES / 4);

    pool.space(BackendId(2)).free_bytes = UNIT_BYTES / 4;
    assert_eq!(uneven(&pool.disks), 0);
}

fn layouts() -> impl Strategy<Value = (Vec<Candidate>, CopyPolicy)> {
    let directories = prop::collection::vec((1_u32..5, 1_u32..4), 1..10);
    let failure_domain = prop::sample::select(vec![FailureDomain::Node, FailureDomain::Zone]);

    (directories, 1_u32..6, failure_domain).prop_map(|(all, count, failure_domain)| {
        (listed(&all), CopyPolicy { count, failure_domain })
    })
}

proptest! {
    #[test]
    fn a_new_blob_is_as_safe_as_its_pool_allows((all, copies) in layouts(), seed: usize) {
        let chosen = choose(&all, copies, |_| Health::Well, seed).unwrap();

        prop_assert_eq!(chosen.len(), all.len().min(copies.count as usize));
        prop_assert_eq!(safety(&all, &chosen, copies), offered(&all, copies));
        prop_assert_eq!(next(&all, kept(&chosen), copies, |_| Health::Well, seed), UpkeepStep::Keep);
    }

    #[test]
    fn upkeep_makes_any_copies_as_safe_as_the_pool_allows(
        (all, copies) in layouts(),
        held in prop::collection::vec(any::<prop::sample::Index>(), 1..6),
    ) {
        let held: BTreeSet<u32> = held.iter().map(|index| index.get(&all).backend.0).collect();
        let (held, end) = settled(&all, (held.into_iter().collect(), &[], 0), copies);

        prop_assert_eq!(end, UpkeepStep::Keep);
        prop_assert_eq!(safety(&all, &ids(&held), copies), offered(&all, copies));
    }

    #[test]
    fn balancing_never_brings_copies_closer(
        (mut all, copies) in layouts(),
        used in prop::collection::vec(0..UNIT_BYTES, 10),
        seed: usize,
    ) {
        let held = choose(&all, copies, |_| Health::Well, seed).unwrap();
        let used_bytes = |id: BackendId| used[id.0 as usize];
        for one in &mut all {
            let free_bytes = UNIT_BYTES - used_bytes(one.backend);
            one.disk.space = Some(Space { free_bytes, total_bytes: UNIT_BYTES });
        }

        for from in &held {
            let mut balance = Balance::new(&all, |_| Health::Well, used_bytes);
            let Some((_, to)) = balance.plan(&[*from], &held, copies.failure_domain, 1) else { continue };
            let after: Vec<BackendId> =
                held.iter().map(|id| if id == from { to } else { *id }).collect();
            prop_assert_eq!(safety(&all, &after, copies), safety(&all, &held, copies));
        }
    }

    #[test]
    fn copies_follow_the_disks_that_go_down_and_return(
        (all, copies) in layouts(),
        outages in prop::collection::vec(prop::collection::vec(1_u32..10, 0..5), 1..6),
    ) {
        let mut held = choose(&all, copies, |_| Health::Well, 0).unwrap();

        for down in outages {
            let has_source = held.iter().any(|id| !down.contains(&id.0));
            let up = Vec::from_iter(all.iter().copied().filter(|one| !down.contains(&one.backend.0)));
            let reached = repair(&all, &mut held, copies, &down);
            prop_assert!(!has_source || reached.covers_disks(offered(&up, copies)), "{held:?}");
        }

        let wanted = offered(&all, copies);
        prop_assert_eq!(repair(&all, &mut held, copies, &[]), wanted);
        prop_assert_eq!(held.len(), wanted.copies);
    }
}
