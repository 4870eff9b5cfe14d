//! Tracks the progress of each backend's scrub. A pass over a large disk takes weeks, longer than a node usually runs,
//! so the progress is saved in a small file in the data directory. If the file is lost, the pass starts over.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_proto::{BackendId, BlobKey, TimeMs};

const FILE: &str = "scrub.json";
const FORMAT: u32 = 1;

/// How often the file is written.
const SAVE_EVERY: Duration = Duration::from_secs(60);

/// One pass over all copies of a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
    pub shard: u16,
    /// The last copy of the shard that was checked.
    #[serde(with = "blob_key")]
    pub after: Option<BlobKey>,
    pub copies: u64,
    pub bytes: u64,
    pub damaged: u64,
    /// The backend has been failing or has lost copies, so none of its copies counts as intact until the pass has ended.
    #[serde(default)]
    pub is_recheck: bool,
    /// The copies that were checked already may have gone since, so another pass follows this one.
    #[serde(default)]
    pub is_repeated: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    format: u32,
    backends: BTreeMap<u32, Pass>,
    /// For each disk, the time of the damage report that triggered its last sample.
    #[serde(default)]
    sampled_ms: BTreeMap<u32, u64>,
}

#[derive(Debug)]
pub struct PassFile {
    /// `None`: the progress is not saved.
    path: Option<PathBuf>,
    saved: Saved,
    save_at: Instant,
}

impl Pass {
    fn begin(now: TimeMs) -> Self {
        Self { began_ms: now.0, shard: 1, ..Self::default() }
    }

    pub fn is_at_start(&self) -> bool {
        self.shard <= 1 && self.after.is_none()
    }

    pub fn count(&mut self, copies: u64, bytes: u64, damaged: u64) {
        self.copies = self.copies.saturating_add(copies);
        self.bytes = self.bytes.saturating_add(bytes);
        self.damaged = self.damaged.saturating_add(damaged);
    }

    /// Continues with the next shard, or ends the pass.
    pub fn end_shard(&mut self, shards: u16, now: TimeMs) {
        self.after = None;

        if self.shard < shards {
            self.shard = self.shard.saturating_add(1);
        } else if self.is_repeated {
            *self = Self { is_recheck: self.is_recheck, ..Self::begin(now) };
        } else {
            self.ended_ms = Some(now.0);
        }
    }

    /// The progress of the pass, measured in shards.
    pub fn percent(&self, shards: u16) -> u64 {
        match self.ended_ms {
            Some(_) => 100,
            None => u64::from(self.shard.saturating_sub(1)) * 100 / u64::from(shards.max(1)),
        }
    }
}

impl PassFile {
    pub fn open(data_dir: Option<&Path>) -> Self {
        let path = data_dir.map(|folder| folder.join(FILE));
        let read = path.as_ref().and_then(|path| std::fs::read(path).ok());
        let saved = read.and_then(|bytes| serde_json::from_slice::<Saved>(&bytes).ok());
        let saved = saved.filter(|saved| saved.format == FORMAT).unwrap_or_default();
        Self { path, saved, save_at: Instant::now() + SAVE_EVERY }
    }

    /// The pass of a backend that is under way or due. `None`: the next one begins later.
    pub fn pass(&mut self, backend: BackendId, now: TimeMs, every: Duration) -> Option<Pass> {
        let pass = self.saved.backends.entry(backend.0).or_insert_with(|| Pass::begin(now));
        if pass.ended_ms.is_some() {
            let rested = now.0.saturating_sub(pass.began_ms);
            if u128::from(rested) < every.as_millis() {
                return None;
            }
            *pass = Pass::begin(now);
        }
        Some(pass.clone())
    }

    /// Schedules a complete pass, which runs once a failing disk is trusted again.
    pub fn require_recheck(&mut self, backend: BackendId, now: TimeMs) {
        let is_due = |pass: &Pass| pass.is_recheck && pass.ended_ms.is_none() && pass.is_at_start();

        if !self.saved.backends.get(&backend.0).is_some_and(is_due) {
            self.set(backend, Pass { is_recheck: true, ..Pass::begin(now) });
            self.save_at = Instant::now();
            self.save_if_due();
        }
    }

    /// Begins a new pass, since the copies that were checked already may have gone.
    pub fn restart(&mut self, backend: BackendId, now: TimeMs) {
        let is_recheck = self.is_rechecking(backend);
        self.set(backend, Pass { is_recheck, ..Pass::begin(now) });
    }

    /// Has every copy checked after this moment. A pass under way is completed first, so that frequent requests cannot
    /// keep it from reaching the last copies.
    pub fn repeat(&mut self, backend: BackendId, now: TimeMs, is_recheck: bool) {
        let running = self.saved.backends.get(&backend.0).filter(|pass| pass.ended_ms.is_none());
        let mut pass = running.cloned().unwrap_or_else(|| Pass::begin(now));
        pass.is_repeated = !pass.is_at_start();

        if is_recheck && !pass.is_recheck {
            pass.is_recheck = true;
            self.save_at = Instant::now();
        }
        self.set(backend, pass);

        // The progress since the last save may include reports that a restart would lose, but the repetition finds them.
        if is_recheck {
            self.save_if_due();
        }
    }

    pub fn is_rechecking(&self, backend: BackendId) -> bool {
        let pass = self.saved.backends.get(&backend.0);
        pass.is_some_and(|pass| pass.is_recheck && pass.ended_ms.is_none())
    }

    pub fn is_sampled(&self, backend: BackendId, reported_at: TimeMs) -> bool {
        self.saved.sampled_ms.get(&backend.0) == Some(&reported_at.0)
    }

    pub fn set_sampled(&mut self, backend: BackendId, reported_at: TimeMs) {
        self.saved.sampled_ms.insert(backend.0, reported_at.0);
    }

    pub fn set(&mut self, backend: BackendId, pass: Pass) {
        self.saved.backends.insert(backend.0, pass);
    }

    /// Writes the file at most once per `SAVE_EVERY`.
    pub fn save_if_due(&mut self) {
        let Some(path) = self.path.as_ref().filter(|_| Instant::now() >= self.save_at) else {
            return;
        };
        self.save_at = Instant::now() + SAVE_EVERY;
        self.saved.format = FORMAT;
        let bytes = serde_json::to_vec(&self.saved).expect("numbers and texts can be written");
        if let Err(error) = files::write(path, &bytes, Readers::Everyone) {
            tracing::warn!(%error, "scrub progress could not be recorded");
        }
    }
}

/// Serializes a blob key as hexadecimal digits.
mod blob_key {
    use serde::{Deserialize, Deserializer, Serializer};
    use vaultaire_proto::BlobKey;

    pub fn serialize<S: Serializer>(key: &Option<BlobKey>, to: S) -> Result<S::Ok, S::Error> {
        match key {
            Some(key) => to.serialize_some(&hex::encode(key.append_to(Vec::new()))),
            None => to.serialize_none(),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<BlobKey>, D::Error> {
        let text = Option::<String>::deserialize(from)?;
        let read = |text: String| {
            let bytes = hex::decode(text).map_err(serde::de::Error::custom)?;
            BlobKey::from_bytes(&bytes)
                .ok_or_else(|| serde::de::Error::custom("it is not a blob key"))
        };
        text.map(read).transpose()
    }
}
