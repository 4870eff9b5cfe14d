//! Adopted buckets. Their objects stay in a bucket at another store, the origin, and have no rows here.

/// What clients may do with the objects at an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdoptionMode {
    /// The origin gets GET and HEAD, and nothing else.
    ReadOnly,
    /// Clients write and delete, here and there.
    Shared,
}

/// A bucket at another store, the way to it, and what plans need to know of it. It is no backend, so nothing
/// that sweeps, drains or deletes ever sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OriginBucket {
    /// Scheme, host and port.
    pub url: String,
    /// What requests are signed for.
    pub region: String,
    /// Old buckets have names that S3 allows no more.
    pub name: String,
    /// Empty: each node looks for a key where AWS's own tools do.
    pub access_key: String,
    pub sealed_secret: Vec<u8>,
    /// Certificates that are trusted for it, as PEM. Empty: those of the system.
    pub authority: String,
    /// Whether the cluster's key pays for requests, and not the bucket's owner.
    pub requester_pays: bool,
    /// Its price book, as text or as `builtin/NAME`. Empty: that of its region at AWS.
    pub prices: String,
    /// Where the store delivers its access log and its inventories, as `bucket/prefix`. Empty: nowhere.
    pub log: String,
    pub inventory: String,
    /// The operator has said that nobody reads at the store directly.
    pub sees_all_reads: bool,
    /// Objects may be copied onto themselves, to bring them back into the default class.
    pub copies_up: bool,
    /// Where the nodes are, as a destination of the book's egress. Empty: nobody has said.
    pub nodes_in: String,
    /// It is a container of this account at Azure. Empty: its store speaks S3.
    pub azure_account: String,
}

impl OriginBucket {
    /// Whether one request reaches both, so that the store can copy between them.
    pub fn is_beside(&self, other: &Self) -> bool {
        (&self.url, &self.access_key, self.requester_pays)
            == (&other.url, &other.access_key, other.requester_pays)
    }
}
