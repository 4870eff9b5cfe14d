//! Adds audit information (user, address, action and subject) to the commands of S3 requests that change a bucket,
//! a lock or an ACL, or delete an object.

mod details;

use vaultaire_proto::command::changes::Guard;
use vaultaire_proto::level::{AUDIT_DETAILS_LEVEL, IDENTITY_LEVEL};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::state::audit::is_routine;
use vaultaire_proto::{BucketName, Operation as Command};

use crate::access::principal::Principal;
use crate::access::{Wanted, facts};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::local_call;

/// The `via` field of audit records for requests from the web console.
pub const CONSOLE: &str = "console";

/// Wraps a command on the request's bucket with its audit information.
pub async fn of_bucket(ctx: &Context, call: &Call, command: Command) -> Result<Command, Error> {
    let subject = format!("buckets/{}", call.bucket.as_ref().map_or("", BucketName::as_str));
    let attribution = attribution(ctx, call, subject, &command).await?;

    let command = local_call::with_expected_revision(ctx, call, command).await?;
    Ok(command.attributed(attribution))
}

/// The same for a command on an object. Writes leave no record, since they would crowd out the rest.
pub async fn of_object(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    command: Command,
) -> Result<Command, Error> {
    let target = match command.innermost() {
        Command::DeleteVersion { delete, .. } => &delete.target,
        Command::SetGuard(set) if !matches!(set.guard, Guard::Acl(None)) => &set.target,
        _ => return Ok(command),
    };
    // Earlier releases would not limit the number of these records.
    if is_routine(&command) && !ctx.catalog.supports(AUDIT_DETAILS_LEVEL) {
        return Ok(command);
    }

    let version = wanted.version.map(|id| format!(" (version {id})")).unwrap_or_default();
    let subject = format!("s3://{}/{}{version}", bucket.name, target.key.as_str());
    let attribution = attribution(ctx, wanted.call, subject, &command).await?;
    Ok(command.attributed(attribution))
}

async fn attribution(
    ctx: &Context,
    call: &Call,
    subject: String,
    command: &Command,
) -> Result<Attribution, Error> {
    let via = match (call.identity.is_local, call.identity.access_key.as_str()) {
        (false, _) => "S3",
        (true, "") => "the cluster",
        (true, _) => CONSOLE,
    };
    let principal = if call.identity.session.is_some() && ctx.catalog.supports(IDENTITY_LEVEL) {
        Principal::of(ctx, &call.identity).await?.in_audit()
    } else {
        String::new()
    };

    let has_details = ctx.catalog.supports(AUDIT_DETAILS_LEVEL);
    let details = details::of(ctx, command).await?.filter(|_| has_details);
    let session = call.identity.session.as_ref().filter(|_| has_details);

    Ok(Attribution {
        principal,
        user: call.identity.user,
        access_key: call.identity.access_key.clone(),
        via: via.to_owned(),
        address: facts::client_address(ctx, call),
        action: call.operation.name().to_owned(),
        subject,
        details: details.map(|details| details.to_string()).unwrap_or_default(),
        assumed_by: session.and_then(|session| session.assuming_user()),
    })
}
