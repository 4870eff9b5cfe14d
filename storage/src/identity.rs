//! The identity file, which names the cluster and backend that own a disk or bucket prefix. A location
//! without the expected identity is lost or the wrong one. If it were opened anyway, its blobs would have no
//! catalog rows, and garbage collection would delete them. Each kind of backend stores the file itself.
//!
//! The identity also has the cluster's generation, which each disaster recovery increases. Nodes that were
//! left out of a recovery find a newer generation if they return, and may not delete anything there. Two
//! nodes may be recovered separately after the same disaster, and begin the same generation without knowing
//! each other's blobs. So the identity also names the recovered node, and the first to write it owns the location.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use vaultaire_proto::{BackendId, NodeId};

use crate::backend::BackendKind;
use crate::error::Error;

/// The newest format that this release reads, which names a recovered node. Each identity is written in the
/// oldest format that can express it, so that an older release can be started again. Releases that do not
/// record recovered nodes refuse this format.
const FORMAT_VERSION: u32 = 3;

/// Format 2 has a generation, and format 1 has none.
const FORMAT_VERSION_OF_LATER: u32 = 2;
const FORMAT_VERSION_OF_FIRST: u32 = 1;

pub const FIRST_GENERATION: u32 = 1;

/// Matches every generation. For callers that only read.
pub const ANY_GENERATION: u32 = 0;

/// The name under which durable backends store their identity.
pub const NAME: &str = "identity.json";

/// Which identity a location may have when its backend is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedIdentity {
    /// The backend is being added, so an empty location is claimed for it.
    FreshOrOurs,
    /// The backend was opened before, so a location without an identity has lost its data.
    Ours,
}

/// The backend that a node expects to find at a location.
#[derive(Clone, Debug)]
pub struct Claim {
    pub id: BackendId,
    pub name: String,
    /// The cluster that owns it, as text.
    pub cluster: String,
    /// The generation of the cluster.
    pub generation: u32,
    /// The single node from which this generation was recovered. All members know it from the cluster's row.
    pub recovered_node: Option<NodeId>,
    /// Whether an empty location may be claimed for this backend.
    pub expect: ExpectedIdentity,
}

impl Claim {
    pub fn identity(&self) -> Identity {
        let Self { id, cluster, generation, recovered_node, .. } = self;
        let recovered_node = recovered_node.map(|node| node.0);
        Identity { recovered_node, ..Identity::new(cluster, *id, *generation) }
    }
}

/// Where an identity is looked for, for errors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityPlace {
    /// The folder, or the bucket with its endpoint and prefix.
    pub name: String,
    /// The kind of the backend, which decides what an operator can do.
    pub kind: BackendKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    cluster_id: String,
    backend_id: u32,
    #[serde(default = "first_generation")]
    generation: u32,
    #[serde(rename = "survivor", default)]
    recovered_node: Option<u64>,
}

fn first_generation() -> u32 {
    FIRST_GENERATION
}

/// How a stored identity's generation compares with the expected one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Current,
    /// The stored identity is from an earlier generation, and must be replaced.
    Outdated,
}

/// Parsed first, since a later version may have other fields.
#[derive(Deserialize)]
struct Version {
    format_version: u32,
}

impl Identity {
    /// The identity that a backend of a cluster must have, if no recovered node is known.
    pub fn new(cluster: &str, backend: BackendId, generation: u32) -> Self {
        let cluster_id = cluster.to_owned();
        Self { cluster_id, backend_id: backend.0, generation, recovered_node: None }
    }

    pub fn backend(&self) -> BackendId {
        BackendId(self.backend_id)
    }

    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// The cluster, as text.
    pub fn cluster(&self) -> &str {
        &self.cluster_id
    }

    pub fn to_text(&self) -> String {
        let Self { cluster_id, backend_id, generation, recovered_node } = self;
        let text = match (recovered_node, *generation) {
            (Some(recovered_node), generation) => serde_json::json!({
                "format_version": FORMAT_VERSION,
                "cluster_id": cluster_id,
                "backend_id": backend_id,
                "generation": generation,
                "survivor": recovered_node,
            }),
            (None, ..=FIRST_GENERATION) => serde_json::json!({
                "format_version": FORMAT_VERSION_OF_FIRST,
                "cluster_id": cluster_id,
                "backend_id": backend_id,
            }),
            (None, generation) => serde_json::json!({
                "format_version": FORMAT_VERSION_OF_LATER,
                "cluster_id": cluster_id,
                "backend_id": backend_id,
                "generation": generation,
            }),
        };
        text.to_string()
    }

    /// Verifies that a stored identity is this one, of this generation or an earlier one.
    pub fn verify(&self, kept: &[u8], place: &IdentityPlace) -> Result<Standing, Error> {
        let found = parse(kept, place)?;
        if (&found.cluster_id, found.backend_id) == (&self.cluster_id, self.backend_id) {
            return match found.generation.cmp(&self.generation) {
                _ if self.generation == ANY_GENERATION => Ok(Standing::Current),
                Ordering::Equal if found.recovered_node == self.recovered_node => {
                    Ok(Standing::Current)
                }
                Ordering::Less => Ok(Standing::Outdated),
                Ordering::Equal | Ordering::Greater => Err(Error::Superseded {
                    place: place.name.clone(),
                    found: found.generation,
                    ours: self.generation,
                }),
            };
        }
        Err(Error::IdentityMismatch {
            place: place.name.clone(),
            expected: self.describe(),
            found: found.describe(),
            advice: match place.kind {
                BackendKind::Disk => "mount the correct disk, or correct the backend's `path`",
                BackendKind::S3 | BackendKind::Azure | BackendKind::Google => {
                    "a backend cannot be renamed, and two backends cannot share a location; \
                     restore the previous name, or choose another bucket or prefix"
                }
                BackendKind::Memory => "choose another location",
            },
        })
    }

    /// The error for a place without an identity.
    pub fn missing(&self, place: &IdentityPlace, reason: &'static str) -> Error {
        let advice = match place.kind {
            BackendKind::Disk => "the disk may be unmounted or have failed; mount the correct disk, or declare it lost with `vaultaire backend remove NAME --lost` before you replace it".to_owned(),
            BackendKind::S3 | BackendKind::Azure | BackendKind::Google => format!(
                "the location may be wrong or its data lost; point to the correct bucket and \
                 prefix, or to an empty prefix for a new backend; if only {NAME} was deleted, \
                 recreate it: {}",
                self.to_text()
            ),
            BackendKind::Memory => "choose another location".to_owned(),
        };
        Error::IdentityMissing { place: place.name.clone(), reason, advice }
    }

    /// The error for a new backend whose store already has objects. The operator usually wants to serve those.
    pub fn occupied(&self, place: &IdentityPlace) -> Error {
        let advice = format!(
            "a backend stores blobs in a layout of its own, and needs an empty bucket or prefix. \
             To serve the objects that are there, remove this section and run `vaultaire adopt \
             s3://BUCKET`. If it was a backend and only {NAME} was deleted, recreate it: {}",
            self.to_text()
        );
        Error::IdentityMissing { place: place.name.clone(), reason: "it contains objects", advice }
    }

    fn describe(&self) -> String {
        format!("backend {} of cluster {}", self.backend_id, self.cluster_id)
    }
}

/// Whether a text is the identity of some backend.
pub fn is_identity(text: &[u8]) -> bool {
    serde_json::from_slice::<Identity>(text).is_ok()
}

/// Reads a stored identity.
pub fn parse(text: &[u8], place: &IdentityPlace) -> Result<Identity, Error> {
    let corrupt = |error: serde_json::Error| Error::Corrupt {
        subject: format!("{}/{NAME}", place.name),
        reason: error.to_string(),
    };
    let Version { format_version } = serde_json::from_slice(text).map_err(corrupt)?;
    if format_version > FORMAT_VERSION {
        let (place, found) = (place.name.clone(), format_version);
        return Err(Error::FormatTooNew { place, found, supported: FORMAT_VERSION });
    }
    serde_json::from_slice(text).map_err(corrupt)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_knows_itself_and_nobody_else() {
        let ours = Identity::new("c1", BackendId(7), 1);
        let place = IdentityPlace { name: "somewhere".to_owned(), kind: BackendKind::S3 };
        ours.verify(ours.to_text().as_bytes(), &place).unwrap();
        for other in [Identity::new("c1", BackendId(8), 1), Identity::new("c2", BackendId(7), 1)] {
            let error = ours.verify(other.to_text().as_bytes(), &place).unwrap_err();
            assert!(matches!(error, Error::IdentityMismatch { .. }), "{error:?}");
            assert!(error.to_string().contains(&other.describe()), "{error}");
        }
        let missing = ours.missing(&place, "it was used").to_string();
        assert!(missing.contains(&ours.to_text()), "{missing}");
    }

    fn survived(generation: u32, recovered_node: Option<u64>) -> Identity {
        Identity { recovered_node, ..Identity::new("c1", BackendId(7), generation) }
    }

    #[test]
    fn of_two_survivors_of_one_generation_the_first_has_the_place() {
        let place = IdentityPlace { name: "somewhere".to_owned(), kind: BackendKind::S3 };
        let standing =
            |ours: &Identity, kept: &Identity| ours.verify(kept.to_text().as_bytes(), &place);
        let [one, two, unnamed] = [Some(1), Some(2), None].map(|node| survived(2, node));
        assert_eq!(standing(&one, &one).unwrap(), Standing::Current);
        for (ours, kept) in [(&one, &two), (&one, &unnamed), (&unnamed, &one)] {
            let refused = standing(ours, kept).unwrap_err();
            assert!(matches!(refused, Error::Superseded { found: 2, ours: 2, .. }), "{refused:?}");
            assert!(
                refused.to_string().contains("two nodes were recovered separately"),
                "{refused}"
            );
        }
        assert_eq!(standing(&survived(3, Some(2)), &one).unwrap(), Standing::Outdated);
        assert_eq!(standing(&survived(ANY_GENERATION, None), &one).unwrap(), Standing::Current);
    }

    #[test]
    fn the_format_rises_only_where_a_survivor_is_named() {
        let place = IdentityPlace { name: "somewhere".to_owned(), kind: BackendKind::S3 };
        for (identity, text) in [
            (survived(1, None), r#"{"backend_id":7,"cluster_id":"c1","format_version":1}"#),
            (
                survived(2, None),
                r#"{"backend_id":7,"cluster_id":"c1","format_version":2,"generation":2}"#,
            ),
            (
                survived(2, Some(5)),
                r#"{"backend_id":7,"cluster_id":"c1","format_version":3,"generation":2,"survivor":5}"#,
            ),
        ] {
            let fields = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
            assert_eq!(fields(&identity.to_text()), fields(text));
            assert_eq!(parse(text.as_bytes(), &place).unwrap(), identity);
        }
    }

    #[test]
    fn a_later_generation_takes_the_place_over_and_an_earlier_one_is_refused() {
        let place = IdentityPlace { name: "somewhere".to_owned(), kind: BackendKind::S3 };
        let [first, second] = [1, 2].map(|of| Identity::new("c1", BackendId(7), of));
        assert!(first.to_text().contains(r#""format_version":1"#), "older releases read it");
        let standing =
            |ours: &Identity, kept: &Identity| ours.verify(kept.to_text().as_bytes(), &place);
        assert_eq!(standing(&second, &second).unwrap(), Standing::Current);
        assert_eq!(standing(&second, &first).unwrap(), Standing::Outdated);
        let refused = standing(&first, &second).unwrap_err();
        assert!(matches!(refused, Error::Superseded { found: 2, ours: 1, .. }), "{refused:?}");
    }
}
