//! `vaultaire catalog take-back`: makes objects again of bytes that no row knows. A name beside the
//! bytes cannot tell an acknowledged object from one that was deleted since, or whose upload was
//! refused. So nothing comes back by itself, and nothing is overwritten.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc;
use vaultaire_cluster::error::Error;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BackendKey, BlobKey, ObjectKey};

use crate::admin::{self, FindingKind};
use crate::grpc::context::AdminContext;
use crate::grpc::handler::Effect;
use crate::grpc::method::Answers;
use crate::grpc::{names, streams};
use crate::handlers;
use crate::verify::{Event, Finding, Options, Verifier};

/// How many answers wait for a slow caller before the next object is made.
const ANSWERS_MAX: usize = 64;

/// How many findings wait while others are looked at.
const EVENTS_MAX: usize = 64;

/// The most objects that come back at once. A longer prefix names fewer.
const OBJECTS_MAX: usize = 1_000_000;

handlers! {
    TakeBackRequest => stream, |request| Effect::on(&request.bucket).unless(request.validate_only);
}

async fn stream(
    ctx: &Arc<AdminContext>,
    request: admin::TakeBackRequest,
) -> Result<Answers<admin::TakeBackResponse>, Error> {
    // A bucket that was made after the last backup has to be made again first.
    names::find_bucket_with_rows(ctx, &request.bucket).await?;
    let own = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, ANSWERS_MAX, move |answers| async move {
        run(&own, request, answers).await
    }))
}

async fn run(
    ctx: &AdminContext,
    request: admin::TakeBackRequest,
    answers: mpsc::Sender<Result<admin::TakeBackResponse, Error>>,
) -> Result<(), Error> {
    let bucket = names::find_bucket_with_rows(ctx, &request.bucket).await?;
    for (key, found) in find(ctx, &bucket, &request.prefix).await? {
        let refusal = match request.validate_only {
            true => None,
            false => take_back(ctx, &bucket, &key, &found).await?,
        };
        let answer = admin::TakeBackResponse {
            key: key.as_str().to_owned(),
            size_bytes: found.size_bytes,
            written_ms: found.written_ms,
            refusal: refusal.unwrap_or_default(),
        };
        // A failed send means that the caller has left.
        if answers.send(Ok(answer)).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}

/// The bytes of one object.
#[derive(Clone, Debug)]
pub struct FoundObject {
    pub location: Location,
    pub size_bytes: u64,
    pub written_ms: u64,
}

pub type FoundObjects = BTreeMap<ObjectKey, FoundObject>;

/// The newest bytes of each key of a bucket below a prefix. Parts of uploads are left out, since nothing
/// tells which of them belong together.
pub async fn find(
    ctx: &AdminContext,
    bucket: &Bucket,
    prefix: &str,
) -> Result<FoundObjects, Error> {
    ctx.refresh_targets().await?;
    let (proposer, registry) = (ctx.proposer.clone(), Arc::clone(&ctx.registry));
    let options = Options { unswept: true, ..Options::default() };
    let (events, mut received) = mpsc::channel(EVENTS_MAX);
    let keys = Arc::clone(&ctx.planner.objects.keys);
    let verifier = Verifier::new(proposer, registry, Arc::clone(&ctx.targets), options, events);
    let listing = verifier.serving(keys, ctx.support()).list_unknown();
    let gathering = async {
        let mut found = FoundObjects::new();
        while let Some(event) = received.recv().await {
            let Event::Finding(finding) = event? else { continue };
            let is_meant = finding.bucket == bucket.name.as_str()
                && finding.object_key.starts_with(prefix)
                && !finding.version_id.starts_with("part ");
            let Some((key, object)) = locate(ctx, &finding).filter(|_| is_meant) else { continue };
            if found.get(&key).is_none_or(|former| former.written_ms < object.written_ms) {
                found.insert(key, object);
            }
            if found.len() > OBJECTS_MAX {
                return Err(Error::Unmet(format!(
                    "there are more than {OBJECTS_MAX} of them: take them back folder by folder"
                )));
            }
        }
        Ok(found)
    };
    let (listed, found) = tokio::join!(listing, gathering);
    let found = found?;
    listed?;
    Ok(found)
}

/// `None`: the finding is about something else than unknown bytes with a name.
fn locate(ctx: &AdminContext, finding: &Finding) -> Option<(ObjectKey, FoundObject)> {
    if !matches!(finding.kind, FindingKind::Unswept | FindingKind::Orphan) {
        return None;
    }
    let backend = ctx.registry.all().into_iter().find(|one| one.name() == finding.backend)?;
    let key = BackendKey::parse(&finding.backend_key).ok()?;
    let key = BlobKey::from_backend_key(&key, ctx.proposer.catalog().cluster().cluster)?;
    let object = FoundObject {
        location: Location { backend: backend.id(), key },
        size_bytes: finding.size_bytes,
        written_ms: finding.written_ms,
    };
    Some((ObjectKey::parse(&finding.object_key).ok()?, object))
}

/// Makes an object of its bytes. Returns why not, if that is no reason to stop.
pub async fn take_back(
    ctx: &AdminContext,
    bucket: &Bucket,
    key: &ObjectKey,
    found: &FoundObject,
) -> Result<Option<String>, Error> {
    let FoundObject { location, size_bytes, .. } = found;
    match ctx.salvager.make_object(bucket, key, *location, *size_bytes).await {
        Ok(()) => Ok(None),
        Err(error) if error.code() == "PreconditionFailed" => {
            Ok(Some("there is an object of this name".to_owned()))
        }
        Err(error) if error.status().is_client_error() => Ok(Some(error.message().to_owned())),
        Err(error) => Err(Error::engine("taking an object back", error.message())),
    }
}
