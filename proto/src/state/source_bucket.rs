//! Adopted buckets, which serve a source bucket at another provider, in the control group. A bucket can be adopted
//! only at its creation, so an ordinary bucket stays ordinary. `migration.rs` has the modes in which objects have
//! rows.

use crate::command::NewBucket;
use crate::id::{BucketId, UserId};
use crate::name::BucketName;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::rules::{BucketRules, ObjectOwnership};
use crate::row::source_bucket::{AdoptionMode, SourceBucket};
use crate::state::context::{ApplyResult, Context};
use crate::state::{bucket, rows};

/// Creates an adopted bucket. ACLs are disabled, since those of its objects name accounts of the source's provider.
pub(crate) fn adopt(
    context: &mut Context<'_>,
    (name, owner): (&BucketName, UserId),
    source_bucket: &SourceBucket,
    mode: AdoptionMode,
) -> ApplyResult {
    if mode.has_rows() {
        return Err(Rejection::Malformed);
    }
    let ownership = Some(ObjectOwnership::BucketOwnerEnforced);
    let rules = BucketRules { adoption: Some(mode), ownership, ..BucketRules::default() };
    let plain = NewBucket::plain(name.clone(), owner, source_bucket.region.clone());
    let created = bucket::add(context, &NewBucket { rules: Some((rules, None)), ..plain })?;
    bucket::change_extras(context, created.id, |extras| {
        extras.source_bucket = Some(source_bucket.clone())
    });
    Ok(Response::Bucket(created))
}

/// Deletes an adopted bucket. The shards have no rows for it, so the deletion always succeeds.
pub(crate) fn forget(context: &mut Context<'_>, id: BucketId) -> ApplyResult {
    let row = rows::bucket::get_open(context, id)?;
    if row.rules.adoption.ok_or(Rejection::NotAdopted)?.has_rows() {
        return Err(Rejection::Owned);
    }
    Ok(bucket::begin_deletion(context, row))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::command::Operation;
    use crate::command::changes::BucketChange;
    use crate::row::{Bucket, Versioning};
    use crate::state::tests::control::Control;

    /// Runs a command on a bucket, and settles it.
    fn settled(control: &mut Control, operation: Operation) -> Option<BucketId> {
        let mut answer = control.run(operation);
        while let Response::Bucket(Bucket { id: bucket, generation, settled, .. }) = answer {
            if settled {
                return Some(bucket);
            }
            answer = control.run(Operation::SettleBucket { bucket, generation, empty: true });
        }
        None
    }

    #[test]
    fn a_bucket_is_adopted_from_its_start_or_never() {
        let mut control = Control::new();
        control.run(Operation::CreateUser { name: "ann".into() });
        let owner = rows::user::by_name(&control.tables, "ann").unwrap().id;
        let [name, own] = ["photos", "own"].map(|name| BucketName::parse(name).unwrap());
        let (source_bucket, mode) = (SourceBucket::default(), AdoptionMode::Shared);
        let adopt =
            Operation::AdoptBucket { name, owner, source_bucket: source_bucket.clone(), mode };
        let bucket = settled(&mut control, adopt.clone()).unwrap();
        let own = NewBucket::plain(own, owner, String::new());
        let own_id = settled(&mut control, Operation::CreateBucket(own.clone())).unwrap();
        let rules = BucketRules { adoption: Some(mode), ..BucketRules::default() };
        let change = |bucket, change| Operation::ChangeBucket { bucket, change };
        let versioning = Versioning::Enabled;
        for (operation, rejection) in [
            (adopt.clone(), Rejection::BucketAlreadyOwnedByYou),
            (Operation::DeleteBucket { bucket }, Rejection::Adopted),
            (Operation::SetVersioning { bucket, versioning }, Rejection::Adopted),
            (change(bucket, BucketChange::Lifecycle(Vec::new())), Rejection::Adopted),
            (
                change(own_id, BucketChange::SourceBucket { source_bucket, mode }),
                Rejection::NotAdopted,
            ),
            (Operation::ForgetSource { bucket: own_id }, Rejection::NotAdopted),
            (
                Operation::CreateBucket(NewBucket { rules: Some((rules, None)), ..own }),
                Rejection::Malformed,
            ),
        ] {
            assert_eq!(control.run(operation), Response::Rejected(rejection));
        }
        settled(&mut control, Operation::ForgetSource { bucket }).unwrap();
        assert_eq!(
            rows::bucket::extras(&control.tables, bucket).source_bucket,
            None,
            "its key is gone"
        );
        assert_ne!(settled(&mut control, adopt).unwrap(), bucket);
    }
}
