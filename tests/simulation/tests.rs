//! Simulated clusters: runs repeat bit by bit, find no violations, and find planted mistakes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "tests/far.rs"]
mod far;
#[path = "tests/linear.rs"]
mod linear;
#[path = "tests/many_nodes.rs"]
mod many_nodes;
#[path = "tests/successions.rs"]
mod successions;
#[path = "tests/backup_chains.rs"]
mod backup_chains;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cases::count;
use vaultaire_proto::planted::PlantedFault;
use vaultaire_proto::state::clock;
use vaultaire_proto::{
    Catalog, Clock, Command, Consistency, GroupId, NodeId, Operation, Query, Response, steps,
};
use vaultaire_simulation as simulation;
use vaultaire_simulation::disaster::Disaster;
use vaultaire_simulation::node::{Node, NodeData, Nodes, ProcessEnd};
use vaultaire_simulation::run::{Crash, Outcome, Plan, run};
use vaultaire_simulation::trace::TraceMode;
use vaultaire_simulation::world::{Backends, World};
use vaultaire_simulation::{audit, bootstrap};

#[test]
fn a_founding_repeats_bit_by_bit() {
    let (first, second) =
        (bootstrap::bootstrap(None).unwrap(), bootstrap::bootstrap(None).unwrap());
    for (id, node) in &first {
        assert_eq!(node.files, second[id].files, "files of node {id}");
        assert_eq!(node.rows, second[id].rows, "rows of node {id}");
    }
}

#[test]
fn a_seed_repeats_bit_by_bit() {
    let plan = Plan { keep: TraceMode::Lines, chaos: Duration::from_secs(10), ..Plan::default() };
    // In the second run, the cluster has no quorum most of the time.
    for seed in [1, 3, 4] {
        let (first, second) = (run(seed, plan), run(seed, plan));
        let pairs = first.trace.lines().zip(second.trace.lines()).enumerate();
        for (at, (first, second)) in pairs {
            assert_eq!(first, second, "seed {seed}, line {at}");
        }
        assert_eq!(first.trace, second.trace, "seed {seed}");
        assert!(first.lines > 1000, "seed {seed} did next to nothing: {} lines", first.lines);
    }
}

/// Long enough for several faults, short enough for many seeds.
const CHAOS: Duration = Duration::from_secs(6);

/// The number of seeds in the test suite. `vaultaire-simulate` can run more.
const SEEDS: u64 = 200;

fn on_all_cores(work: impl Fn() + Sync) {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(&work);
        }
    });
}

/// Runs seeds on all cores until one fails, and returns its outcome.
fn first_failure(seeds: std::ops::Range<u64>, plan: Plan) -> Option<Outcome> {
    let next = AtomicU64::new(seeds.start);
    let failed = Mutex::new(None);
    on_all_cores(|| {
        while failed.lock().unwrap().is_none() {
            let seed = next.fetch_add(1, Ordering::SeqCst);
            if !seeds.contains(&seed) {
                return;
            }
            let outcome = run(seed, plan);
            if !outcome.failures.is_empty() {
                failed.lock().unwrap().get_or_insert(outcome);
            }
        }
    });
    failed.into_inner().unwrap()
}

#[test]
fn clusters_survive_chaos() {
    let plan = Plan { chaos: CHAOS, ..Plan::default() };
    let failed = first_failure(1..1 + count(SEEDS), plan);
    let again = "tests/run --exec vaultaire-simulate --seconds 6 --seed";
    if let Some(Outcome { seed, failures, .. }) = failed {
        panic!("{}\nagain with: {again} {seed} --trace FILE", failures.join("\n"));
    }
}

/// A follower writes blobs after commits that its log lacks, and then loses its power.
#[test]
fn a_node_that_lagged_is_not_taken_for_one_that_was_rollback() {
    let failures = run(413, Plan { forking_parents: 0, ..Plan::default() }).failures;
    assert!(failures.is_empty(), "{failures:?}");
}

/// A step that none of these seeds reaches shows that the simulation lacks something.
const SEEDS_PER_STEP: u64 = 60;

#[test]
fn a_crash_at_any_step_costs_nothing() {
    let crashing = Plan { chaos: CRASHING, in_parts_permille: 500, ..Plan::default() };
    let ends = &[ProcessEnd::PowerFailure, ProcessEnd::Kill][..count(2).min(2) as usize];
    let next = AtomicU64::new(0);
    on_all_cores(|| {
        loop {
            let at = next.fetch_add(1, Ordering::SeqCst) as usize;
            let Some(step) = steps::ALL.get(at / ends.len()).copied() else { return };
            let how = ends[at % ends.len()];
            let came = (1..=SEEDS_PER_STEP).any(|seed| {
                let crash = Some(Crash { step, times: 1 + seed % 3, how });
                let outcome = run(seed, Plan { crash, ..crashing });
                let failures = &outcome.failures;
                assert!(failures.is_empty(), "{how:?} at {step:?}, seed {seed}: {failures:?}");
                outcome.crashed
            });
            assert!(came, "no run comes to {step:?}");
        }
    });
}

/// Long enough for a complete sweep, although moves and packs leave garbage in old epochs for a while.
const CRASHING: Duration = Duration::from_secs(45);

/// How soon a group must accept writes after its leader's disk began to hang.
const RESUMES_WITHIN: Duration = Duration::from_secs(15);

/// A converged cluster without faults.
async fn calm(seed: u64) -> (Arc<World>, Nodes) {
    let world = World::new(seed, TraceMode::Sum, Backends::Work);
    let initial_cluster = bootstrap::initial_cluster(None).unwrap();
    let node =
        |(id, has): (&NodeId, &NodeData)| (*id, Node::new(Arc::clone(&world), *id, has.clone()));
    let nodes: Nodes = initial_cluster.iter().map(node).collect();
    nodes.values().for_each(|node| node.start(bootstrap::origin(node.id)));
    audit::converge(&world, &nodes).await.unwrap();
    (world, nodes)
}

fn leads(node: &Node, group: GroupId) -> bool {
    node.ready().unwrap().groups.replicas()[usize::from(group.0)].leads()
}

fn open_epoch(group: GroupId, node: NodeId, request: u128) -> Command {
    let open = Operation::OpenEpoch { node, incarnation: 1 };
    bootstrap::command(group, request.to_be_bytes(), open)
}

#[test]
fn a_leader_whose_disk_hangs_lets_others_lead() {
    simulation::runtime().block_on(async {
        let (world, nodes) = calm(5).await;
        let shard = GroupId(1);
        let leader = nodes.values().find(|node| leads(node, shard)).unwrap();
        let other = nodes.values().find(|node| node.id != leader.id).unwrap();
        leader.hang(Duration::from_secs(60));
        let hung = Instant::now();
        for request in 0_u128.. {
            let command = open_epoch(shard, other.id, request);
            let ready = other.ready().unwrap();
            let committed = ready.catalog.commit(command);
            match tokio::time::timeout(Duration::from_secs(1), committed).await {
                Ok(Ok(Response::EpochOpened { .. })) => break,
                Ok(_) | Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
        let resumed = hung.elapsed();
        assert!(resumed < RESUMES_WITHIN, "writes waited for {resumed:?}");
        assert!(leader.ready().unwrap().groups.stall().is_stalled());
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!leader.ready().unwrap().groups.stall().is_stalled());
        audit::converge(&world, &nodes).await.unwrap();
        assert!(world.failures().is_empty(), "{:?}", world.failures());
    });
}

/// How long a request waits for a leader, as the manual says.
const ANSWERED_WITHIN: Duration = Duration::from_secs(8);

#[test]
fn who_is_cut_off_from_the_majority_answers_in_time() {
    for has_led in [true, false] {
        simulation::runtime().block_on(async {
            let (world, nodes) = calm(6).await;
            let shard = GroupId(1);
            let alone = nodes.values().find(|node| leads(node, shard) == has_led).unwrap();
            let others = nodes.keys().copied().filter(|id| *id != alone.id);
            let cut = others.flat_map(|other| [(alone.id, other), (other, alone.id)]).collect();
            world.network.change(|conditions| conditions.cut = cut);
            let ready = alone.ready().unwrap();
            let command = open_epoch(shard, alone.id, 1);
            let began = Instant::now();
            let write = async {
                let outcome = ready.catalog.commit(command.clone()).await;
                (outcome.is_ok(), began.elapsed())
            };
            let read = async {
                let query = Query::Epochs { shard };
                let answer = ready.catalog.query(query, Consistency::Linearizable).await;
                (answer.is_ok(), began.elapsed())
            };
            let (written, read) = tokio::join!(write, read);
            for (what, (answered, took)) in [("write", written), ("read", read)] {
                assert!(!answered, "a {what} without a majority");
                assert!(took <= ANSWERED_WITHIN, "a {what} took {took:?}");
            }
            world.network.change(|conditions| conditions.cut.clear());
            audit::converge(&world, &nodes).await.unwrap();
            // Whatever became of the command, every repetition has the same outcome.
            let again = ready.catalog.commit(command.clone()).await.unwrap();
            assert!(matches!(again, Response::EpochOpened { .. }), "{again:?}");
            assert_eq!(ready.catalog.commit(command).await.unwrap(), again);
            assert!(world.failures().is_empty(), "{:?}", world.failures());
        });
    }
}

/// How far stamped times may differ from the correct clocks.
const OFF_MAX_MS: u64 = 60_000;

/// How often to hand the leadership to a node, and to try a command.
const ATTEMPTS_MAX: u32 = 100;

/// Fifty years: longer than most objects are retained.
const FAR_AHEAD_MS: i64 = 50 * 365 * 86_400_000;

/// Retention ends by the time of the stamps, so that such a leader cannot end it.
#[test]
fn a_leader_whose_clock_is_far_ahead_stamps_what_the_others_clocks_say() {
    simulation::runtime().block_on(async {
        let (world, nodes) = calm(7).await;
        let shard = GroupId(1);
        let (wrong, right) = (&nodes[&NodeId(2)], &nodes[&NodeId(1)]);
        wrong.end(ProcessEnd::Kill);
        wrong.wall.set_skew(FAR_AHEAD_MS);
        wrong.start(bootstrap::origin(wrong.id));
        audit::converge(&world, &nodes).await.unwrap();
        for _ in 0..ATTEMPTS_MAX {
            if leads(wrong, shard) {
                break;
            }
            if let Some(leader) = nodes.values().find(|node| leads(node, shard)) {
                let ready = leader.ready().unwrap();
                let replica = &ready.groups.replicas()[usize::from(shard.0)];
                replica.transfer_leadership(&[wrong.id.0].into()).await.unwrap();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let ready = right.ready().unwrap();
        let mut written = false;
        for _ in 0..ATTEMPTS_MAX {
            let answer = ready.catalog.commit(open_epoch(shard, right.id, 1)).await;
            written = matches!(answer, Ok(Response::EpochOpened { .. }));
            if written {
                break;
            }
        }
        assert!(written && leads(wrong, shard));
        let replica = &ready.groups.replicas()[usize::from(shard.0)];
        let (stamped, _) = clock::get(&replica.table.view());
        let now = right.wall.now();
        assert!(stamped.0.abs_diff(now.0) <= OFF_MAX_MS, "{stamped} at {now}");
    });
}

/// Mistakes that are found within a few seeds. The others need more, and `vaultaire-simulate`.
const PLANTED: [PlantedFault; 8] = [
    PlantedFault::AckBeforeSync,
    PlantedFault::ReadWithoutBarrier,
    PlantedFault::DedupeOff,
    PlantedFault::TrustsInvocationId,
    PlantedFault::LocalClock,
    PlantedFault::MovedKept,
    PlantedFault::PackCollectedEarly,
    PlantedFault::MemberOffByOne,
];

#[test]
fn what_is_planted_is_found() {
    let plan = Plan { chaos: Duration::from_secs(10), ..Plan::default() };
    for planted in PLANTED {
        let found = first_failure(1..100, Plan { planted: Some(planted), ..plan });
        assert!(found.is_some(), "100 seeds do not find {planted}");
    }
}

/// What each disaster finds, if the server makes this mistake.
const DISASTERS: [(Disaster, Option<PlantedFault>); 6] = [
    // Its mistake takes many seeds, and one run of `vaultaire-jepsen`.
    (Disaster::Snapshots, None),
    (Disaster::Rewind, Some(PlantedFault::OldRowsTrusted)),
    (Disaster::Damage, Some(PlantedFault::DamageKept)),
    (Disaster::Clocks, Some(PlantedFault::BootClockTrusted)),
    (Disaster::Survivors, None),
    (Disaster::Restore, Some(PlantedFault::MovedNotFound)),
];

#[test]
fn disasters_cost_nothing_unless_a_mistake_is_planted() {
    for (disaster, planted) in DISASTERS {
        let plan = Plan { chaos: CHAOS, disaster: Some(disaster), ..Plan::default() };
        if let Some(Outcome { seed, failures, .. }) = first_failure(1..2, plan) {
            panic!("{disaster:?}, seed {seed}: {}", failures.join("\n"));
        }
        let found = planted.map(|_| first_failure(1..20, Plan { planted, ..plan }).is_some());
        assert_ne!(found, Some(false), "{disaster:?} does not find {planted:?}");
    }
}

const UNATTENDED_SEEDS: u64 = 4;

#[test]
fn an_unattended_cluster_regains_its_redundancy_and_reports_its_health() {
    let plan = Plan { unattended: true, ..Plan::default() };
    let again = "tests/run --exec vaultaire-simulate --unattended --seed";
    if let Some(Outcome { seed, failures, .. }) =
        first_failure(1..1 + count(UNATTENDED_SEEDS), plan)
    {
        panic!("{}\nagain with: {again} {seed} --trace FILE", failures.join("\n"));
    }
}

#[test]
fn an_unattended_cluster_repeats_bit_by_bit() {
    let plan = Plan { unattended: true, ..Plan::default() };
    assert_eq!(run(1, plan).sum, run(1, plan).sum, "a second run took another course");
}

#[test]
fn what_is_planted_in_an_unattended_cluster_is_found() {
    let plan =
        Plan { unattended: true, planted: Some(PlantedFault::DamageKept), ..Plan::default() };
    assert!(!run(1, plan).failures.is_empty());
}

const REGION_SEEDS: u64 = 12;

#[test]
fn two_regions_agree_and_their_marks_are_true() {
    let plan = Plan { regions: true, ..Plan::default() };
    let again = "tests/run --exec vaultaire-simulate --regions --seed";
    if let Some(Outcome { seed, failures, .. }) = first_failure(1..1 + count(REGION_SEEDS), plan) {
        panic!("{}\nagain with: {again} {seed} --trace FILE", failures.join("\n"));
    }
    assert_eq!(run(1, plan).sum, run(1, plan).sum, "a second run took another course");
}

#[test]
fn undeletes_and_locks_converge_despite_lifecycle_rules_and_lost_regions() {
    let plan = Plan { regions: true, changes: true, ..Plan::default() };
    let again = "tests/run --exec vaultaire-simulate --regions --changes --seed";
    if let Some(Outcome { seed, failures, .. }) = first_failure(1..1 + count(REGION_SEEDS), plan) {
        panic!("{}\nagain with: {again} {seed} --trace FILE", failures.join("\n"));
    }
    assert_eq!(run(1, plan).sum, run(1, plan).sum, "a second run took another course");
}

#[test]
fn what_is_planted_between_regions_is_found() {
    for planted in [
        PlantedFault::SentBeforeTaken,
        PlantedFault::LastArrivalWins,
        PlantedFault::MarkerRemovesVersion,
    ] {
        let plan = Plan { regions: true, planted: Some(planted), ..Plan::default() };
        assert!(first_failure(1..1 + REGION_SEEDS, plan).is_some(), "no seed finds {planted}");
    }
}

const SITE_SEEDS: u64 = 12;

#[test]
fn clients_cannot_tell_three_sites_apart() {
    let plan = Plan { sites: true, ..Plan::default() };
    let again = "tests/run --exec vaultaire-simulate --sites --seed";
    if let Some(Outcome { seed, failures, .. }) = first_failure(1..1 + count(SITE_SEEDS), plan) {
        panic!("{}\nagain with: {again} {seed} --trace FILE", failures.join("\n"));
    }
}

#[test]
fn what_is_planted_between_sites_is_found() {
    for planted in [PlantedFault::MarkerRemovesVersion, PlantedFault::LastArrivalWins] {
        let plan = Plan { sites: true, planted: Some(planted), ..Plan::default() };
        assert!(first_failure(1..1 + SITE_SEEDS, plan).is_some(), "no seed finds {planted}");
    }
}

#[test]
fn a_run_of_sites_repeats_bit_by_bit() {
    let plan = Plan { sites: true, chaos: CHAOS, ..Plan::default() };
    assert_eq!(run(1, plan).sum, run(1, plan).sum, "a second run took another course");
}

const MIGRATION_SEEDS: u64 = 8;

fn migration_plan() -> Plan {
    Plan { migration: true, chaos: Duration::from_secs(10), ..Plan::default() }
}

#[test]
fn an_owned_bucket_loses_no_write_of_either_side() {
    let plan = migration_plan();
    let again = "tests/run --exec vaultaire-simulate --migration --seconds 10 --seed";
    if let Some(Outcome { seed, failures, .. }) = first_failure(1..1 + count(MIGRATION_SEEDS), plan)
    {
        panic!("{}\nagain with: {again} {seed} --trace FILE", failures.join("\n"));
    }
    assert_eq!(run(1, plan).sum, run(1, plan).sum, "a second run took another course");
}

#[test]
fn what_is_planted_in_the_migration_of_a_bucket_is_found() {
    for planted in [
        PlantedFault::SourceDeletedBlindly,
        PlantedFault::ClaimIgnored,
        PlantedFault::ForwardedUnnoted,
    ] {
        let plan = Plan { planted: Some(planted), ..migration_plan() };
        assert!(first_failure(1..100, plan).is_some(), "no seed finds {planted}");
    }
}
