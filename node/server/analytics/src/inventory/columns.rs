//! The columns of an object inventory: those of S3 Inventory, with its names and order, and then Vaultaire's own.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::json;
use vaultaire_proto::object::Version;
use vaultaire_proto::object::guards::{Acl, Encryption, Grantee};
use vaultaire_proto::row::inventory::Inventory;
use vaultaire_router::ops::bucket_inventory::FIELDS;
use vaultaire_router::{acl, checksum, headers, object_lock, regions};

use crate::inventory::facts::ObjectFacts;
use crate::inventory::file::{Cell, Cells, Column, ColumnKind};

/// These columns have the same value for nearly every object, so they are included only on request.
pub const RARE: [&str; 3] =
    ["IntelligentTieringAccessTier", "BucketKeyStatus", "ObjectAccessControlList"];

const OF_VERSIONS: [&str; 3] = ["VersionId", "IsLatest", "IsDeleteMarker"];

#[derive(Clone, Copy)]
pub struct ObjectColumn {
    pub column: Column,
    pub cell: fn(&ObjectFacts) -> Option<Cell>,
}

/// Each line has the names in CSV and in Parquet, the kind, and the value. A `?` leaves the cell empty.
macro_rules! columns {
    ($facts:ident: $($title:ident $name:ident $kind:ident = $value:expr;)*) => { &[$(
        ObjectColumn {
            column: Column { title: stringify!($title), name: stringify!($name), kind: ColumnKind::$kind },
            cell: |$facts| Some(Cell::$kind($value.into())),
        },
    )*] };
}

pub const ALL: &[ObjectColumn] = columns! { it:
    Bucket bucket Text = it.bucket.row.name.as_str();
    Key key Text = it.key.as_str();
    VersionId version_id Text = (!it.entry.null()).then(|| it.entry.shown_id())?;
    IsLatest is_latest Flag = it.is_latest;
    IsDeleteMarker is_delete_marker Flag = it.version().is_none();
    Size size Number = it.version()?.size_bytes;
    LastModifiedDate last_modified_date Time = it.entry.modified();
    ETag e_tag Text = it.version()?.etag.to_string();
    StorageClass storage_class Text = headers::class_of(it.version()?);
    IsMultipartUploaded is_multipart_uploaded Flag = it.version()?.etag.parts > 0;
    ReplicationStatus replication_status Text = regions::status_name(it.entry.replication())?;
    EncryptionStatus encryption_status Text = encryption(it.version()?);
    ObjectLockRetainUntilDate object_lock_retain_until_date Time = it.version()?.attributes.guards.retention?.until;
    ObjectLockMode object_lock_mode Text = object_lock::mode_name(it.version()?.attributes.guards.retention?.mode);
    ObjectLockLegalHoldStatus object_lock_legal_hold_status Text = legal_hold(it)?;
    IntelligentTieringAccessTier intelligent_tiering_access_tier Text = it.version().and(None::<&str>)?;
    BucketKeyStatus bucket_key_status Text = it.version().map(|_| "DISABLED")?;
    ChecksumAlgorithm checksum_algorithm Text = checksum::name(it.version()?.checksum.as_ref()?.algorithm);
    ObjectAccessControlList object_access_control_list Text = access_list(it.version()?);
    ObjectOwner object_owner Text = it.version()?.owner.to_string();

    Tier tier Text = it.tier.as_deref()?;
    StoredSize stored_size Number = it.stored_bytes?;
    ContentType content_type Text = it.version()?.attributes.headers.content_type.as_deref()?;
    Tags tags Pairs = Some(it.entry.tags()).filter(|tags| !tags.is_empty())?;
    LastReadDate last_read_date Time = it.reads?.last()?;
    Reads30d reads_30d Number = it.reads?.recent;
    MonthUsd month_usd Real = it.month_usd()?;
};

pub fn of(inventory: &Inventory) -> Vec<ObjectColumn> {
    let is_wanted = |own: &ObjectColumn| match own.column.title {
        title if OF_VERSIONS.contains(&title) => inventory.has_all_versions,
        title => !FIELDS.contains(&title) || inventory.fields.iter().any(|field| field == title),
    };
    ALL.iter().copied().filter(is_wanted).collect()
}

pub fn cells(columns: &[ObjectColumn], objects: &[ObjectFacts]) -> Cells {
    objects.iter().flat_map(|facts| columns.iter().map(|column| (column.cell)(facts))).collect()
}

fn encryption(version: &Version) -> &'static str {
    match version.attributes.guards.encryption {
        None => "NOT-SSE",
        Some(Encryption::Cluster) => "SSE-S3",
        Some(Encryption::Customer(_)) => "SSE-C",
        Some(Encryption::Named { .. }) => "SSE-KMS",
    }
}

fn legal_hold(facts: &ObjectFacts) -> Option<&'static str> {
    let is_held = facts.bucket.row.rules.lock.and(facts.version())?.attributes.guards.legal_hold;
    Some(if is_held { "ON" } else { "OFF" })
}

fn access_list(version: &Version) -> String {
    let list = version.attributes.guards.acl.clone().unwrap_or_else(|| Acl::private(version.owner));
    let grants = list.grants.iter().map(|grant| {
        let (kind, field, who) = match grant.grantee {
            Grantee::User(user) => ("CanonicalUser", "canonicalId", user.to_string()),
            Grantee::Everyone => ("Group", "uri", acl::EVERYONE.to_owned()),
            Grantee::Signers => ("Group", "uri", acl::SIGNERS.to_owned()),
        };
        json!({ "type": kind, field: who, "permission": acl::permission_name(grant.permission) })
    });
    BASE64.encode(
        json!({ "version": "2022-11-10", "status": "AVAILABLE", "grants": Vec::from_iter(grants) })
            .to_string(),
    )
}
