//! Converts audit records and share links to and from protobuf.

use super::shape::{ConversionError, Field, Wire};
use crate::row::audit::{Attribution, AuditRecord};
use crate::row::share::Share;
use crate::wire::v1 as wire;

record!(Attribution, "attribution", { user, access_key, via, address, action, subject, principal, details, assumed_by });
record!(AuditRecord, "audit record", { number, attribution }, renamed { at: at_ms });
record!(
    Share, "shared link", { user, id, bucket, key, is_folder, version, standing, exemption },
    renamed { created: created_ms, expires: expires_ms }
);
