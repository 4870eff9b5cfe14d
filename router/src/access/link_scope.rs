//! The objects that a share link covers.

use vaultaire_proto::ObjectKey;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::share::Share;

use crate::access::Wanted;

/// Whether a request stays within what a link shares.
pub fn covers(link: &Share, bucket: &Bucket, wanted: Wanted<'_>) -> bool {
    let key = wanted.key.map(ObjectKey::as_str);
    let path = key.or(wanted.prefix).or(wanted.call.query.get("prefix")).unwrap_or_default();
    link.bucket == bucket.id && (path == link.key || link.is_folder && path.starts_with(&link.key))
}
