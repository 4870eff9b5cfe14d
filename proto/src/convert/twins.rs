//! Converts commands that have several encodings in the log, called *twins*. Below command level 11, each new field
//! needed a new kind of command, so that older nodes could not skip the field. A command is encoded as the oldest
//! kind that can express it.
//!
//! Decoding and encoding again must give the same bytes: `apply` deduplicates commands by their hash, which must be
//! equal on replicas of all releases.

#[cfg(test)]
use proptest::prelude::{BoxedStrategy, Strategy};

use super::shape::{ConversionError, Field, Wire};
use crate::command::{
    CreateUpload, DeleteMode, DeleteVersion, MoveBlobs, NewBucket, Operation, PutPart, PutVersion,
    RuleCondition, SendToTier,
};
use crate::wire::v1 as wire;
use crate::wire::v1::command::Operation as Kind;

type Read = Result<Operation, ConversionError>;

pub fn of_new_bucket(new: &NewBucket) -> Kind {
    let (name, owner) = (new.name.to_field(), new.owner.to_field());
    let (region, tags) = (new.region.clone(), new.tags.to_field());
    match &new.rules {
        None if tags.is_empty() => Kind::CreateBucket(wire::CreateBucket { name, owner, region }),
        None => Kind::CreateTaggedBucket(wire::CreateTaggedBucket { name, owner, region, tags }),
        Some((rules, acl)) => {
            let (rules, acl) = (rules.to_field(), acl.to_field());
            Kind::CreateRuledBucket(wire::CreateRuledBucket {
                name,
                owner,
                region,
                tags,
                rules,
                acl,
            })
        }
    }
}

pub fn plain_bucket(wire::CreateBucket { name, owner, region }: wire::CreateBucket) -> Read {
    tagged_bucket(wire::CreateTaggedBucket { name, owner, region, tags: Vec::new() })
}

pub fn tagged_bucket(new: wire::CreateTaggedBucket) -> Read {
    Ok(Operation::CreateBucket(without_rules(new)?))
}

pub fn ruled_bucket(new: wire::CreateRuledBucket) -> Read {
    let wire::CreateRuledBucket { name, owner, region, tags, rules, acl } = new;
    let rules = Some((Field::from_field(rules, "rules")?, Field::from_field(acl, "acl")?));
    let new = without_rules(wire::CreateTaggedBucket { name, owner, region, tags })?;
    Ok(Operation::CreateBucket(NewBucket { rules, ..new }))
}

fn without_rules(new: wire::CreateTaggedBucket) -> Result<NewBucket, ConversionError> {
    Ok(NewBucket {
        name: Field::from_field(new.name, "name")?,
        owner: Field::from_field(new.owner, "owner")?,
        region: new.region,
        tags: Field::from_field(new.tags, "tags")?,
        rules: None,
    })
}

pub fn of_put(put: &PutVersion) -> Kind {
    let kind = if put.is_guarded() { Kind::PutGuardedVersion } else { Kind::PutVersion };
    kind(put.to_wire())
}

pub fn of_upload(create: &CreateUpload) -> Kind {
    let kind = if create.is_guarded() { Kind::CreateGuardedUpload } else { Kind::CreateUpload };
    kind(create.to_wire())
}

pub fn of_part(part: &PutPart) -> Kind {
    let kind =
        if part.blob.blob_encryption.is_some() { Kind::PutEncryptedPart } else { Kind::PutPart };
    kind(part.to_wire())
}

pub fn of_delete(delete: &DeleteVersion, mode: DeleteMode) -> Kind {
    match mode {
        DeleteMode::Plain => Kind::DeleteVersion(delete.to_wire()),
        DeleteMode::Existing => Kind::DeleteExisting(delete.to_wire()),
        DeleteMode::Governed => Kind::DeleteGoverned(delete.to_wire()),
    }
}

pub fn delete(delete: wire::DeleteVersion, mode: DeleteMode) -> Read {
    Ok(Operation::DeleteVersion { delete: Wire::from_wire(delete)?, mode })
}

pub fn of_send(send: &SendToTier, rule: Option<&RuleCondition>) -> Kind {
    let Some(RuleCondition { due, tags }) = rule else { return Kind::SendToTier(send.to_wire()) };
    let (send, due_ms, tags) = (send.to_field(), due.to_field(), tags.to_field());
    Kind::SendWhenDue(wire::SendWhenDue { send, due_ms, tags })
}

pub fn send_when_due(wire::SendWhenDue { send, due_ms, tags }: wire::SendWhenDue) -> Read {
    let (due, tags) = (Field::from_field(due_ms, "due_ms")?, Field::from_field(tags, "tags")?);
    let send = Field::from_field(send, "send")?;
    Ok(Operation::SendToTier { send, rule: Some(RuleCondition { due, tags }) })
}

pub fn of_move(moved: &MoveBlobs, archive: Option<&str>) -> Kind {
    let Some(class) = archive else { return Kind::MoveBlobs(moved.to_wire()) };
    Kind::ArchiveBlobs(wire::ArchiveBlobs { moved: moved.to_field(), storage_class: class.into() })
}

pub fn archive_blobs(wire::ArchiveBlobs { moved, storage_class }: wire::ArchiveBlobs) -> Read {
    let moved = Field::from_field(moved, "moved")?;
    Ok(Operation::MoveBlobs { moved, archive: Some(storage_class) })
}

/// Any value of each of these commands.
#[cfg(test)]
pub fn values() -> [BoxedStrategy<Operation>; 7] {
    use proptest::option;
    use proptest::sample::select;

    fn any<T: Field>() -> BoxedStrategy<T> {
        T::values()
    }

    let bucket = (any(), any(), any(), any(), option::of((any(), any()))).prop_map(
        |(name, owner, region, tags, rules)| NewBucket { name, owner, region, tags, rules },
    );
    let modes = select(vec![DeleteMode::Plain, DeleteMode::Existing, DeleteMode::Governed]);
    let rule = option::of(composed!(RuleCondition { due: due, tags: tags }));
    [
        bucket.prop_map(Operation::CreateBucket).boxed(),
        any().prop_map(Operation::PutVersion).boxed(),
        any().prop_map(Operation::CreateUpload).boxed(),
        any().prop_map(Operation::PutPart).boxed(),
        (any(), modes).prop_map(|(delete, mode)| Operation::DeleteVersion { delete, mode }).boxed(),
        (any(), rule).prop_map(|(send, rule)| Operation::SendToTier { send, rule }).boxed(),
        (any(), option::of(any()))
            .prop_map(|(moved, archive)| Operation::MoveBlobs { moved, archive })
            .boxed(),
    ]
}
