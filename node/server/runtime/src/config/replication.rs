//! `[replication]`: how fast this node sends to other regions, and whether it expects any.

use bytesize::ByteSize;
use serde::Deserialize;
use vaultaire_cluster::error::Error;

use super::gc;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationSection {
    /// Bandwidth limit for object data that this node sends, across all remotes. Default: no limit.
    #[serde(default, deserialize_with = "gc::size")]
    pub bytes_per_second: Option<ByteSize>,
    /// The cluster is one of several regions: `/readyz/home` returns 503 until another region is set as
    /// a remote, so that a rebuilt region gets no clients while it is empty. Default: false.
    #[serde(default)]
    pub require_remote: bool,
}

impl ReplicationSection {
    /// Checks the limit. `None`: there is none.
    pub fn settle(self) -> Result<Option<u64>, Error> {
        let why = "must be more than zero: leave it out for no limit, or stop sending with `vaultaire replication remote pause`";
        match self.bytes_per_second.map(|size| size.as_u64()) {
            Some(0) => Err(Error::setting("replication.bytes_per_second", why)),
            limit => Ok(limit),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use crate::config::file::Config;

    #[test]
    fn a_limit_is_a_size_and_never_zero() {
        let settle = |text: &str| Config::parse(text).unwrap().replication.settle();
        assert_eq!(settle("").unwrap(), None);
        assert_eq!(settle("[replication]\nbytes_per_second = \"1MiB\"").unwrap(), Some(1 << 20));
        let error = settle("[replication]\nbytes_per_second = \"0B\"").unwrap_err().to_string();
        assert!(error.contains("replication.bytes_per_second"), "{error}");
    }
}
