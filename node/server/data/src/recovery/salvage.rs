//! `vaultaire cluster salvage`: re-creates objects from blobs that have no catalog row, using the label stored with
//! each blob. A label cannot distinguish an acknowledged object from one that was deleted later, or whose upload was
//! refused. So no object is re-created or overwritten unless an operator asks.

mod access;
mod candidates;
mod known_parts;
mod object;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use access::AccessCheck;
use candidates::{Candidate, Candidates};
use object::Salvage;
use tokio::sync::mpsc;
use vaultaire_cluster::error::Error;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BackendKey, BlobKey, GroupId, ObjectKey};
use vaultaire_runtime::admin::{self, FindingKind};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::handlers;

use crate::recovery::RecoveryContext;
use crate::verify::tally::Tally;
use crate::verify::{Event, Finding, Options, Verifier};

/// How many responses are buffered for a slow caller before salvaging waits.
const ANSWERS_MAX: usize = 64;

/// How many findings are buffered while earlier ones are processed.
const EVENTS_MAX: usize = 64;

/// The most objects that one run re-creates. An operator can narrow a run with a longer prefix.
const OBJECTS_MAX: usize = 1_000_000;

/// The most blobs that one run remembers.
const BLOBS_MAX: usize = 4_000_000;

handlers! {
    context: RecoveryContext;
    SalvageRequest => stream, |request| Effect::on(&request.bucket).unless(request.validate_only);
}

async fn stream(
    ctx: &Arc<RecoveryContext>,
    request: admin::SalvageRequest,
) -> Result<Answers<admin::SalvageResponse>, Error> {
    // A bucket that was made after the last backup has to be made again first.
    names::find_bucket_with_rows(&ctx.proposer, &request.bucket).await?;
    let own = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, ANSWERS_MAX, move |answers| async move {
        run(&own, request, answers).await
    }))
}

async fn run(
    ctx: &RecoveryContext,
    request: admin::SalvageRequest,
    answers: mpsc::Sender<Result<admin::SalvageResponse, Error>>,
) -> Result<(), Error> {
    let bucket = names::find_bucket_with_rows(&ctx.proposer, &request.bucket).await?;
    let searching = streams::unless_left(&answers, search(ctx, &bucket, &request.prefix));
    let Some(mut search) = searching.await.transpose()? else { return Ok(()) };
    let objects = std::mem::take(&mut search.objects);
    let salvage = Salvage {
        ctx,
        bucket: &bucket,
        request: &request,
        search: &search,
        access: AccessCheck::of(ctx.proposer.catalog(), &bucket).await?,
        source_outage: OnceLock::new(),
    };

    let mut is_content_found = request.content_id.is_empty();
    for (key, found) in objects {
        let Some(answer) = salvage.answer(&key, found).await? else { continue };
        is_content_found = true;

        // A failed send means that the caller has left.
        if answers.send(Ok(answer)).await.is_err() {
            return Ok(());
        }
    }

    if !is_content_found {
        return Err(Error::Usage(format!(
            "this key has no content {}; give the whole key, and an ID that --dry-run lists for it",
            request.content_id.escape_debug()
        )));
    }

    let tally = &search.tally;
    if tally.unexamined > 0 || tally.unlisted_backends > 0 {
        return Err(Error::Unmet(format!(
            "more objects may exist: {} blob(s) could not be examined, and {} backend(s) could not be listed; \
             remove the causes that `vaultaire cluster reconcile` lists, and run this again",
            tally.unexamined, tally.unlisted_backends
        )));
    }
    Ok(())
}

/// The blobs without a row that belong, or may belong, below a prefix.
#[derive(Default)]
struct Search {
    objects: BTreeMap<ObjectKey, Candidates>,
    /// For each shard, the time of the newest blob whose name cannot be read yet.
    hidden_ms: BTreeMap<GroupId, u64>,
    blobs: usize,
    tally: Tally,
}

async fn search(ctx: &RecoveryContext, bucket: &Bucket, prefix: &str) -> Result<Search, Error> {
    ctx.backend_sync.catch_up(&ctx.proposer).await?;
    let options = Options { unswept: true, ..Options::default() };
    let (events, mut received) = mpsc::channel(EVENTS_MAX);
    let listing = Verifier::of_admin(&ctx.verify, options, events).list_unknown();

    let gathering = async {
        let mut search = Search::default();
        while let Some(event) = received.recv().await {
            let Event::Finding(finding) = event? else { continue };
            let is_meant =
                finding.bucket == bucket.name.as_str() && finding.object_key.starts_with(prefix);
            if is_meant || finding.object_key.is_empty() {
                search.add(ctx, finding)?;
            }
        }
        Ok(search)
    };

    let ((), search) = tokio::try_join!(listing, gathering)?;
    Ok(search)
}

impl Search {
    fn add(&mut self, ctx: &RecoveryContext, finding: Finding) -> Result<(), Error> {
        if finding.envelope.is_some_and(|envelope| envelope.is_retained()) {
            return Ok(());
        }

        self.tally.count(&finding);
        let Some(location) = locate(ctx, &finding) else { return Ok(()) };
        let Ok(key) = ObjectKey::parse(&finding.object_key) else {
            if finding.may_get_name {
                let written_ms =
                    if finding.written_ms == 0 { u64::MAX } else { finding.written_ms };
                let newest_ms = self.hidden_ms.entry(location.key.shard).or_default();
                *newest_ms = written_ms.max(*newest_ms);
            }
            return Ok(());
        };

        self.blobs += 1;
        self.objects.entry(key).or_default().add(Candidate::new(location, finding));
        if self.objects.len() > OBJECTS_MAX || self.blobs > BLOBS_MAX {
            return Err(Error::Unmet(format!(
                "more than {OBJECTS_MAX} objects or {BLOBS_MAX} blobs match; salvage one longer prefix at a time"
            )));
        }
        Ok(())
    }
}

/// `None`: the finding is not about a blob of this cluster that has no row.
fn locate(ctx: &RecoveryContext, finding: &Finding) -> Option<Location> {
    if !matches!(finding.kind, FindingKind::Unswept | FindingKind::Orphan) {
        return None;
    }
    let backend = ctx.registry.all().into_iter().find(|one| one.name() == finding.backend)?;
    let key = BackendKey::parse(&finding.backend_key).ok()?;
    let key = BlobKey::from_backend_key(&key, ctx.proposer.catalog().cluster().cluster)?;
    Some(Location { backend: backend.id(), key })
}
