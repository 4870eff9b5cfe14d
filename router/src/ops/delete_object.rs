//! DeleteObject: removes an object or one of its versions, or adds a delete marker, depending on
//! the bucket's versioning.

use http::StatusCode;
use tokio::time::Instant;
use vaultaire_proto::command::{DeleteMode, DeleteVersion, Preconditions};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::response::DeleteOutcome;
use vaultaire_proto::{Operation, Response};

use crate::access::locks::bypasses_governance;
use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::error::map::unexpected;
use crate::reply::{self, Reply};
use crate::{access, alias, condition, headers, local_call, migration, query};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let version = query::version(call.query.get("versionId"))?;
    let if_source = local_call::if_source(&call);
    let condition = Preconditions { if_source, ..condition::parse_write(&call.headers)? };
    let key = call.object_key()?;
    let command = ObjectCommand::of(&call, &bucket, key);
    let deletion = Deletion {
        version,
        condition,
        bypasses_governance: bypasses_governance(ctx, &bucket, command.wanted).await?,
    };
    let deleted = delete(ctx, commit::deadline(), command, deletion).await?;
    let mut answer = reply::empty(StatusCode::NO_CONTENT);
    if let Some(id) = version_text(&deleted, call.query.get("versionId")) {
        reply::set_header(&mut answer, headers::VERSION_ID, id);
    }
    if deleted.marker {
        reply::set_header(&mut answer, "x-amz-delete-marker", "true");
    }
    Ok(answer)
}

/// What is deleted, and under which conditions.
#[derive(Clone, Debug)]
pub struct Deletion {
    pub version: Option<VersionSelector>,
    pub condition: Preconditions,
    pub bypasses_governance: bool,
}

/// Commits the deletion of an object or of one of its versions. As at AWS, a deletion with
/// `If-Match` fails if there is no object, and any other succeeds.
pub async fn delete(
    ctx: &Context,
    deadline: Instant,
    command: ObjectCommand<'_>,
    deletion: Deletion,
) -> Result<DeleteOutcome, Error> {
    alias::check(ctx, command.bucket, command.key.as_str(), command.wanted.version).await?;
    if deletion.version.is_some() && command.bucket.rules.adoption.is_some() {
        Box::pin(migration::locks::load(ctx, command.bucket, command.key, deletion.version))
            .await?;
    }

    let owner = command.bucket.owner;
    let response = commit::on_object_by(ctx, deadline, command, |target| {
        let Deletion { version, condition, bypasses_governance } = deletion.clone();
        let mode = match (bypasses_governance, condition.if_match.is_some()) {
            (true, _) => DeleteMode::Governed,
            (false, true) => DeleteMode::Existing,
            (false, false) => DeleteMode::Plain,
        };
        Operation::DeleteVersion {
            delete: DeleteVersion { target, owner, version, condition },
            mode,
        }
    });
    match response.await? {
        Response::Deleted(deleted) => Ok(deleted),
        _ => Err(unexpected("delete version")),
    }
}

/// The id of the version that was removed or added, if S3 shows it. `named` is the id in the request,
/// which may be an alias.
pub fn version_text(deleted: &DeleteOutcome, named: Option<&str>) -> Option<String> {
    let id = deleted.version?;
    Some(named.map_or_else(|| headers::version_text(deleted.null, id), str::to_owned))
}
