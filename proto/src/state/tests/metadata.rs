//! Replacing the metadata of an object without copying its data.

use crate::command::retries::RetryScope;
use crate::command::{
    ETagCondition, Expire, Expiring, Operation, Preconditions, ReplaceMetadata, SendToTier,
};
use crate::id::{BackendId, VersionId};
use crate::object::Attributes;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BucketPhase, Versioning};
use crate::state::key::{self, Prefix};
use crate::state::tests::moved::shard;
use crate::state::tests::shard::{Shard, USER};
use crate::state::{invariants, move_source, version};
use crate::tables::scan;
use crate::time::TimeMs;

const SUPERSEDED: Response = Response::Rejected(Rejection::Superseded);

fn replacement(shard: &Shard, source: VersionId) -> ReplaceMetadata {
    let user_metadata = vec![("color".to_owned(), "red".to_owned())];
    ReplaceMetadata {
        target: shard.target("k"),
        source,
        owner: USER,
        attributes: Attributes { user_metadata, ..Attributes::default() },
        condition: Preconditions::default(),
    }
}

fn replace(shard: &mut Shard, source: VersionId) -> Response {
    let response = shard.apply(Operation::ReplaceMetadata(replacement(shard, source)));
    assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
    response
}

fn count(shard: &Shard, prefix: Prefix) -> usize {
    scan(&shard.tables, &key::all(prefix)).count()
}

#[test]
fn the_new_version_takes_over_the_blobs() {
    for versioning in [Versioning::Off, Versioning::Suspended] {
        for is_multipart in [false, true] {
            let mut shard = shard(Versioning::Off);
            if is_multipart {
                shard.put_multipart("k", Some(RetryScope::Proposal { attempt: None }));
            } else {
                shard.put("k");
            }
            shard.configure(BucketPhase::Open, versioning);
            let blobs = version::blobs(&shard.tables, &shard.head("k"));

            for _ in 0..2 {
                let before = shard.head("k");
                shard.now = shard.now.plus_ms(5000);
                assert!(matches!(replace(&mut shard, before.id), Response::Put(_)));

                let after = shard.head("k");
                assert!(after.id > before.id && after.null);
                assert_eq!((after.etag, after.modified), (before.etag, shard.now));
                assert_eq!(after.attributes.user_metadata.len(), 1);
                assert_eq!(version::blobs(&shard.tables, &after), blobs);
                assert_eq!(count(&shard, Prefix::Garbage), 0);
            }

            shard.apply(shard.delete("k", None));
            assert_eq!(count(&shard, Prefix::Garbage), blobs.len());
            assert_eq!(count(&shard, Prefix::Manifest), 0);
            assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
        }
    }
}

#[test]
fn a_source_that_is_replaced_kept_or_moving_is_not_taken_over() {
    let mut overwritten = shard(Versioning::Off);
    overwritten.put("k");
    let source = overwritten.head("k").id;
    overwritten.put("k");
    assert_eq!(replace(&mut overwritten, source), SUPERSEDED);

    for (before, after) in
        [(Versioning::Off, Versioning::Enabled), (Versioning::Enabled, Versioning::Suspended)]
    {
        let mut kept = shard(before);
        kept.put("k");
        kept.configure(BucketPhase::Open, after);
        let source = kept.head("k").id;
        assert_eq!(replace(&mut kept, source), SUPERSEDED);
    }

    let mut moving = shard(Versioning::Off);
    moving.put("k");
    let version = moving.head("k").id;
    let target = moving.target("k");
    let send =
        SendToTier { target, version, tier: "cold".into(), after: None, risk_nano_usd: None };
    moving.apply(Operation::SendToTier { send, rule: None });
    assert_eq!(replace(&mut moving, version), SUPERSEDED);
}

#[test]
fn conditions_are_decided_as_for_a_write() {
    let mut shard = shard(Versioning::Off);
    shard.put("k");
    let mut conditional = replacement(&shard, shard.head("k").id);
    conditional.condition.if_none_match = Some(ETagCondition::Any);

    let response = shard.apply(Operation::ReplaceMetadata(conditional));
    assert_eq!(response, Response::Rejected(Rejection::PreconditionFailed));
}

#[test]
fn an_expiration_that_was_decided_before_does_not_apply() {
    let mut shard = shard(Versioning::Off);
    shard.put("k");
    let source = shard.head("k").id;
    let expire = Expire {
        target: shard.target("k"),
        owner: USER,
        due: TimeMs(0),
        what: Expiring::Current(source),
        tags: Vec::new(),
    };

    replace(&mut shard, source);
    let response = shard.apply(Operation::Expire(expire));
    assert_eq!(response, Response::Rejected(Rejection::NoSuchVersion));
}

#[test]
fn the_source_of_an_earlier_move_still_protects_the_blob() {
    let mut shard = shard(Versioning::Off);
    shard.done(Operation::TrackMoveSources);
    let former = shard.put("k");
    let current = shard.moved(former, BackendId(2));

    let source = shard.head("k").id;
    replace(&mut shard, source);

    assert_eq!(move_source::of_copy(&shard.tables, current)[0].location, former);
    assert_eq!(move_source::successors(&shard.tables, &[former])[0].blob.copies, [current]);
}
