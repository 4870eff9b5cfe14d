//! The rows of adopted buckets. An adopted bucket serves the objects of a *source bucket* at another provider. Its
//! objects have no rows in the catalog until a migration indexes them.

use crate::row::endpoint::EndpointOptions;

/// Whether the source bucket or the catalog is authoritative for an adopted bucket, and what clients may do.
///
/// ```text
/// ReadOnly, Shared -> Indexing -> Owned -> Returning -> Closing -> Clearing -> Shared
///                                   '----> Parting -> Parted -> an ordinary bucket
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdoptionMode {
    /// The source bucket gets GET and HEAD, and nothing else.
    ReadOnly,
    /// Clients write and delete, both through the cluster and directly in the source bucket.
    Shared,
    /// Like `Shared`, while a row is created for each object.
    Indexing,
    /// The catalog is authoritative. Clients write to the cluster's backends, and objects can move there.
    Owned,
    /// A rollback: like `Owned`, while changes are written back to the source bucket.
    Returning,
    /// Writes wait, so that the source bucket can catch up with the last of them.
    Closing,
    /// The source bucket is authoritative again, and the rows are being removed.
    Clearing,
    /// All objects have been moved. The source bucket is emptied, and compared for the last time.
    Finishing,
    /// The rows about the source bucket are being removed.
    Finished,
}

impl AdoptionMode {
    /// Whether shards have rows of the bucket, and so must know the mode.
    pub fn has_rows(self) -> bool {
        !matches!(self, Self::ReadOnly | Self::Shared)
    }

    /// Whether the rows say which objects there are, and not the source bucket.
    pub fn is_owned(self) -> bool {
        match self {
            Self::ReadOnly | Self::Shared | Self::Indexing | Self::Clearing => false,
            Self::Owned | Self::Returning | Self::Closing | Self::Finishing | Self::Finished => {
                true
            }
        }
    }

    /// Whether the rows keep track of what the source bucket has.
    pub fn tracks_source(self) -> bool {
        self.has_rows() && !matches!(self, Self::Clearing | Self::Finished)
    }

    pub fn is_rolling_back(self) -> bool {
        matches!(self, Self::Returning | Self::Closing)
    }
}

/// A bucket at another provider, with its connection settings and the facts that tiering plans need. It is not a
/// backend, so sweeps, drains and garbage collection never touch it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceBucket {
    /// Scheme, host and port.
    pub url: String,
    /// What requests are signed for.
    pub region: String,
    /// Old buckets have names that S3 allows no more.
    pub name: String,
    /// Empty: each node looks for a key where AWS's own tools do.
    pub access_key: String,
    pub encrypted_secret: Vec<u8>,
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
    pub endpoint: EndpointOptions,
}

impl SourceBucket {
    /// Whether one request reaches both, so that the store can copy between them.
    pub fn is_beside(&self, other: &Self) -> bool {
        (&self.url, &self.access_key, self.requester_pays)
            == (&other.url, &other.access_key, other.requester_pays)
    }
}
