//! Converts object versions, their parts and their blob locations to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::etag::ETag;
use crate::object::archived::{Archived, Restore};
use crate::object::parts::ManifestIndex;
use crate::object::{
    Attributes, Blob, BlobEncryption, Body, Checksum, ChecksumAlgorithm, ChecksumScope,
    Compression, ContentHeaders, DeleteMarker, Location, Manifest, Part, TierAssignment, Version,
    VersionEntry,
};
use crate::wire::v1 as wire;
use crate::wire::v1::version::Body as BodyOneof;
use crate::wire::v1::version_entry::Entry as EntryOneof;

record!(ETag, "ETag", { md5, parts });
record!(Location, "location", { backend, key });
record!(Blob, "blob", { size_bytes, crc64nvme, copies, blob_encryption, compression, block_checksums });
record!(Compression, "compression", { size_bytes, crc64nvme, frame_sizes });
record!(BlobEncryption, "sealing", { size_bytes, crc64nvme, ring_key, salt, content_md5 });
record!(Checksum, "checksum", { algorithm, scope, value });
record!(
    ContentHeaders, "content headers",
    {
        content_type, content_encoding, content_language, content_disposition, cache_control,
        expires, website_redirect,
    },
    absent Some(Self::default())
);
record!(
    Attributes, "attributes", { headers, user_metadata, tags, storage_class, guards },
    absent Some(Self::default())
);
record!(Part, "part", { number, md5, checksum, blob });
record!(
    TierAssignment => wire::Tiered, "tier of a version", { tier, transition },
    renamed { since: since_ms }
);
record!(
    Restore, "restore", { number, days, speed, is_underway },
    renamed { requested: requested_ms, readable_until: readable_until_ms }
);
record!(Archived, "archived version", { storage_class, restore });
record!(Manifest => wire::PartList, "manifest", {}, renamed { 0: parts });
record!(ManifestIndex, "index of a manifest", { end_offsets, last_numbers });
record!(
    Version, "version",
    {
        id, null, owner, size_bytes, etag, checksum, place_epoch, attributes, body, tiered,
        archived, replication, compression_saved_bytes, alias, is_migrated,
    },
    renamed { modified: modified_ms }
);
record!(DeleteMarker, "delete marker", { id, null, alias, owner, replication, mirror }, renamed { modified: modified_ms });

choice!(
    VersionEntry => EntryOneof in wire, "version entry",
    messages [Object, DeleteMarker],
);
wrapped!(VersionEntry in wire::VersionEntry, entry);

choice!(
    Body => BodyOneof in wire, "body",
    messages [Whole],
    values { Parts in PartList { parts } },
    records { Original { is_retagged, has_unread_locks } },
    renamed { Manifest in ManifestReference { parts: parts } },
);
embedded!(Body);

tuple! {
    (ChecksumAlgorithm: algorithm, ChecksumScope: scope) => wire::ChecksumKind, "checksum kind";
    (String: name, String: value) => wire::Pair, "name with value";
}
