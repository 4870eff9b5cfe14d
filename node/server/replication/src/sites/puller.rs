//! Pulls another site's changes of identities and bucket settings (entries), and merges them.
//!
//! The position in that site's sequence is stored after the merges, so a local crash or restore only repeats some. The
//! other site may have been rolled back while it was unreachable. After every interruption an *audit* therefore reads
//! all entries again, whenever no new change is waiting.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::{sleep, timeout};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::RegionRequest;
use vaultaire_proto::site::call::{SiteAnswer, SiteRequest};
use vaultaire_proto::site::change::{SiteChange, SiteQuery};
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::membership::{JoinPhase, SiteMember, SiteMembership};
use vaultaire_proto::site::subject::SubjectKind;

use crate::regions::ReplicationContext;
use crate::sites::client::{SiteClient, SiteError};
use crate::sites::entries::{self, STALE};

const ANSWER_MAX: Duration = Duration::from_secs(15);

/// Longer than the other site's long poll for an empty page.
const OVERDUE_AFTER: Duration = Duration::from_millis(1500);
const PROBE_MAX: Duration = Duration::from_millis(700);

/// There is no backoff, since it would delay revocations after a partition has healed.
const RETRY_PAUSE: Duration = Duration::from_millis(400);

#[derive(Debug)]
pub struct Puller {
    ctx: Arc<ReplicationContext>,
    client: SiteClient,
    peer: SiteMember,
    /// This site's access key.
    access_key: String,
    pulled: u64,
    /// The position of an audit in progress.
    audited: Option<u64>,
    is_receiving: bool,
}

/// The result of one pull.
struct Progress {
    until: u64,
    has_more: bool,
}

impl Puller {
    pub fn new(
        ctx: Arc<ReplicationContext>,
        client: SiteClient,
        peer: SiteMember,
        membership: &SiteMembership,
    ) -> Self {
        let pulled = membership.progress(&peer.access_key).pulled;
        let is_receiving = membership.phase == JoinPhase::Receiving;
        let access_key = membership.access_key.clone();
        Self {
            ctx,
            client,
            peer,
            access_key,
            pulled,
            audited: (pulled > 0).then_some(0),
            is_receiving,
        }
    }

    pub async fn run(mut self) {
        let mut is_failing = false;
        loop {
            match self.round().await {
                Ok(()) if is_failing => {
                    is_failing = false;
                    tracing::info!(site = self.peer.name, "changes of the site are being received");
                }
                Ok(()) => {}
                Err(error) => {
                    if !is_failing && !self.peer.is_pending {
                        tracing::warn!(site = self.peer.name, %error, "changes of the site could not be received; will retry");
                    }
                    is_failing = true;
                    self.audited = (self.pulled > 0).then_some(0);
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn round(&mut self) -> Result<(), Error> {
        if self.peer.is_pending {
            self.check_token().await?;
        }

        let waits = self.audited.is_none() && !self.is_receiving;

        // A pull that is marked as an audit acknowledges no changes, so a restored site marks its pulls that way.
        let membership = entries::view(&self.ctx, STALE, SiteQuery::Members).await?.membership;
        let is_audit = membership.is_none_or(|membership| membership.is_restored);
        let progress = self.pull(SiteRequest::Pull { after: self.pulled, is_audit, waits }).await?;
        if progress.until != self.pulled {
            let access_key = self.peer.access_key.clone();
            let note = SiteChange::NoteProgress {
                access_key,
                pulled: Some(progress.until),
                acknowledged: None,
            };
            entries::commit(&self.ctx, note).await?;
            self.pulled = progress.until;
        }
        if progress.has_more {
            return Ok(());
        }

        if self.is_receiving {
            entries::commit(&self.ctx, SiteChange::Advance { phase: JoinPhase::Publishing })
                .await?;
            self.is_receiving = false;
        }
        if let Some(after) = self.audited {
            let progress =
                self.pull(SiteRequest::Pull { after, is_audit: true, waits: false }).await?;
            self.audited = progress.has_more.then_some(progress.until);
        }
        Ok(())
    }

    /// Nothing is merged from a pending site whose token has ended. Its key expires with the token.
    async fn check_token(&self) -> Result<(), Error> {
        let access_key = self.peer.access_key.clone();
        let key = queries::stored_key(self.ctx.proposer.catalog(), STALE, access_key).await?;
        if key.is_none_or(|key| key.is_expired(self.ctx.proposer.clock().now())) {
            return Err(Error::Unmet(format!("the token of site {} has ended", self.peer.name)));
        }
        Ok(())
    }

    async fn note_removal(&self) -> Result<(), Error> {
        let membership = entries::view(&self.ctx, STALE, SiteQuery::Members).await?.membership;
        if membership.is_none_or(|own| !own.removed_by.is_empty()) {
            return Ok(());
        }

        let access_key = self.access_key.clone();
        let by = self.peer.name.clone();
        entries::commit(&self.ctx, SiteChange::NoteRemoval { access_key, by }).await
    }

    async fn pull(&self, request: SiteRequest) -> Result<Progress, Error> {
        let failed = |error: SiteError| Error::Unmet(format!("site {} {error}", self.peer.name));
        let answer = self.ask(request).await;
        if matches!(answer, Err(SiteError::Removed)) {
            self.note_removal().await?;
        }

        let answer = answer.map_err(failed)?;
        let SiteAnswer::Entries { mut entries, until, has_more } = answer else {
            return Err(failed(SiteError::unexpected()));
        };

        // The removal of a site comes first, so that it revokes no later token. Other entries of sites come
        // last: a bucket that a joining site has excluded must not get a rule for it.
        let rank = |entry: &SiteEntry| {
            (entry.subject.kind == SubjectKind::Member && entry.exists(), entry.subject.kind)
        };
        entries.sort_by_key(rank);
        for of_kind in entries.chunk_by(|one, next| rank(one) == rank(next)) {
            try_join_all(of_kind.iter().map(|entry| self.merge(entry))).await?;
        }
        Ok(Progress { until, has_more })
    }

    /// A request that a partition has dropped gets no answer, and TCP retransmits it only slowly. It is
    /// sent once more as soon as the site is reachable. The first attempt continues, since it may only be slow.
    async fn ask(&self, request: SiteRequest) -> Result<SiteAnswer, SiteError> {
        let repeated = async {
            self.wait_for_reconnection().await;
            self.client.ask(request.clone(), ANSWER_MAX).await
        };
        tokio::select! {
            answer = self.client.ask(request.clone(), ANSWER_MAX) => answer,
            answer = repeated => answer,
        }
    }

    /// Returns when a request is overdue and the site answers a probe. The request's timeout ends it.
    async fn wait_for_reconnection(&self) {
        sleep(OVERDUE_AFTER).await;

        let probe = || self.client.region().ask(RegionRequest::Greet, None);
        while timeout(PROBE_MAX, probe()).await.is_err() {}
    }

    async fn merge(&self, entry: &SiteEntry) -> Result<(), Error> {
        let entry = entries::encrypted(&self.ctx.cipher, entry.clone())?;
        let known = entries::find(&self.ctx, STALE, entry.subject.clone()).await?;
        if known.is_some_and(|mut known| !known.merge(&entry)) {
            return Ok(());
        }

        tracing::debug!(site = self.peer.name, subject = %entry.subject, "merging an entry");
        entries::commit(&self.ctx, SiteChange::Merge { entry }).await
    }
}
