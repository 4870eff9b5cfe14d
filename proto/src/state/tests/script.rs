//! Sends random commands to two replicas and the model, and compares them.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::{Command, ConfigureBucket, Entry, Operation, Target};
use crate::id::{BackendId, BlobKey, BucketId, EpochId, GroupId, NodeId, RequestId, UploadId};
use crate::object::Blob;
use crate::response::Response;
use crate::row::{BackendState, BucketPhase, Settings, Versioning};
use crate::state::tests::model::Model;
use crate::state::tests::rules::only_key;
use crate::state::tests::{Random, founding};
use crate::state::{apply_entry, invariants, snapshot};
use crate::tables::{MemTables, Reader, Tables};
use crate::time::TimeMs;

pub const SHARD: GroupId = GroupId(1);
pub const NODE: NodeId = NodeId(1);
pub const BACKEND: BackendId = BackendId(1);
/// Holds second copies, until it is lost.
pub const SECOND: BackendId = BackendId(2);
const DEADLINE_MS: u64 = 600_000;
const SETTINGS: Settings = Settings { drain_ms: 1_000, dedupe_ms: 3_600_000 };
/// Every n-th sequence checks the invariants after each step, the others only at the end.
const THOROUGH_ONE_IN: u64 = 8;
/// The others compare the whole state after every n-th step only. Responses are always compared.
const COMPARED_ONE_IN: u64 = 5;

pub struct Script {
    pub random: Random,
    pub one: MemTables,
    two: MemTables,
    pub model: Model,
    index: u64,
    pub clock: TimeMs,
    pub seq: u64,
    requests: u64,
    pub epochs: Vec<EpochId>,
    pub uploads: Vec<(Target, UploadId)>,
    history: Vec<Command>,
    thorough: bool,
    /// The contents of buckets that are being deleted, after the last step, with their generations.
    deleting: BTreeMap<BucketId, (u64, BTreeSet<Vec<u8>>)>,
}

impl Script {
    pub fn new(seed: u64) -> Self {
        let mut script = Self {
            random: Random::new(seed),
            one: MemTables::default(),
            two: MemTables::default(),
            model: Model { dedupe_ms: SETTINGS.dedupe_ms, ..Model::default() },
            index: 0,
            clock: TimeMs(1_000_000),
            seq: 0,
            requests: 0,
            epochs: Vec::new(),
            uploads: Vec::new(),
            history: Vec::new(),
            thorough: seed.is_multiple_of(THOROUGH_ONE_IN),
            deleting: BTreeMap::new(),
        };
        script.found();
        script
    }

    fn found(&mut self) {
        self.internal(founding());
        self.internal(Operation::PutSettings(SETTINGS));
        for backend in [BACKEND, SECOND] {
            let (generation, state) = (1, BackendState::Active);
            self.internal(Operation::ConfigureBackend { backend, generation, state });
        }
        self.open_epoch();
        for bucket in 1..=2 {
            self.configure(BucketId(bucket), BucketPhase::Open, Versioning::Off);
        }
    }

    /// Applies a command that only workers send. The caller updates the model.
    pub fn internal(&mut self, operation: Operation) -> Response {
        let request = self.request(0xee);
        let command = Command { group: SHARD, request, not_after: TimeMs(u64::MAX), operation };
        let response = self.replicas(&command);
        self.model.now = self.model.now.max(self.clock);
        if matches!(command.operation, Operation::OpenEpoch { .. } | Operation::EpochSwept { .. }) {
            self.model.remember_worker(command.request);
        }
        self.model.forget();
        response
    }

    fn replicas(&mut self, command: &Command) -> Response {
        self.index += 1;
        let entry = Entry { stamped_at: self.clock, commands: vec![command.clone()] };
        let mut one = apply_entry(&mut self.one, SHARD, self.index, &entry);
        let two = apply_entry(&mut self.two, SHARD, self.index, &entry);
        assert_eq!(one, two, "replicas answer differently to {command:?}");
        one.pop().unwrap()
    }

    fn submit(&mut self, command: Command) -> Response {
        let response = self.replicas(&command);
        let expected = self.model.apply(self.index, self.clock, &command);
        assert_eq!(response, expected, "step {} {command:?}", self.index);
        self.history.push(command);
        response
    }

    pub fn client(&mut self, operation: Operation) -> Response {
        let (request, not_after) = (self.request(0), self.clock.plus_ms(DEADLINE_MS));
        self.submit(Command { group: SHARD, request, not_after, operation })
    }

    /// A new request id, which ends in `kind`.
    fn request(&mut self, kind: u8) -> RequestId {
        self.requests += 1;
        let mut request = [kind; 16];
        request[..8].copy_from_slice(&self.requests.to_be_bytes());
        RequestId(request)
    }

    pub fn step(&mut self, number: u64) {
        self.clock = self.clock.plus_ms(self.random.below(50));
        match self.random.below(100) {
            0..=22 => self.put(),
            23..=26 => self.tier(),
            27..=29 => self.copy(),
            30..=44 => self.delete(),
            45..=49 => self.create_upload(),
            50..=61 => self.put_part(),
            62..=69 => self.complete(),
            70..=71 => self.abort(),
            72..=76 => self.repeat_proposal(),
            77..=81 => self.client_retry(),
            82..=85 => self.reconfigure(),
            86..=88 => self.rotate_epochs(),
            89..=91 => self.collect(),
            92..=93 => self.sweep(),
            94 => self.lose_backend(),
            95 => self.clock = self.clock.plus_ms(self.random.below(5_000_000)),
            _ => self.snapshot(),
        }
        if self.thorough {
            self.check_invariants();
            self.check_deleting();
        }
        if self.thorough || number.is_multiple_of(COMPARED_ONE_IN) {
            self.compare();
        }
    }

    /// Repeats a proposal, as if the proposer had never heard the outcome.
    fn repeat_proposal(&mut self) {
        if let Some(command) = self.random.pick(&self.history).cloned() {
            self.submit(command);
        }
    }

    /// Repeats a client's request with the same id and inputs, but new bytes and a new deadline. Or
    /// changes its inputs, which makes it another request with the same id.
    fn client_retry(&mut self) {
        let Some(mut command) = self.random.pick(&self.history).cloned() else {
            return;
        };
        let blob = self.blob();
        let other = self.random.one_in(4).then(|| self.md5());
        match &mut command.operation {
            Operation::PutVersion(put) => {
                put.blob =
                    Blob { crc64nvme: blob.crc64nvme, copies: blob.copies, ..put.blob.clone() };
                put.digest = other.unwrap_or(put.digest);
            }
            Operation::PutPart(part) => {
                part.blob =
                    Blob { crc64nvme: blob.crc64nvme, copies: blob.copies, ..part.blob.clone() };
                part.digest = other.unwrap_or(part.digest);
            }
            Operation::PutCopy(copy) => {
                copy.blob.copies[0].key = only_key(&blob);
            }
            Operation::MoveBlobs { moved, archive: None } => {
                // The bytes that were read then, under new keys.
                for one in &mut moved.blobs {
                    for copy in &mut one.blob.copies {
                        if !one.from.contains(copy) {
                            self.seq += 1;
                            copy.key = BlobKey { seq: self.seq, ..only_key(&blob) };
                        }
                    }
                }
            }
            _ => {}
        }
        command.not_after = self.clock.plus_ms(DEADLINE_MS);
        self.submit(command);
    }

    fn configure(&mut self, bucket: BucketId, phase: BucketPhase, versioning: Versioning) {
        let generation = self.model.buckets.get(&bucket).map_or(1, |bucket| bucket.generation + 1);
        let late = generation > 2 && self.random.one_in(10);
        let generation = if late { generation - 2 } else { generation };
        let configure = ConfigureBucket { bucket, generation, phase, versioning, adoption: None };
        self.client(Operation::ConfigureBucket(configure));
    }

    fn reconfigure(&mut self) {
        let bucket = BucketId(1 + self.random.below(2));
        let now = self.model.buckets[&bucket].versioning;
        let versioning = match (now, self.random.below(3)) {
            (_, 0) => Versioning::Enabled,
            (Versioning::Off, 1) => Versioning::Off,
            (_, _) => Versioning::Suspended,
        };
        let phase = if self.random.one_in(6) { BucketPhase::Deleting } else { BucketPhase::Open };
        self.configure(bucket, phase, versioning);
    }

    fn open_epoch(&mut self) {
        let opened = self.internal(Operation::OpenEpoch { node: NODE, incarnation: 1 });
        let Response::EpochOpened { epoch, .. } = opened else { panic!("{opened:?}") };
        self.model.open_epochs.insert(epoch);
        self.epochs.push(epoch);
    }

    fn rotate_epochs(&mut self) {
        if self.random.one_in(2) {
            return self.open_epoch();
        }
        let open: Vec<EpochId> = self.model.open_epochs.iter().copied().collect();
        if open.len() < 2 {
            return;
        }
        let epoch = *self.random.pick(&open).unwrap();
        let close = Operation::CloseEpoch { generation: 1, node: NODE, epoch };
        assert_eq!(self.internal(close), Response::Done);
        self.model.open_epochs.remove(&epoch);
    }

    /// Replaces the second replica by a snapshot of the first.
    fn snapshot(&mut self) {
        let mut fresh = MemTables::default();
        for row in snapshot::rows(&self.one) {
            snapshot::install(&mut fresh, &row);
        }
        self.two = fresh;
    }

    /// Damages the second replica, which the comparison must notice.
    pub fn lose_a_row(&mut self) {
        let row = snapshot::rows(&self.two).last().unwrap();
        self.two.delete(&row.0);
    }

    fn compare(&mut self) {
        assert_eq!(self.lives(), self.model.blobs, "blobs at index {}", self.index);
        super::lists::compare_versions(&[&self.one as &dyn Reader], &self.model);
    }

    fn check_invariants(&self) {
        let violations = invariants::check(&self.one);
        assert!(violations.is_empty(), "{violations:?}");
    }

    /// A bucket that is being deleted must not gain anything, since the shard may have reported it
    /// empty.
    fn check_deleting(&mut self) {
        for (id, bucket) in &self.model.buckets {
            let held = super::lists::held(&self.one, *id);
            let former = self.deleting.remove(id);
            if bucket.phase != BucketPhase::Deleting {
                continue;
            }
            if let Some((_, former)) = former.filter(|(since, _)| *since == bucket.generation) {
                assert!(held.is_subset(&former), "something appeared in bucket {id}");
            }
            self.deleting.insert(*id, (bucket.generation, held));
        }
    }

    pub fn finish(&mut self) {
        self.compare();
        self.check_invariants();
        assert_eq!(snapshot::state_hash(&self.one), snapshot::state_hash(&self.two));
        assert_eq!(self.one, self.two, "replicas differ");
    }
}
