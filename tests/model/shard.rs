//! The real state machine of a shard: `vaultaire_proto::state::apply_entry` over tables in memory.
//! Instead of Raft, the model assumes what Raft guarantees: one order of entries for all replicas.
//!
//! Two details of the log are simplified, so that equivalent worlds are equal. A log index counts
//! only entries of its kind, since `apply` derives ids from it but never compares those of epochs
//! and versions. The answer to a worker's command is forgotten at once, since its request id is
//! never used again.

use std::hash::{Hash, Hasher};

use vaultaire_proto::catalog::Answer;
use vaultaire_proto::command::retries::RetryScope;
use vaultaire_proto::command::{
    ConfigureBucket, DeleteMode, DeleteVersion, ETagCondition, InitCluster, PutCopy, PutVersion,
    Target,
};
use vaultaire_proto::object::{Attributes, Blob, Location};
use vaultaire_proto::response::RememberedAnswer;
use vaultaire_proto::row::{BackendState, BucketPhase, Settings, Versioning};
use vaultaire_proto::state::{apply_entry, key, query, rows, snapshot};
use vaultaire_proto::tables::{MemTables, Tables};
use vaultaire_proto::{
    BackendId, BlobKey, BucketId, ClusterId, Command, ETag, Entry, EpochId, GroupId, NodeId,
    ObjectKey, Operation, Preconditions, Query, RequestId, Response, TimeMs, UserId,
};

use crate::fault::Fault;
use crate::tamper;
use crate::view::View;
use crate::world::EpochOf;

pub const SHARD: GroupId = GroupId(1);
pub const GENERATION: u32 = 1;

/// Every backend that a world may have.
pub const BACKENDS_MAX: usize = 2;
pub const BACKENDS: [BackendId; BACKENDS_MAX] = [BackendId(1), BackendId(2)];

const BUCKET: BucketId = BucketId(1);
const OWNER: UserId = UserId(1);

/// Longer than the shard keeps the answer to a command with new bytes.
const TICK_MS: u64 = 2 * 60 * 1000;

/// Answers without a retry scope are remembered for one tick longer than a command is valid. Garbage
/// may be collected at once, since safety must not depend on the drain time.
const SETTINGS: Settings = Settings { drain_ms: 0, dedupe_ms: TICK_MS };

/// The request id of all commands that do not come from clients.
const INTERNAL: RequestId = RequestId([0xff; 16]);

/// How many blob rows one pruning removes: only one, so that other steps can happen in between.
const PRUNE_PAGE: u32 = 1;

/// A shard at one log position.
#[derive(Clone, Debug)]
pub struct Shard {
    pub tables: MemTables,
    pub view: View,
    pub hash: u128,
}

impl PartialEq for Shard {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash && self.tables == other.tables
    }
}

impl Eq for Shard {}

impl Hash for Shard {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u128(self.hash);
    }
}

/// `scoped` says whether the command has a retry scope, which earlier releases do not send.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Proposal {
    Put { request: usize, blob: Location, create: bool, scoped: bool },
    Delete { request: usize, scoped: bool },
    Copy { bytes: usize, new: Location, beside: Location, replaces: bool },
    Drop { copy: Location },
    Open { node: NodeId, incarnation: u8 },
    Close { node: NodeId, epoch: EpochId },
    Swept { node: NodeId, epoch: EpochId, backend: BackendId, round: u32, last: bool },
    Prune { node: NodeId, epoch: EpochId },
    Collected { blobs: Vec<Location> },
}

/// A log position with the leader's time, and the time until which the command is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogPosition {
    pub index: u8,
    pub now: u8,
    pub not_after: u8,
}

impl Shard {
    /// A new shard that already knows a bucket and the backends.
    pub fn founded(backends: u8) -> Self {
        let mut tables = MemTables::default();
        let init = InitCluster {
            cluster: ClusterId([7; 16]),
            generation: GENERATION,
            shards: 1,
            region: "here".to_owned(),
            token_key: Vec::new(),
        };
        let bucket = ConfigureBucket {
            bucket: BUCKET,
            generation: 1,
            phase: BucketPhase::Open,
            versioning: Versioning::Off,
            adoption: None,
        };
        let state = BackendState::Active;
        let mut operations = vec![
            Operation::InitCluster(init),
            Operation::PutSettings(SETTINGS),
            Operation::ConfigureBucket(bucket),
        ];
        for backend in BACKENDS.into_iter().take(backends.into()) {
            operations.push(Operation::ConfigureBackend { backend, generation: 1, state });
        }
        for operation in operations {
            let start = LogPosition { index: 0, now: 0, not_after: 0 };
            let response = append(&mut tables, start, command(operation, INTERNAL, 0));
            assert!(!matches!(response, Response::Rejected(_)), "{response:?}");
        }
        Self::at(tables)
    }

    pub fn at(tables: MemTables) -> Self {
        Self { view: View::of(&tables), hash: snapshot::state_hash(&tables), tables }
    }

    /// Applies the next entry. Returns the resulting tables and the answer.
    pub fn apply(
        &self,
        proposal: &Proposal,
        place: LogPosition,
        fault: Option<Fault>,
    ) -> (MemTables, Response) {
        let mut tables = self.tables.clone();
        let mut command = command_of(proposal, place.not_after);
        let undo = tamper::before(fault, &mut tables, &mut command);
        let request = command.request;
        let moves = matches!(command.operation, Operation::PutCopy(_));
        if let Proposal::Put { scoped: true, .. } | Proposal::Delete { scoped: true, .. } = proposal
        {
            let scope = RetryScope::Proposal { attempt: None };
            command.operation = command.operation.with_retry_scope(scope);
        }

        let response = append(&mut tables, place, command);
        tamper::after(fault, &mut tables, undo, moves);
        if request == INTERNAL || fault == Some(Fault::DedupeOff) {
            forget(&mut tables, request);
        }
        (tables, response)
    }

    /// The garbage on a backend that a collector may delete.
    pub fn garbage(&self, backend: BackendId, now: u8) -> Vec<Location> {
        let until = time_of(now);
        let due = Query::Garbage { shard: SHARD, backend, until, limit: usize::MAX };
        let Answer::Garbage(found) = query::answer(&self.tables, &due) else {
            unreachable!("garbage was asked for")
        };
        found.into_iter().map(|row| row.location).collect()
    }

    /// Which of these blobs of an epoch a sweep of a backend must keep.
    pub fn kept(&self, of: EpochOf, backend: BackendId, blobs: Vec<BlobKey>) -> Vec<BlobKey> {
        let epoch = (GENERATION, of.0, of.1);
        let view = Query::SweepView { shard: SHARD, backend, epoch, blobs };
        let Answer::SweepView { kept, .. } = query::answer(&self.tables, &view) else {
            unreachable!("a sweep's view was asked for")
        };
        kept
    }
}

fn append(tables: &mut MemTables, place: LogPosition, command: Command) -> Response {
    let entry = Entry { stamped_at: time_of(place.now), commands: vec![command] };
    let mut responses = apply_entry(tables, SHARD, place.index.into(), &entry);
    responses.pop().expect("every command has a response")
}

fn time_of(tick: u8) -> TimeMs {
    TimeMs(u64::from(tick) * TICK_MS)
}

pub fn forget(tables: &mut MemTables, request: RequestId) {
    let row_key = key::answered(request);
    if let Some(row) = rows::get::<RememberedAnswer>(&*tables, &row_key) {
        tables.delete(&key::expiry(row.expires_at, &row_key));
        tables.delete(&row_key);
    }
}

fn command(operation: Operation, request: RequestId, not_after: u8) -> Command {
    Command { group: SHARD, request, not_after: time_of(not_after), operation }
}

fn command_of(proposal: &Proposal, not_after: u8) -> Command {
    let generation = GENERATION;
    let internal = |operation| command(operation, INTERNAL, u8::MAX);
    match proposal {
        Proposal::Put { request, blob, create, .. } => {
            let operation = put(*request, *blob, *create);
            command(Operation::PutVersion(operation), request_id(*request), not_after)
        }
        Proposal::Delete { request, .. } => {
            let condition = Preconditions::default();
            let delete = DeleteVersion { target: target(), owner: OWNER, version: None, condition };
            command(
                Operation::DeleteVersion { delete, mode: DeleteMode::Plain },
                request_id(*request),
                not_after,
            )
        }
        Proposal::Copy { bytes, new, beside, replaces } => internal(Operation::PutCopy(PutCopy {
            blob: blob_at(*bytes, *new),
            beside: *beside,
            replaces: *replaces,
        })),
        Proposal::Drop { copy } => internal(Operation::DropCopy { copy: *copy }),
        Proposal::Open { node, incarnation } => {
            internal(Operation::OpenEpoch { node: *node, incarnation: (*incarnation).into() })
        }
        Proposal::Close { node, epoch } => {
            internal(Operation::CloseEpoch { generation, node: *node, epoch: *epoch })
        }
        Proposal::Swept { node, epoch, backend, round, last } => internal(Operation::EpochSwept {
            generation,
            node: *node,
            epoch: *epoch,
            backend: *backend,
            round: *round,
            last: *last,
        }),
        Proposal::Prune { node, epoch } => internal(Operation::PruneEpoch {
            generation,
            node: *node,
            epoch: *epoch,
            limit: PRUNE_PAGE,
        }),
        Proposal::Collected { blobs } => internal(Operation::Collected { blobs: blobs.clone() }),
    }
}

fn put(request: usize, place: Location, create: bool) -> PutVersion {
    let if_none_match = create.then_some(ETagCondition::Any);
    PutVersion {
        target: target(),
        owner: OWNER,
        etag: ETag::whole(etag(request)),
        checksum: None,
        attributes: Attributes::default(),
        blob: blob_at(request, place),
        condition: Preconditions { if_none_match, ..Preconditions::default() },
        digest: etag(request),
    }
}

fn target() -> Target {
    let key = ObjectKey::parse("k").expect("one letter is a key");
    Target { bucket: BUCKET, bucket_generation: 1, key }
}

/// The blob with the bytes of a request, at one place and with a valid checksum.
fn blob_at(bytes: usize, place: Location) -> Blob {
    let crc64nvme = u64::try_from(bytes).unwrap_or(u64::MAX);
    Blob {
        size_bytes: 1,
        crc64nvme,
        copies: vec![place],
        blob_encryption: None,
        compression: None,
        block_checksums: Vec::new(),
    }
}

/// Identifies the bytes of a request.
pub fn etag(request: usize) -> [u8; 16] {
    request_id(request).0
}

fn request_id(request: usize) -> RequestId {
    RequestId([u8::try_from(request).map_or(0, |request| request + 1); 16])
}
