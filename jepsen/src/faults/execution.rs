//! Carries out a plan, one fault after the other, and records the begin and end of each.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::blobs::DamagedBlobs;
use super::injector::{FaultInjector, RunContext};
use super::links::LinkFaults;
use super::members::MembershipFaults;
use super::migration::SourceBucket;
use super::objects::ObjectFaults;
use super::processes::ProcessFaults;
use super::{FaultGroup, Nemesis, Plan};
use crate::checker::{Violation, ViolationKind};
use crate::cluster::Cluster;
use crate::error::Error;

/// How much longer than planned a fault lasts while no client gets an answer.
const UNSERVED_MAX: Duration = Duration::from_secs(4);

/// How long to wait for the first answer after a fault was healed.
const HEALED_MAX: Duration = Duration::from_secs(20);

/// How long a run continues past its time until every kind of fault has come, and nodes were started
/// again often enough. On a busy machine, one round of the process faults takes four minutes.
const OVERTIME_MAX: Duration = Duration::from_secs(240);

const POLL: Duration = Duration::from_millis(50);

/// What faults leave behind.
#[derive(Debug, Default)]
pub struct Aftermath {
    pub violations: Vec<Violation>,
    pub damaged: DamagedBlobs,
}

/// Injects faults until the time is over. Afterwards every node runs and reaches every other, or a
/// violation says why not.
pub async fn run(
    cluster: &mut Cluster,
    source_bucket: Option<&SourceBucket>,
    seed: u64,
    nemeses: &[Nemesis],
    ctx: RunContext<'_>,
) -> Aftermath {
    let site = cluster.site.clone();
    let plan = |group| Plan::new(seed, site.storage_nodes, group, nemeses, ctx.time);
    let mut processes = ProcessFaults::new(cluster, ctx.recorder);
    let mut links = LinkFaults::new(site.clone());
    let mut members = MembershipFaults::new(site.clone());
    let mut objects = ObjectFaults::new(site.clone(), source_bucket);
    let done = tokio::join!(
        carry_out(&mut processes, plan(FaultGroup::Process), ctx),
        carry_out(&mut links, plan(FaultGroup::Link), ctx),
        carry_out(&mut members, plan(FaultGroup::Member), ctx),
        carry_out(&mut objects, plan(FaultGroup::Object), ctx),
    );
    let mut violations = processes.violations;
    violations.extend(objects.violations);
    let mut healed = vec![done.0, done.1, done.2, done.3, links.restore().await];

    // A node that ended by itself must not pass for one that a fault has stopped.
    for node in (0..site.storage_nodes).chain(site.gateways()) {
        if cluster.server(node).is_some_and(|server| !server.is_running()) {
            let ended = cluster.kill(node).await;
            healed.push(ended.map_err(|why| Error::command(format!("node {node}"), why)));
        }
    }

    for node in 0..site.storage_nodes {
        if !cluster.is_running(node) {
            healed.push(cluster.start_node(node, None).await);
        }
    }
    for gateway in site.gateways() {
        if !cluster.is_running(gateway) {
            healed.push(cluster.start_gateway(gateway).await);
        }
    }
    healed.push(site.wait_until_settled().await);
    let failed = healed.into_iter().filter_map(Result::err);
    violations
        .extend(failed.map(|error| Violation::new(ViolationKind::Server, "", error.to_string())));
    Aftermath { violations, damaged: objects.damaged }
}

async fn carry_out(
    injector: &mut impl FaultInjector,
    mut plan: Plan,
    ctx: RunContext<'_>,
) -> Result<(), Error> {
    let done = inject_and_heal(injector, &mut plan, ctx).await;
    if done.is_err() {
        ctx.stop.store(true, Ordering::Relaxed);
    }
    done
}

async fn inject_and_heal(
    injector: &mut impl FaultInjector,
    plan: &mut Plan,
    ctx: RunContext<'_>,
) -> Result<(), Error> {
    let began = Instant::now();
    loop {
        let is_first_round = plan.is_first_round();
        let Some(fault) = plan.next() else { return Ok(()) };
        let has_few_restarts = ctx.recorder.restarts() < ctx.restarts_min;
        let left = ctx.time.saturating_sub(began.elapsed());
        // Without load before it, another restart would prove nothing.
        let after = if has_few_restarts { fault.after } else { fault.after.min(left) };
        tokio::time::sleep(after).await;
        let is_over = match is_first_round || has_few_restarts {
            true => began.elapsed() >= ctx.time + OVERTIME_MAX,
            false => began.elapsed() >= ctx.time,
        };
        if is_over || ctx.stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        if !injector.inject(&fault, &ctx).await? {
            if is_first_round {
                plan.postpone(fault.nemesis);
            }
            continue;
        }
        // Answers to requests from before the fault took hold do not count.
        let served = ctx.recorder.acknowledged();
        tokio::time::sleep(fault.duration).await;
        if plan.has_others() {
            wait_until_served(served, UNSERVED_MAX, ctx).await;
        }
        injector.heal(&fault).await?;
        wait_until_served(served, HEALED_MAX, ctx).await;
        ctx.end(&fault)?;
    }
}

/// Waits until another operation is acknowledged, at most for `timeout`.
async fn wait_until_served(served: u64, timeout: Duration, ctx: RunContext<'_>) {
    let began = Instant::now();
    while ctx.recorder.acknowledged() == served
        && began.elapsed() < timeout
        && !ctx.stop.load(Ordering::Relaxed)
    {
        tokio::time::sleep(POLL).await;
    }
}
