//! Event notifications: adds the request's user, address and ID to a command that changes an object, so that the
//! event that is sent to webhooks can name them.

use vaultaire_proto::Operation as Command;
use vaultaire_proto::command::Reported;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::events::Initiator;

use crate::access::{Wanted, facts};
use crate::call::Context;
use crate::operation::S3Operation;

/// Wraps a command with its initiator, if it changes an object in a bucket with event notifications.
pub fn with_initiator(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    command: Command,
) -> Command {
    let changes_object = matches!(
        command.innermost(),
        Command::PutVersion(_)
            | Command::ReplaceMetadata(_)
            | Command::DeleteVersion { .. }
            | Command::SetGuard(_)
            | Command::SetTags { .. }
            | Command::CompleteUpload(_)
            | Command::PutReplica(_)
    );
    if !bucket.rules.has_reports || !changes_object {
        return command;
    }
    let call = wanted.call;
    let how = match call.operation {
        S3Operation::PostObject => "Post",
        S3Operation::CopyObject => "Copy",
        S3Operation::CompleteMultipartUpload => "CompleteMultipartUpload",
        S3Operation::DeleteObjectTagging => "Delete",
        _ => "Put",
    };
    let initiator = Initiator {
        how: how.to_owned(),
        user: wanted.identity.user,
        address: facts::client_address(ctx, call),
        request: call.id.clone(),
    };
    Command::Reported(Reported { initiator, operation: Box::new(command) })
}
