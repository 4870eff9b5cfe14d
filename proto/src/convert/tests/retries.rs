//! Samples of the rows and commands of level 23.

use super::golden::Golden;
use super::samples::{BUCKET, encrypted_blob, entry, location, version_id};
use crate::command::members::MemberChange;
use crate::command::migration::{PermitChange, PermitMode};
use crate::command::retries::{Attempt, LatestRetry, RetryScope};
use crate::command::{CreateUpload, Operation, Preconditions, PutCopy, ReplaceMetadata, Target};
use crate::id::{NodeId, RequestId, UserId};
use crate::name::ObjectKey;
use crate::object::Attributes;
use crate::object::guards::Encryption;
use crate::object::parts::ManifestIndex;
use crate::row::completed_call::CompletedCall;
use crate::row::{JoinToken, NodeRole};
use crate::time::TimeMs;

pub fn check(golden: &mut Golden) {
    let expires_at = TimeMs(9);
    golden.check("latest_retry", &LatestRetry { number: 2, signed_at: TimeMs(5), expires_at });

    let token =
        JoinToken { expires_at, used: true, many: false, admitted: Some(NodeId(3)), creator: None };
    golden.check("join_token.admitted", &token);
    golden.check("join_token.creator", &JoinToken { creator: Some(UserId(1)), ..token });

    golden.check("completed_call", &CompletedCall { encrypted_response: vec![1, 2], expires_at });

    let index = ManifestIndex { end_offsets: vec![700, 900], last_numbers: vec![32, 40] };
    golden.check("manifest_index", &index);

    for (name, operation) in operations() {
        assert_eq!(operation.profile().level, 23, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}

fn operations() -> [(&'static str, Operation); 11] {
    let target =
        Target { bucket: BUCKET, bucket_generation: 2, key: ObjectKey::parse("k").unwrap() };
    let owner = UserId(1);

    let attempt = Some(Attempt { call: [4; 16], number: 2, signed_at: TimeMs(5) });
    let scoped = |scope| Operation::DeleteBucket { bucket: BUCKET }.with_retry_scope(scope);

    let replace = ReplaceMetadata {
        target: target.clone(),
        source: version_id(),
        owner,
        attributes: Attributes { storage_class: "STANDARD_IA".into(), ..Attributes::default() },
        condition: Preconditions::default(),
    };

    let mut attributes = Attributes::default();
    attributes.guards.encryption =
        Some(Encryption::Named { id: "pay".into(), number: 0, context: "e30=".into() });
    let create =
        CreateUpload { target, owner, attributes, checksum: None, policy_facts: String::new() };

    let mut blob = encrypted_blob();
    blob.blob_encryption.as_mut().unwrap().content_md5 = Some([6; 16]);
    let copy = PutCopy { blob, beside: location(), replaces: false };

    let admit = MemberChange::Admit {
        hash: [3; 16],
        name: "two".into(),
        address: "two:9003".into(),
        role: NodeRole::Gateway,
    };

    let complete =
        Operation::CompleteCall { call: RequestId([7; 16]), encrypted_response: vec![1, 2] };

    let keys = vec![ObjectKey::parse("a/b").unwrap()];
    let change = PermitChange::Grant { generation: 2, keys, mode: PermitMode::Exclusive };
    let permit = Operation::ChangePermit { bucket: BUCKET, id: RequestId([3; 16]), change };

    [
        ("note_retry", Operation::NoteRetry),
        ("permit.grant_exclusive", permit),
        ("raise_kinds_to_23", Operation::RaiseCommandLevel { command_level: 23 }),
        ("deduplicated.attempt", scoped(RetryScope::Proposal { attempt })),
        ("deduplicated.key", scoped(RetryScope::IdempotencyKey)),
        ("replace_metadata", Operation::ReplaceMetadata(replace)),
        ("create_upload.context", Operation::CreateUpload(create)),
        ("put_copy.content_md5", Operation::PutCopy(copy)),
        ("admit", Operation::ChangeMembers(admit)),
        ("revoke_tokens", Operation::ChangeMembers(MemberChange::RevokeTokens)),
        ("complete_call", complete),
    ]
}
