//! The worker of site replication, on the control group's leader. It keeps a puller and a remote for
//! each other site, completes a join, and retries the entries that are not in effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::GroupId;
use vaultaire_proto::row::replication::Remote;
use vaultaire_proto::site::change::{SiteChange, SiteQuery};
use vaultaire_proto::site::entry::Subject;
use vaultaire_proto::site::membership::JoinPhase;
use vaultaire_runtime::workers::WorkerContext;

use crate::regions::ReplicationContext;
use crate::sites::client::{self, SiteClient};
use crate::sites::entries::{self, FRESH, Roster, STALE};
use crate::sites::puller::Puller;
use crate::sites::status;

pub const PAUSE: Duration = Duration::from_millis(250);

/// Entries are retried after every change, and this often for causes such as a missing named key.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const RETRIED_MAX: usize = 10_000;

#[derive(Debug)]
pub struct SiteWorker {
    ctx: Arc<ReplicationContext>,
    /// By this site's key and that of the other site.
    pullers: BTreeMap<(String, String), RunningPuller>,
    /// When entries were last retried without progress, and the site's sequence number then.
    retried: Option<(Instant, u64)>,
}

/// It ends when this is dropped.
#[derive(Debug)]
struct RunningPuller {
    route: Remote,
    is_pending: bool,
    task: AbortOnDropHandle<()>,
}

impl SiteWorker {
    pub fn new(ctx: Arc<ReplicationContext>) -> Self {
        Self { ctx, pullers: BTreeMap::new(), retried: None }
    }

    pub async fn step(&mut self, context: &WorkerContext) {
        if let Err(error) = self.try_step(context).await {
            tracing::warn!(%error, "site replication could not be processed; will retry");
        }
    }

    async fn try_step(&mut self, context: &WorkerContext) -> Result<(), Error> {
        let is_leader = (context.leads)(GroupId::CONTROL);
        let roster = if is_leader { Roster::read(&self.ctx, STALE).await? } else { None };
        let Some(roster) = roster else {
            self.pullers.clear();
            context.metrics.site_lags(Vec::new());
            return Ok(());
        };

        let remotes = region_clients::all(self.ctx.proposer.catalog(), STALE).await?;
        self.keep_pullers(&roster, &remotes)?;
        context.metrics.site_lags(status::change_lags(&self.ctx, &roster).await?);
        self.keep_remotes(&roster, &remotes).await?;
        self.retry(&roster).await?;

        let is_alone = roster.peers().next().is_none();
        match roster.membership.phase {
            JoinPhase::Receiving if is_alone => {
                entries::commit(&self.ctx, SiteChange::Advance { phase: JoinPhase::Publishing })
                    .await
            }
            JoinPhase::Publishing => entries::publish(&self.ctx).await,
            JoinPhase::Receiving | JoinPhase::Joined => Ok(()),
        }
    }

    /// A paused remote holds back object versions, but never a revocation.
    fn keep_pullers(&mut self, roster: &Roster, remotes: &[Remote]) -> Result<(), Error> {
        let mut former = std::mem::take(&mut self.pullers);
        for peer in roster.peers() {
            let keys = (roster.membership.access_key.clone(), peer.access_key.clone());
            let route = client::route_to(&peer, remotes);
            let is_pending = peer.is_pending;
            let running = former.remove(&keys).filter(|running| {
                running.route == route
                    && running.is_pending == is_pending
                    && !running.task.is_finished()
            });
            if let Some(running) = running {
                self.pullers.insert(keys, running);
                continue;
            }

            let credentials = client::own_credentials(&self.ctx, roster)?;
            let client = SiteClient::new(&self.ctx, route.clone(), &credentials)?;
            let puller = Puller::new(Arc::clone(&self.ctx), client, peer, &roster.membership);
            let task = AbortOnDropHandle::new(tokio::spawn(puller.run()));
            self.pullers.insert(keys, RunningPuller { route, is_pending, task });
        }
        Ok(())
    }

    async fn keep_remotes(&self, roster: &Roster, remotes: &[Remote]) -> Result<(), Error> {
        for peer in roster.peers().filter(|peer| !peer.is_pending) {
            let is_current = |remote: &Remote| {
                let is_same = remote.access_key == roster.membership.access_key
                    && remote.url == peer.url
                    && remote.authority == peer.authority;
                remote.name == peer.name && (is_same || client::is_of_operator(remote))
            };
            if remotes.iter().any(is_current) {
                continue;
            }

            let credentials = client::own_credentials(&self.ctx, roster)?;
            let remote = client::signed(&self.ctx, client::address_of(&peer), &credentials);
            // The other sites must not wait for this one. Its status reports the missing remote.
            match entries::commit(&self.ctx, SiteChange::Connect { remote }).await {
                Ok(()) => entries::settle_buckets(&self.ctx).await?,
                Err(error) => {
                    tracing::debug!(site = peer.name, %error, "the site has no remote yet")
                }
            }
        }
        Ok(())
    }

    async fn retry(&mut self, roster: &Roster) -> Result<(), Error> {
        let sequence = roster.membership.sequence;
        if self.retried.is_some_and(|(at, then)| then == sequence && at.elapsed() < RETRY_PAUSE) {
            return Ok(());
        }

        // The shards decide whether a deleted bucket is empty, which an entry may be waiting for.
        entries::settle_buckets(&self.ctx).await?;
        let before = self.unapplied().await?;
        for page in before.chunks(entries::PAGE) {
            let retry = |subject: &Subject| {
                entries::commit(&self.ctx, SiteChange::Retry { subject: subject.clone() })
            };
            try_join_all(page.iter().map(retry)).await?;
        }

        let has_progressed = !before.is_empty() && self.unapplied().await? != before;
        self.retried = (!has_progressed).then(|| (Instant::now(), sequence));
        Ok(())
    }

    async fn unapplied(&self) -> Result<Vec<Subject>, Error> {
        let view =
            entries::view(&self.ctx, FRESH, SiteQuery::Attention { limit: RETRIED_MAX }).await?;
        let unapplied = view.entries.into_iter().filter(|entry| !entry.local.problem.is_empty());
        Ok(unapplied.map(|entry| entry.subject).collect())
    }
}
