//! Converts the rows and commands of packs, which hold many small blobs, to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::command::packs::{PackBlobs, PackMember};
use crate::id::form::{BlobForm, Extent};
use crate::row::pack::{PackUsage, Packing};
use crate::wire::v1 as wire;
use crate::wire::v1::blob_form::{self, Form as FormOneof};

choice!(
    BlobForm => FormOneof in blob_form, "form of a blob",
    units [Single, Pack],
    messages [Member],
);
wrapped!(BlobForm in wire::BlobForm, form, absent Some(Self::Single));
record!(Extent, "extent", { offset, size_bytes });
record!(
    Packing, "packing", { erase_within_ms },
    renamed { since: since_ms },
    absent Some(Self::default())
);
record!(
    PackUsage, "usage of a pack", { bucket, live_members, live_bytes, is_found, has_only_moves },
    renamed { written: written_ms, shrunk: shrunk_ms }
);
record!(PackBlobs, "packing of blobs", { bucket, pack, members, archive });
record!(PackMember, "member of a pack", { extent, crc64nvme, from, transition, is_corrupt });
