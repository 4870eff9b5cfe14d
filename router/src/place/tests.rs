//! Tests of placement over generated clusters.

mod disks;

use proptest::prelude::*;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::{BlobKey, EpochId, GroupId};

use super::safety::safety_of;
use super::upkeep::{HeldCopies, UpkeepStep, next};
use super::*;

const TWO: CopyPolicy = CopyPolicy { count: 2, failure_domain: FailureDomain::Node };

fn copy(backend: u32) -> Location {
    let key = BlobKey {
        generation: 1,
        shard: GroupId(1),
        node: NodeId(1),
        epoch: EpochId(1),
        seq: 1,
        form: BlobForm::Single,
    };
    Location { backend: BackendId(backend), key }
}

/// One disk on each of `nodes` nodes. This is node 1.
fn disks(nodes: u32) -> Vec<Candidate> {
    let disk = |node: u32| Candidate {
        backend: BackendId(node),
        pool: 0,
        home: Some(NodeLocation { node: NodeId(node.into()), zone: node % 2, region: 0 }),
        local: node == 1,
        takes: Accepts::NewObjects,
        disk: Disk::default(),
    };
    (1..=nodes).map(disk).collect()
}

fn ids(backends: &[u32]) -> Vec<BackendId> {
    backends.iter().copied().map(BackendId).collect()
}

fn well_but(bad: &[u32], health: Health) -> impl Fn(BackendId) -> Health {
    move |id| if bad.contains(&id.0) { health } else { Health::Well }
}

#[test]
fn one_node_keeps_one_copy_and_the_first_pool_is_taken() {
    let second = Candidate { backend: BackendId(9), pool: 1, ..disks(1)[0] };
    let candidates = [disks(1), vec![second]].concat();
    let well = well_but(&[], Health::Well);
    assert_eq!(choose(&candidates, TWO, well, 0).unwrap(), ids(&[1]));
    let without = well_but(&[1], Health::Absent);
    assert_eq!(choose(&candidates, TWO, without, 0).unwrap(), ids(&[9]));
}

#[test]
fn a_backend_that_is_the_same_from_everywhere_gets_one_copy() {
    let shared = Candidate { backend: BackendId(5), home: None, local: false, ..disks(1)[0] };
    assert_eq!(
        choose(&[shared], CopyPolicy { count: 3, ..TWO }, |_| Health::Well, 7).unwrap(),
        ids(&[5])
    );
}

#[test]
fn the_own_disk_first_and_those_that_failed_last() {
    let all = disks(3);
    assert_eq!(choose(&all, TWO, |_| Health::Well, 0).unwrap(), ids(&[1, 2]));
    assert_eq!(choose(&all, TWO, |_| Health::Well, 1).unwrap(), ids(&[1, 3]));
    let suspect = well_but(&[2], Health::Suspect);
    assert_eq!(choose(&all, TWO, suspect, 0).unwrap(), ids(&[1, 3]));
    let two = well_but(&[2, 3], Health::Suspect);
    assert_eq!(choose(&all, TWO, two, 1).unwrap(), ids(&[1, 3]), "better than none");
}

#[test]
fn a_node_that_is_gone_does_not_make_objects_less_safe() {
    let alone = well_but(&[2], Health::Absent);
    let short = choose(&disks(2), TWO, alone, 0).unwrap_err();
    assert_eq!(short, NotEnoughBackends { wanted: 2, found: 1, full: 0 });
    assert!(choose(&[], TWO, |_| Health::Well, 0).is_err());
}

#[test]
fn where_nodes_are_away_a_majority_of_the_copies_suffices() {
    let ask = |nodes: u32, count: u32, out: &[u32], health| {
        let copies = CopyPolicy { count, ..TWO };
        choose(&disks(nodes), copies, well_but(out, health), 0).map(|chosen| chosen.len())
    };
    for health in [Health::Away, Health::Unwritable] {
        for (nodes, count, out, chosen) in [
            (3, 3, &[3][..], Some(2)),
            (3, 3, &[2, 3], None),
            (3, 2, &[3], Some(2)),
            (2, 2, &[2], None),
            (2, 3, &[2], None),
            (2, 1, &[1], Some(1)),
            (4, 3, &[4], Some(3)),
            (4, 4, &[4], Some(3)),
            (4, 4, &[3, 4], None),
            (5, 5, &[5], Some(4)),
            (5, 5, &[4, 5], Some(3)),
            (5, 5, &[3, 4, 5], None),
        ] {
            let found = ask(nodes, count, out, health).ok();
            assert_eq!(found, chosen, "{count} copies, {out:?} of {nodes} nodes {health:?}");
        }
    }
    let short = ask(3, 3, &[2, 3], Health::Away).unwrap_err();
    assert_eq!(short, NotEnoughBackends { wanted: 2, found: 1, full: 0 });
    for health in [Health::Absent, Health::Full] {
        assert!(ask(3, 3, &[3], health).is_err(), "{health:?} is no reason for fewer copies");
    }
    assert_eq!(ask(3, 3, &[3], Health::Suspect), Ok(3));
}

#[test]
fn zones_that_are_away_leave_a_majority_of_zones() {
    let all = spread_over(&[1, 2, 3, 3]);
    let three = CopyPolicy { count: 3, ..ZONES };
    let without = |out: &[u32]| choose(&all, three, well_but(out, Health::Away), 0).ok();
    assert_eq!(without(&[4]), Some(ids(&[1, 2, 3])));
    assert_eq!(without(&[3, 4]), Some(ids(&[1, 2])));
    assert_eq!(without(&[1, 2]), None, "one zone is too few");
    let two = spread_over(&[1, 1, 2]);
    let away = well_but(&[3], Health::Away);
    assert!(choose(&two, ZONES, away, 0).is_err(), "two zones stay two");
}

#[test]
fn another_pool_with_all_copies_comes_before_fewer_copies() {
    let second = disks(3).into_iter().map(|disk| Candidate {
        backend: BackendId(disk.backend.0 + 10),
        pool: 1,
        ..disk
    });
    let all: Vec<Candidate> = disks(3).into_iter().chain(second).collect();
    let three = CopyPolicy { count: 3, ..TWO };
    let disk_out = well_but(&[2], Health::Unwritable);
    assert_eq!(choose(&all, three, disk_out, 0).unwrap(), ids(&[11, 12, 13]));
    let node_away = well_but(&[2, 12], Health::Away);
    assert_eq!(choose(&all, three, node_away, 0).unwrap(), ids(&[1, 3]));
}

#[test]
fn copies_at_hand_come_first() {
    let blob = Blob { copies: vec![copy(1), copy(2), copy(3), copy(4)], ..Blob::default() };
    let health = |id: BackendId| match id.0 {
        1 => Health::Absent,
        3 => Health::Suspect,
        _ => Health::Well,
    };
    let order = read_order(&blob, health, |id| usize::from(id.0 < 3));
    assert_eq!(order, vec![copy(4), copy(2), copy(3), copy(1)]);
}

proptest! {
    #[test]
    fn as_many_nodes_as_wanted_and_nobody_who_is_absent(
        nodes in 1_u32..9, copies in 1_usize..5, absent in prop::collection::btree_set(1_u32..9, 0..9), seed: usize,
    ) {
        let health = |id: BackendId| match absent.contains(&id.0) {
            true => Health::Absent,
            false => Health::Well,
        };
        let open = (1..=nodes).filter(|node| !absent.contains(node)).count();
        let wanted = copies.min(nodes as usize);
        match choose(&disks(nodes), CopyPolicy { count: u32::try_from(copies).unwrap(), ..TWO }, health, seed) {
            Ok(chosen) => {
                let distinct: BTreeSet<_> = chosen.iter().collect();
                prop_assert_eq!(distinct.len(), wanted);
                prop_assert!(chosen.iter().all(|id| !absent.contains(&id.0)));
            }
            Err(short) => prop_assert_eq!((short.wanted, short.found), (wanted, open)),
        }
    }

    #[test]
    fn other_nodes_fill_evenly(nodes in 3_u32..9) {
        let mut counts = std::collections::BTreeMap::new();
        let others = nodes as usize - 1;
        for seed in 0..10 * others {
            let chosen = choose(&disks(nodes), TWO, |_| Health::Well, seed).unwrap();
            *counts.entry(chosen[1]).or_insert(0) += 1;
        }
        prop_assert!(counts.values().all(|count| *count == 10) && counts.len() == others);
    }
}

fn spread_over(zones: &[u32]) -> Vec<Candidate> {
    let disk = |(node, zone): (u32, &u32)| Candidate {
        home: Some(NodeLocation { node: NodeId(node.into()), zone: *zone, region: 0 }),
        ..Candidate { backend: BackendId(node), ..disks(1)[0] }
    };
    let all = (1..).zip(zones).map(disk);
    all.map(|disk| Candidate { local: disk.backend.0 == 1, ..disk }).collect()
}

const ZONES: CopyPolicy = CopyPolicy { count: 2, failure_domain: FailureDomain::Zone };

#[test]
fn copies_go_to_different_zones_where_there_are_some() {
    let all = spread_over(&[1, 1, 1, 2]);
    for seed in 0..5 {
        assert_eq!(choose(&all, ZONES, |_| Health::Well, seed).unwrap(), ids(&[1, 4]));
    }
    let one_zone = spread_over(&[1, 1]);
    assert_eq!(choose(&one_zone, ZONES, |_| Health::Well, 0).unwrap(), ids(&[1, 2]));
    let away = well_but(&[4], Health::Absent);
    assert!(choose(&all, ZONES, away, 0).is_err(), "a zone that is away makes nothing less safe");
    let three = CopyPolicy { count: 3, ..ZONES };
    let chosen = choose(&all, three, |_| Health::Well, 0).unwrap();
    assert_eq!(chosen, ids(&[1, 4, 2]), "more copies than zones");
    let regions = CopyPolicy { failure_domain: FailureDomain::Region, ..ZONES };
    assert_eq!(choose(&all, regions, |_| Health::Well, 0).unwrap(), ids(&[1, 2]));
}

/// Copies that may stay where they are.
fn kept(kept: &[BackendId]) -> HeldCopies<'_> {
    HeldCopies { kept, leaving: &[], lost: 0 }
}

#[test]
fn a_blob_gets_what_it_lacks() {
    let all = disks(4);
    let step = |held: &[u32], copies| next(&all, kept(&ids(held)), copies, |_| Health::Well, 0);
    assert_eq!(step(&[1, 2], TWO), UpkeepStep::Keep);
    assert_eq!(step(&[1], TWO), UpkeepStep::Add(BackendId(2)));
    assert_eq!(step(&[1, 2], CopyPolicy { count: 3, ..TWO }), UpkeepStep::Add(BackendId(3)));
    assert_eq!(step(&[1, 2, 3], TWO), UpkeepStep::Drop(BackendId(3)));
    assert_eq!(step(&[1, 1], TWO), UpkeepStep::Drop(BackendId(1)), "they would be lost together");
    assert_eq!(step(&[99], TWO), UpkeepStep::Keep, "nothing is known of it");
    let two = disks(2);
    let away = well_but(&[2], Health::Absent);
    assert_eq!(next(&two, kept(&ids(&[1])), TWO, away, 0), UpkeepStep::Wait);
    let three = CopyPolicy { count: 3, ..TWO };
    for out in [Health::Away, Health::Unwritable] {
        let step = |bad: &[u32]| next(&disks(3), kept(&ids(&[1, 2])), three, well_but(bad, out), 0);
        assert_eq!(step(&[3]), UpkeepStep::Wait, "{out:?}");
        assert_eq!(step(&[]), UpkeepStep::Add(BackendId(3)), "made once its node is back");
    }
    assert_eq!(next(&two[..1], kept(&ids(&[1])), TWO, |_| Health::Well, 0), UpkeepStep::Keep);
}

#[test]
fn copies_that_crowd_one_zone_are_spread() {
    let all = spread_over(&[1, 1, 2]);
    let step = |held: &[u32]| next(&all, kept(&ids(held)), ZONES, |_| Health::Well, 0);
    assert_eq!(step(&[1, 2]), UpkeepStep::Move(BackendId(2), BackendId(3)));
    assert_eq!(step(&[1, 3]), UpkeepStep::Keep);
    assert_eq!(step(&[1]), UpkeepStep::Add(BackendId(3)), "the zone that has none first");
    assert_eq!(step(&[1, 3, 2]), UpkeepStep::Drop(BackendId(2)));
    assert_eq!(step(&[3, 1, 2]), UpkeepStep::Drop(BackendId(2)));
    let suspect = well_but(&[3], Health::Suspect);
    assert_eq!(next(&all, kept(&ids(&[1, 2])), ZONES, suspect, 0), UpkeepStep::Wait);
}

/// Two pools on nodes 1 to 3. Backends 1 to 3 take no new objects; backends 11 to 13 do.
fn old_and_new() -> Vec<Candidate> {
    let old =
        disks(3).into_iter().map(|disk| Candidate { pool: 1, takes: Accepts::Copies, ..disk });
    let new = disks(3).into_iter().map(|disk| {
        let backend = BackendId(disk.backend.0 + 10);
        Candidate { backend, ..disk }
    });
    new.chain(old).collect()
}

/// Marks some backends as drained.
fn drained(all: &[Candidate], leaving: &[u32]) -> Vec<Candidate> {
    let leaves = |one: &Candidate| leaving.contains(&one.backend.0);
    let drained = |one: &Candidate| match leaves(one) {
        true => Candidate { takes: Accepts::Nothing, ..*one },
        false => *one,
    };
    all.iter().map(drained).collect()
}

/// Follows the planned steps until nothing is left to do. Returns the backends that hold a copy
/// then, and the last step.
fn settled(
    all: &[Candidate],
    (mut held, leaving, mut lost): (Vec<u32>, &[u32], usize),
    copies: CopyPolicy,
) -> (Vec<u32>, UpkeepStep) {
    const STEPS_MAX: usize = 40;
    for seed in 0..STEPS_MAX {
        let (gone, stay): (Vec<u32>, Vec<u32>) = held.iter().partition(|id| leaving.contains(*id));
        let (gone, stay) = (ids(&gone), ids(&stay));
        let blob = HeldCopies { kept: &stay, leaving: &gone, lost };
        match next(all, blob, copies, |_| Health::Well, seed) {
            UpkeepStep::Keep if lost > 0 => lost = 0,
            end @ (UpkeepStep::Keep | UpkeepStep::Wait) => {
                held.sort_unstable();
                return (held, end);
            }
            UpkeepStep::Add(new) => {
                held.push(new.0);
                lost = lost.saturating_sub(1);
            }
            UpkeepStep::Drop(old) => held.retain(|id| *id != old.0),
            UpkeepStep::Move(old, new) => {
                held.retain(|id| *id != old.0);
                held.push(new.0);
            }
        }
    }
    panic!("no end after {STEPS_MAX} steps: {held:?}");
}

#[test]
fn what_lies_in_a_pool_that_is_not_written_stays_there() {
    let all = old_and_new();
    let chosen = choose(&all, TWO, |_| Health::Well, 0).unwrap();
    assert_eq!(chosen, ids(&[11, 12]), "new objects go elsewhere");
    assert_eq!(settled(&all, (vec![1, 2], &[], 0), TWO), (vec![1, 2], UpkeepStep::Keep));
    let (held, _) = settled(&all, (vec![1], &[], 1), TWO);
    assert!(held.len() == 2 && held.iter().all(|id| *id < 10), "{held:?}");
    let (held, _) = settled(&drained(&all, &[2]), (vec![1, 2], &[2], 0), TWO);
    assert_eq!(held, [1, 3]);
    let (held, _) = settled(&drained(&all, &[1, 2]), (vec![1, 2], &[1, 2], 0), TWO);
    assert!(matches!(held[..], [3, 11..=12]), "one node is too few for two copies: {held:?}");
}

#[test]
fn what_a_pool_has_no_node_for_goes_where_new_objects_go() {
    let all = old_and_new();
    let gone = drained(&all, &[1, 2, 3]);
    let (held, _) = settled(&gone, (vec![1, 3], &[1, 2, 3], 0), TWO);
    assert!(held.len() == 2 && held.iter().all(|id| *id > 10), "{held:?}");
    // The two others of the pool were lost.
    let one: Vec<Candidate> =
        all.iter().copied().filter(|one| one.backend.0 != 2 && one.backend.0 != 3).collect();
    let (held, _) = settled(&one, (vec![1], &[], 1), TWO);
    assert!(matches!(held[..], [1, 12..=13]), "{held:?}");
    let (back, _) = settled(&all, (held, &[], 0), TWO);
    assert!(back.iter().all(|id| *id < 10), "they come back when the pool has nodes: {back:?}");
    // There can be no more copies than nodes.
    let alone: Vec<Candidate> = one.into_iter().filter(|one| one.backend.0 % 10 == 1).collect();
    assert_eq!(settled(&alone, (vec![1], &[], 0), TWO), (vec![1], UpkeepStep::Keep));
    assert_eq!(settled(&alone, (vec![1], &[], 1), TWO), (vec![1], UpkeepStep::Keep));
}

#[test]
fn a_cloud_holds_what_a_pool_of_disks_has_no_node_for() {
    let cloud =
        Candidate { backend: BackendId(7), pool: 1, home: None, local: false, ..disks(1)[0] };
    let all = [disks(2), vec![cloud]].concat();
    let alone = [&all[..1], &[cloud]].concat();
    assert_eq!(
        settled(&alone, (vec![1], &[], 0), TWO),
        (vec![1], UpkeepStep::Keep),
        "as it was written"
    );
    let one_left = drained(&all, &[2]);
    assert_eq!(settled(&one_left, (vec![1, 2], &[2], 0), TWO), (vec![1, 7], UpkeepStep::Keep));
    assert_eq!(
        settled(&all, (vec![1, 7], &[], 0), TWO),
        (vec![1, 2], UpkeepStep::Keep),
        "a new disk"
    );
    let none_left = drained(&all, &[1, 2]);
    assert_eq!(settled(&none_left, (vec![1, 2], &[1, 2], 0), TWO), (vec![7], UpkeepStep::Keep));
    assert_eq!(choose(&none_left, TWO, |_| Health::Well, 0).unwrap(), ids(&[7]));
    let nowhere = drained(&disks(2), &[2]);
    assert_eq!(settled(&nowhere, (vec![1, 2], &[2], 0), TWO).0, [1, 2], "two copies stay two");
}

proptest! {
    /// From any set of copies, a bounded number of steps leads to what the bucket wants.
    #[test]
    fn upkeep_comes_to_an_end(
        zones in prop::collection::vec(0_u32..3, 1..7),
        kept in prop::collection::btree_set(1_u32..7, 1..6),
        count in 1_u32..5, failure_domain in 0..2, seed: usize,
    ) {
        let all = spread_over(&zones);
        let failure_domain = [FailureDomain::Node, FailureDomain::Zone][usize::try_from(failure_domain).unwrap()];
        let copies = CopyPolicy { count, failure_domain };
        let mut kept: Vec<BackendId> =
            kept.into_iter().map(BackendId).filter(|id| id.0 as usize <= zones.len()).collect();
        prop_assume!(!kept.is_empty());
        for _ in 0..20 {
            match next(&all, HeldCopies { kept: &kept, leaving: &[], lost: 0 }, copies, |_| Health::Well, seed) {
                UpkeepStep::Keep => break,
                UpkeepStep::Wait => prop_assert!(false, "everything is well"),
                UpkeepStep::Add(new) => kept.push(new),
                UpkeepStep::Drop(old) => kept.retain(|id| *id != old),
                UpkeepStep::Move(old, new) => {
                    kept.retain(|id| *id != old);
                    kept.push(new);
                }
            }
            prop_assert!(!kept.is_empty());
        }
        let held: Vec<Candidate> =
            kept.iter().map(|id| all[id.0 as usize - 1]).collect();
        prop_assert_eq!(kept.len(), offered(&all, copies).copies);
        prop_assert_eq!(offered(&held, copies).domains, offered(&all, copies).domains);
    }
}

/// Pools on up to six nodes in three zones, with random choices of which pools take new objects,
/// which are stores that every node can reach, and which backends are drained.
fn pools() -> impl Strategy<Value = Vec<Candidate>> {
    let members =
        prop::collection::btree_map((0_usize..3, 1_u32..7), prop::bool::weighted(0.3), 1..12);
    (members, 0_usize..4, 0_usize..6).prop_map(|(members, written, shared)| {
        let candidate = |((pool, node), drained): ((usize, u32), bool)| Candidate {
            backend: BackendId(u32::try_from(pool).unwrap() * 10 + node),
            pool,
            home: (pool != shared).then_some(NodeLocation {
                node: NodeId(node.into()),
                zone: node % 3,
                region: 0,
            }),
            local: node == 1,
            disk: Disk::default(),
            takes: match (drained, pool < written) {
                (true, _) => Accepts::Nothing,
                (false, true) => Accepts::NewObjects,
                (false, false) => Accepts::Copies,
            },
        };
        let mut all: Vec<Candidate> = members.into_iter().map(candidate).collect();
        all.dedup_by_key(|one| {
            (one.home.is_none(), if one.home.is_none() { 0 } else { one.backend.0 })
        });
        all
    })
}

proptest! {
    /// From any set of copies, the steps end, and none of them makes the object less safe. At the
    /// end no copy is on a drained backend if there is another place for it.
    #[test]
    fn whatever_pools_there_are_copies_never_fall(
        all in pools(),
        held in prop::collection::vec(any::<prop::sample::Index>(), 1..5),
        unwell in prop::collection::vec(0_u32..30, 0..3),
        (count, zones, mut lost) in (1_u32..5, any::<bool>(), 0_usize..2), seed: usize,
    ) {
        let copies = CopyPolicy { count, failure_domain: if zones { FailureDomain::Zone } else { FailureDomain::Node } };
        let mut held: Vec<Candidate> = held.iter().map(|index| *index.get(&all)).collect();
        held.sort_by_key(|one| one.backend);
        held.dedup();
        let health = well_but(&unwell, Health::Suspect);
        let mut end = None;
        for step in 0..60 {
            let (gone, stay): (Vec<Candidate>, Vec<Candidate>) =
                held.iter().copied().partition(|one| one.takes == Accepts::Nothing);
            let of = |some: &[Candidate]| some.iter().map(|one| one.backend).collect::<Vec<_>>();
            let (leaving, kept) = (of(&gone), of(&stay));
            let blob = HeldCopies { kept: &kept, leaving: &leaving, lost };
            let step = next(&all, blob, copies, &health, seed.wrapping_add(step));
            let before = safety_of(&held, copies).nodes;
            let find = |id: BackendId| all.iter().copied().find(|one| one.backend == id).unwrap();
            match step {
                UpkeepStep::Keep if lost > 0 => lost = 0,
                UpkeepStep::Keep | UpkeepStep::Wait => {
                    end = Some((stay, gone));
                    break;
                }
                UpkeepStep::Add(new) => {
                    held.push(find(new));
                    lost = lost.saturating_sub(1);
                }
                UpkeepStep::Drop(old) => held.retain(|one| one.backend != old),
                UpkeepStep::Move(old, new) => {
                    held.retain(|one| one.backend != old);
                    held.push(find(new));
                }
            }
            prop_assert!(safety_of(&held, copies).nodes >= before, "{:?} by {:?}", held, step);
        }
        let Some((stay, gone)) = end else {
            return Err(TestCaseError::fail(format!("no end: {held:?}")));
        };
        if unwell.is_empty() && !gone.is_empty() {
            let written = all.iter().copied().filter(|one| one.takes == Accepts::NewObjects);
            let room: Vec<Candidate> = stay.iter().copied().chain(written).collect();
            let (possible, now) = (safety_of(&room, copies), safety_of(&held, copies));
            prop_assert!(possible.nodes < now.nodes, "{:?} hangs", held);
        }
    }
}
