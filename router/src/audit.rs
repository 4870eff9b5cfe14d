//! What audit records say about a request that changes a bucket or deletes an object.

use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::{BucketName, Operation as Command};

use crate::access::{Wanted, facts};
use crate::call::{Call, Context};

/// The way in of requests from within the process.
pub const CONSOLE: &str = "console";

/// A change of the bucket that a request names, as it has to be proposed.
pub fn of_bucket(ctx: &Context, call: &Call, command: Command) -> Command {
    let subject = format!("buckets/{}", call.bucket.as_ref().map_or("", BucketName::as_str));
    command.attributed(attribution(ctx, call, subject))
}

/// The same for a command on an object. Writes leave no record, since they would crowd out the rest.
pub fn of_object(ctx: &Context, bucket: &Bucket, wanted: Wanted<'_>, command: Command) -> Command {
    let Command::DeleteVersion { delete, .. } = &command else { return command };
    let version = wanted.version.map(|id| format!(" (version {id})")).unwrap_or_default();
    let subject = format!("s3://{}/{}{version}", bucket.name, delete.target.key.as_str());
    command.attributed(attribution(ctx, wanted.call, subject))
}

fn attribution(ctx: &Context, call: &Call, subject: String) -> Attribution {
    let via = match (call.identity.is_local, call.identity.access_key.as_str()) {
        (false, _) => "S3",
        (true, "") => "the cluster",
        (true, _) => CONSOLE,
    };
    Attribution {
        user: call.identity.user,
        access_key: call.identity.access_key.clone(),
        via: via.to_owned(),
        address: facts::client_address(ctx, call),
        action: call.operation.name().to_owned(),
        subject,
    }
}
