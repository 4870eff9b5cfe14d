//! Describes the capabilities of an external object store in admin messages. `vaultaire_storage::provider` detects
//! them.

use vaultaire_proto::row::replication::Remote;
use vaultaire_storage::provider::{Capabilities, LifecycleDialect, Support};

use crate::admin::{StoreDescription, StoreProperty};

/// The source of an adopted bucket.
pub fn of_source(known: &Capabilities) -> StoreDescription {
    let notes = [
        (
            known.sorted_listing == Support::No,
            "lists folder by folder, not in S3's order, which `aws s3 sync` relies on",
        ),
        (
            known.complete_listing == Support::No,
            "does not list `a/b` while an object `a` exists; a migration finds such objects when they are requested, or once `a` is deleted there",
        ),
        (known.exact_keys == Support::No, "does not keep every key exactly as it is sent"),
        (known.tags == Support::No, "has no object tags, so tiering in place is unavailable"),
        (
            known.lifecycle == LifecycleDialect::Unavailable,
            "does not return its lifecycle rules at this endpoint",
        ),
    ];

    described(known, &notes)
}

/// An S3 service that is a replication target.
pub fn of_target(known: &Capabilities, remote: &Remote) -> StoreDescription {
    let notes = [
        (remote.omits_encryption, "replicas get only the destination bucket's default encryption"),
        (
            known.encryption_header == Support::No && !remote.omits_encryption,
            "refuses server-side encryption: encrypted objects fail unless the remote is set with \
             --no-encryption-headers",
        ),
        (remote.omits_tags, "replicas get no tags"),
        (
            known.tags == Support::No && !remote.omits_tags,
            "has no object tags: tagged objects may fail unless the remote is set with --no-tags",
        ),
    ];

    described(known, &notes)
}

/// `notes` are sentences, each with whether it applies.
fn described(known: &Capabilities, notes: &[(bool, &str)]) -> StoreDescription {
    let property = |(name, value): (&str, &str)| StoreProperty {
        name: name.to_owned(),
        value: value.to_owned(),
    };
    let notes = notes.iter().filter(|(applies, _)| *applies);

    StoreDescription {
        provider: known.provider.to_string(),
        properties: known.properties().map(property).into(),
        notes: notes.map(|(_, note)| (*note).to_owned()).collect(),
    }
}
