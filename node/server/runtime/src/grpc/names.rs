//! Resource names of the admin API, in the form `COLLECTION/NAME`. The functions here validate such names, and the
//! `find_` functions also look them up in the catalog.

use vaultaire_cluster::catalog::commands::{Proposer, rejected};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, Bucket, BucketPhase};
use vaultaire_proto::{BackendId, BucketName, Consistency, NodeId, Rejection, UserId};
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::error::Error as StorageError;

use crate::grpc::completed_calls;
use crate::grpc::labels::{full_backend, listed, short_backend};

pub const BUCKETS: &str = "buckets/";
pub const USERS: &str = "users/";
pub const KEYS: &str = "keys/";
pub const BACKENDS: &str = "backends/";
pub const NODES: &str = "nodes/";
pub const GROUPS: &str = "groups/";
pub const OPERATIONS: &str = "operations/";
pub const TIERS: &str = "tiers/";

/// The longest name of a user, in bytes.
const USER_LEN_MAX: usize = 64;

/// The name without its collection.
pub fn within<'name>(collection: &str, name: &'name str) -> Result<&'name str, Error> {
    match name.strip_prefix(collection) {
        Some(own) if !own.is_empty() => Ok(own),
        Some(_) | None => Err(Error::Usage(format!("`{name}` must be `{collection}` and a name"))),
    }
}

/// The name of the operation that changes a node.
pub fn operation_of_node(node: NodeId) -> String {
    format!("{OPERATIONS}{NODES}{node}")
}

/// The name of the operation that empties a backend.
pub fn operation_of_backend(backend: BackendId) -> String {
    format!("{OPERATIONS}{BACKENDS}{backend}")
}

pub fn operation_of_evacuation(id: u32) -> String {
    format!("{OPERATIONS}evacuations/{id}")
}

pub fn operation_of_cutover(bucket: &BucketName) -> String {
    format!("{OPERATIONS}cutovers/{bucket}")
}

pub fn operation_of_verification(id: u32) -> String {
    format!("{OPERATIONS}verifications/{id}")
}

/// A bucket that may not exist yet: the name must be one that S3 allows.
pub fn new_bucket(name: &str) -> Result<BucketName, Error> {
    BucketName::parse(within(BUCKETS, name)?).map_err(|invalid| Error::Usage(invalid.to_string()))
}

/// A bucket that should exist: a name that no bucket can have is simply not found.
pub fn bucket(name: &str) -> Result<BucketName, Error> {
    let own = within(BUCKETS, name)?;
    BucketName::parse(own).map_err(|_| rejected(&format!("bucket {own}"), Rejection::NoSuchBucket))
}

/// Validates a user name, which must be short and safe to use in paths and shell commands.
pub fn user(name: &str) -> Result<&str, Error> {
    let own = within(USERS, name)?;
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@+".contains(&byte);
    if own.len() > USER_LEN_MAX || !own.bytes().all(plain) {
        let rule = "may hold letters, digits and . _ - @ + only, 64 at most";
        return Err(Error::Usage(format!("user name `{own}` {rule}")));
    }
    Ok(own)
}

/// Finds a bucket that is not adopted. A command on objects would treat an adopted bucket as empty.
pub async fn find_bucket(proposer: &Proposer, name: &str) -> Result<Bucket, Error> {
    let row = find_any_bucket(proposer, name).await?;
    match row.rules.adoption {
        None => Ok(row),
        Some(_) => Err(rejected(&format!("bucket {}", row.name), Rejection::Adopted)),
    }
}

/// Like `find_bucket`, but also accepts a migrating bucket, whose objects the catalog lists.
pub async fn find_bucket_with_rows(proposer: &Proposer, name: &str) -> Result<Bucket, Error> {
    let row = find_any_bucket(proposer, name).await?;
    match row.rules.is_forwarded() {
        false => Ok(row),
        true => Err(rejected(&format!("bucket {}", row.name), Rejection::Adopted)),
    }
}

/// Finds a bucket that is not deleted by its resource name.
pub async fn find_any_bucket(proposer: &Proposer, name: &str) -> Result<Bucket, Error> {
    let own = bucket(name)?;
    let subject = format!("bucket {own}");
    let found = queries::bucket(proposer.catalog(), Consistency::Linearizable, own).await?;
    let found = found.filter(|row| row.phase != BucketPhase::Deleted);

    let was_deleted =
        completed_calls::was_deleted(name, found.as_ref().map(|row| row.id.0)).await?;
    match found {
        Some(row) if !was_deleted => Ok(row),
        Some(_) | None => Err(rejected(&subject, Rejection::NoSuchBucket)),
    }
}

/// A repeated call finds only the user that its first attempt found, and not a later user of that name.
pub async fn find_user(proposer: &Proposer, name: &str) -> Result<UserId, Error> {
    let id = find_current_user(proposer, name).await?;
    if completed_calls::was_deleted(name, Some(id.0)).await? {
        return Err(rejected(name, Rejection::NoSuchUser));
    }
    Ok(id)
}

/// For calls that plan from the current state, and may replace a user themselves.
pub async fn find_current_user(proposer: &Proposer, name: &str) -> Result<UserId, Error> {
    let found = queries::user_by_name(proposer.catalog(), user(name)?).await?;
    found.map(|user| user.id).ok_or_else(|| rejected(name, Rejection::NoSuchUser))
}

/// The tier of a resource name. The error for an unknown one names those that exist.
pub fn tier(targets: &BackendSelector, name: &str) -> Result<String, Error> {
    let own = within(TIERS, name)?;
    let known = targets.tiers();
    match known.iter().any(|tier| tier == own) {
        true => Ok(own.to_owned()),
        false => Err(Error::Usage(format!(
            "there is no tier {own}; the tiers are the backend names: {}",
            known.join(", ")
        ))),
    }
}

/// The backend with this full or short name. A name that several nodes use is refused as ambiguous.
pub fn backend<'rows>(name: &str, all: &'rows [BackendRow]) -> Result<&'rows BackendRow, Error> {
    let own = within(BACKENDS, name)?;
    let is_meant = |row: &&BackendRow| full_backend(row) == own || short_backend(row, all) == own;
    if let Some(found) = listed(all).find(is_meant) {
        return Ok(found);
    }
    let pool: Vec<String> = listed(all).filter(|row| row.name == own).map(full_backend).collect();
    match pool.as_slice() {
        [] => Err(StorageError::UnknownBackend { name: own.to_owned() }.into()),
        [only] => Err(Error::Usage(format!("the full name of {own} is {only}; specify that"))),
        _ => Err(Error::Usage(format!(
            "{own} matches several backends; specify one of: {}",
            pool.join(", ")
        ))),
    }
}

/// Whether a name that an operator chooses can appear unescaped in ARNs, URLs and commands.
pub fn is_plain(name: &str, len_max: usize) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=len_max).contains(&name.len()) && name.bytes().all(is_plain)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::row::BackendState;

    use super::*;

    fn row(id: u32, name: &str, node: Option<u64>, state: BackendState) -> BackendRow {
        BackendRow {
            id: BackendId(id),
            name: name.to_owned(),
            kind: "disk".to_owned(),
            generation: 1,
            state,
            settled: true,
            keeps_garbage: false,
            is_failing: false,
            damage_reported_at: None,
            disk: None,
            node: node.map(NodeId),
        }
    }

    fn names(all: &[BackendRow]) -> Vec<String> {
        all.iter().map(|row| short_backend(row, all)).collect()
    }

    fn meant(name: &str, all: &[BackendRow]) -> Result<u32, String> {
        let found = backend(&format!("{BACKENDS}{name}"), all);
        found.map(|row| row.id.0).map_err(|error| error.to_string())
    }

    #[test]
    fn a_pool_on_several_nodes_is_no_single_backend() {
        use BackendState::{Active, Draining, Lost, Removed};
        let all = [
            row(1, "hot", Some(1), Active),
            row(2, "hot", Some(2), Draining),
            row(3, "cloud", None, Active),
            row(4, "cold", Some(2), Active),
            row(5, "cold", Some(3), Removed),
            row(6, "hot", Some(2), Lost),
        ];
        assert_eq!(names(&all)[..4], ["hot@1", "hot@2", "cloud", "cold"]);
        assert_eq!(names(&all)[5], "hot@2#6");
        for (at, name) in names(&all).iter().enumerate().filter(|(at, _)| *at != 4) {
            assert_eq!(meant(name, &all), Ok(all[at].id.0), "{name}");
        }
        assert_eq!(meant("cold@2", &all), Ok(4), "the full name is right wherever a short one is");
        let refused = meant("hot", &all).unwrap_err();
        assert!(refused.ends_with("hot@1, hot@2, hot@2#6"), "{refused}");
        for unknown in ["cold@3", "cloud@1", "hot@3", "tape", "hot#6"] {
            assert!(meant(unknown, &all).unwrap_err().contains("there is no backend"), "{unknown}");
        }
    }

    #[test]
    fn one_node_needs_no_at() {
        use BackendState::{Active, Lost};
        let all = [row(1, "hot", Some(1), Lost), row(2, "hot", Some(1), Active)];
        assert_eq!(names(&all), ["hot#1", "hot"]);
        for (name, id) in [("hot", 2), ("hot@1", 2), ("hot#1", 1), ("hot@1#1", 1)] {
            assert_eq!(meant(name, &all), Ok(id), "{name}");
        }
    }

    #[test]
    fn names_are_taken_apart_or_refused_with_the_rule() {
        assert_eq!(user("users/alice").ok(), Some("alice"));
        for bad in ["alice", "users/", "users/a b", "users/a/b", "keys/alice"] {
            assert!(matches!(user(bad), Err(Error::Usage(_))), "{bad}");
        }
        assert!(matches!(new_bucket("buckets/A"), Err(Error::Usage(_))));
        assert!(matches!(bucket("buckets/A"), Err(Error::Rejected { .. })));
        assert!(bucket("buckets/photos").is_ok());
    }
}
