//! Links with which anybody can read an object or a folder.

use crate::id::{BucketId, UserId};
use crate::time::TimeMs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    /// Visitors read with the rights that this user has then.
    pub user: UserId,
    /// A hash of the link's secret, so that no row opens anything.
    pub id: String,
    pub bucket: BucketId,
    /// Of a folder: what its keys begin with.
    pub key: String,
    pub is_folder: bool,
    /// As S3 shows it. Empty: whichever is current.
    pub version: String,
    pub created: TimeMs,
    pub expires: TimeMs,
}
