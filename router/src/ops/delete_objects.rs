//! DeleteObjects: up to 1,000 keys, each with its own outcome.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use parking_lot::Mutex;
use s3s::dto;
use tokio::time::Instant;
use vaultaire_proto::GroupId;
use vaultaire_proto::command::Preconditions;
use vaultaire_proto::row::Bucket;

use crate::access::locks::bypasses_governance;
use crate::access::{self, Wanted, actions};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::ops::delete_object::{self, Deletion};
use crate::reply::{self, Reply};
use crate::{condition, gate, http_date, limits, migration, query, regions, source_keys};

pub async fn handle(ctx: &Arc<Context>, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let request = read_request(ctx, &mut call).await?;

    // SDKs retry a refused request, but not the keys that have failed within one.
    regions::check_no_switchover(ctx, &bucket, &call)?;

    let quiet = request.quiet.unwrap_or(false);
    // Shards that had no leader for a whole timeout. Their other keys do not wait again.
    let abandoned = &Mutex::new(BTreeSet::new());
    let deletions: Vec<_> = request
        .objects
        .into_iter()
        .map(|object| {
            let (bucket, call) = (&bucket, &call);
            async move {
                let outcome = delete(ctx, call, (bucket, abandoned), &object).await;
                (object, outcome)
            }
        })
        .collect();
    let outcomes: Vec<_> =
        futures::stream::iter(deletions).buffered(limits::DELETE_CONCURRENCY).collect().await;
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    for (object, outcome) in outcomes {
        match outcome {
            Ok(line) if !quiet => deleted.push(line),
            Ok(_) => {}
            Err(error) => errors.push(dto::Error {
                code: Some(error.code().to_owned()),
                key: Some(object.key.clone()),
                message: Some(error.message().to_owned()),
                version_id: object.version_id.clone(),
            }),
        }
    }
    reply::xml(&dto::DeleteObjectsOutput {
        deleted: (!deleted.is_empty()).then_some(deleted),
        errors: (!errors.is_empty()).then_some(errors),
        request_charged: None,
    })
}

pub async fn read_request(ctx: &Context, call: &mut Call) -> Result<dto::Delete, Error> {
    let request: dto::Delete = xml::required(ctx, call).await?;
    if request.objects.is_empty() || request.objects.len() > limits::DELETE_KEYS_MAX {
        return Err(Error::with(Code::MalformedXML, "DeleteObjects takes 1 to 1,000 keys."));
    }
    Ok(request)
}

async fn delete(
    ctx: &Arc<Context>,
    call: &Call,
    (bucket, abandoned): (&Bucket, &Mutex<BTreeSet<GroupId>>),
    object: &dto::ObjectIdentifier,
) -> Result<dto::DeletedObject, Error> {
    let sent = gate::object_key(&object.key)?;
    let key = source_keys::normalized(&sent, bucket.rules.keys)?;
    let version = query::version(object.version_id.as_deref())?;
    let condition = condition_of(object)?;
    let actions = actions::of(S3Operation::DeleteObject, version.is_some());
    let wanted = Wanted {
        version: object.version_id.as_deref(),
        if_match: object.e_tag.as_ref().map(|etag| etag.value()),
        ..Wanted::of(call).with(actions, &key)
    };
    source_keys::check_spelling(ctx, bucket, wanted.with(actions, &sent)).await?;
    access::check(ctx, bucket, wanted).await?;
    if bucket.rules.adoption.is_some() {
        Box::pin(migration::discover(ctx, bucket, &key, wanted.version)).await?;
    }

    let bypasses_governance = bypasses_governance(ctx, bucket, wanted).await?;
    let deletion = Deletion { version, condition, bypasses_governance };
    let command = ObjectCommand { wanted, ..ObjectCommand::of(call, bucket, &key) };
    let shard = ctx.shard(bucket, &key);
    let waits = !abandoned.lock().contains(&shard);
    let until = if waits { commit::deadline() } else { Instant::now() };
    let outcome = delete_object::delete(ctx, until, command, deletion).await;
    if Instant::now() >= until {
        abandoned.lock().insert(shard);
    }
    let deleted = outcome?;
    let id = delete_object::version_text(&deleted, wanted.version);
    Ok(dto::DeletedObject {
        delete_marker: deleted.marker.then_some(true),
        delete_marker_version_id: id.filter(|_| deleted.marker),
        key: Some(object.key.clone()),
        version_id: object.version_id.clone(),
    })
}

fn condition_of(object: &dto::ObjectIdentifier) -> Result<Preconditions, Error> {
    let size =
        object.size.map(|size| u64::try_from(size).map_err(|_| Error::new(Code::MalformedXML)));
    let modified = object
        .last_modified_time
        .as_ref()
        .map(|time| http_date::of_timestamp(time).ok_or_else(|| Error::new(Code::MalformedXML)));
    Ok(Preconditions {
        if_match: object.e_tag.as_ref().map(|tag| condition::parse_tag(tag.value())),
        if_none_match: None,
        if_modified_at: modified.transpose()?,
        if_size_bytes: size.transpose()?,
        if_source: None,
    })
}
