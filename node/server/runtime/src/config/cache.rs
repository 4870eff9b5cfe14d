//! `[cache]`: the size, location and expiry of the read cache for cloud backends and adopted buckets.

use std::path::PathBuf;
use std::time::Duration;

use bytesize::ByteSize;
use serde::Deserialize;
use vaultaire_cluster::error::Error;
use vaultaire_storage::cache::{CacheSettings, DirectorySettings};
use vaultaire_storage::config::BackendConfig;

use super::gc;
use super::settings::NamedBackend;

/// A smaller cache would evict a piece before concurrent reads have used it.
const SIZE_BYTES_MIN: u64 = 4 << 20;
const EXPIRE_AFTER_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CacheSection {
    /// Memory for cached data; `"0B"` disables the cache. Default: `"64MiB"`.
    #[serde(default, deserialize_with = "gc::size")]
    pub memory: Option<ByteSize>,
    /// Directory for cached data, which is encrypted there and discarded at each start. Default:
    /// memory only.
    pub path: Option<PathBuf>,
    /// Disk space for cached data, such as `"100GiB"`. Required with `path`.
    #[serde(default, deserialize_with = "gc::size")]
    pub size: Option<ByteSize>,
    /// Remove data that has not been read for this long. This also limits how long the data of a
    /// deleted object stays in the cache. Default: `"24h"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub expire_after: Option<Duration>,
}

impl CacheSection {
    /// `None` if the cache is disabled.
    pub fn settle(self, backends: &[NamedBackend]) -> Result<Option<CacheSettings>, Error> {
        let defaults = CacheSettings::default();
        let directory = self.directory(backends)?;

        let expire_after = self.expire_after.unwrap_or(defaults.expire_after);
        if expire_after < EXPIRE_AFTER_MIN {
            let why = "must be at least one second; memory = \"0B\" disables the cache";
            return Err(Error::setting("cache.expire_after", why));
        }

        let memory_bytes = self.memory.map_or(defaults.memory_bytes, |size| size.as_u64());
        if memory_bytes == 0 && directory.is_none() {
            return Ok(None);
        }
        if memory_bytes < SIZE_BYTES_MIN {
            let why = "must be at least \"4MiB\"; to disable the cache, set \"0B\" and no `path`";
            return Err(Error::setting("cache.memory", why));
        }
        Ok(Some(CacheSettings { memory_bytes, directory, expire_after }))
    }

    fn directory(&self, backends: &[NamedBackend]) -> Result<Option<DirectorySettings>, Error> {
        let (path, size_bytes) = match (&self.path, self.size) {
            (None, None) => return Ok(None),
            (Some(path), Some(size)) => (path.clone(), size.as_u64()),
            (Some(_), None) | (None, Some(_)) => {
                let why = "set both for a cache on disk, or set neither and size the cache with \
                           `memory`";
                return Err(Error::setting("cache.path, cache.size", why));
            }
        };
        if size_bytes < SIZE_BYTES_MIN {
            return Err(Error::setting("cache.size", "must be at least \"4MiB\""));
        }

        for NamedBackend { name, config, .. } in backends {
            if matches!(config, BackendConfig::Disk(disk) if path.starts_with(&disk.path)) {
                let why = format!("is inside backend {name}; give the cache its own directory");
                return Err(Error::setting("cache.path", why));
            }
        }
        Ok(Some(DirectorySettings { path, size_bytes }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::config::file::Config;

    fn settle(keys: &str) -> Result<Option<CacheSettings>, String> {
        let backend = "[backends.hot]\nkind = \"disk\"\npath = \"/srv/hot\"";
        let text = format!("data_dir = \"/data\"\n[cache]\n{keys}\n{backend}");
        let settings = Config::parse(&text)?.settle().map_err(|error| error.to_string())?;
        Ok(settings.cache)
    }

    #[test]
    fn the_cache_is_in_memory_unless_configured_otherwise() {
        assert_eq!(settle("").unwrap(), Some(CacheSettings::default()));
        assert_eq!(settle("memory = \"0B\"").unwrap(), None);

        let on_disk = settle("path = \"/srv/cache\"\nsize = \"1GiB\"").unwrap().unwrap();
        let expected = DirectorySettings { path: "/srv/cache".into(), size_bytes: 1 << 30 };
        assert_eq!(on_disk.directory, Some(expected));
    }

    #[test]
    fn settings_that_cannot_work_are_refused() {
        for (keys, named) in [
            ("memory = \"64B\"", "cache.memory"),
            ("memory = \"0B\"\npath = \"/srv/cache\"\nsize = \"1GiB\"", "cache.memory"),
            ("size = \"1GiB\"", "set both"),
            ("path = \"/srv/cache\"", "set both"),
            ("path = \"/srv/cache\"\nsize = \"0B\"", "cache.size"),
            ("path = \"/srv/hot/cache\"\nsize = \"1GiB\"", "inside backend hot"),
            ("expire_after = \"0s\"", "cache.expire_after"),
        ] {
            let error = settle(keys).unwrap_err();
            assert!(error.contains(named), "{keys}: {error}");
        }
    }
}
