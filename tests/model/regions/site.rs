//! The one shard of a region: the real `apply` over tables in memory, and what the model reads of them.
//!
//! So that equivalent worlds are equal, a log index counts only the entries that make an id, and answers
//! are forgotten at once. A repeated transfer therefore meets the version itself.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;
use vaultaire_proto::catalog::{ListItem, ListVersions};
use vaultaire_proto::command::replication::{
    Delivery, LinkNews, PutReplica, ReplicaBytes, ReplicasSent,
};
use vaultaire_proto::command::{
    ConfigureBucket, DeleteMode, DeleteVersion, Expire, Expiring, InitCluster, PutVersion, Target,
    VersionSelector,
};
use vaultaire_proto::convert::Stored;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::{Attributes, Blob, Location, VersionEntry};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::region::portable;
use vaultaire_proto::row::lifecycle::LifecycleFilter;
use vaultaire_proto::row::link::{Contact, Heard, Lane, Unsent};
use vaultaire_proto::row::replication::{Receipt, ReplicationRule, ShardReplication};
use vaultaire_proto::row::{BackendState, BucketPhase, ShardBucket, Versioning};
use vaultaire_proto::state::query::merge::Listing;
use vaultaire_proto::state::{apply_entry, invariants, key, link, rows, snapshot, unsent, version};
use vaultaire_proto::tables::{MemTables, Reader};
use vaultaire_proto::{
    BlobKey, BucketId, BucketName, ClusterId, Command, ETag, Entry, EpochId, NodeId, ObjectKey,
    Operation, Preconditions, RequestId, Response, TimeMs, UserId, VersionId,
};

use crate::shard::{BACKENDS, GENERATION, SHARD, forget};

const BUCKET: BucketId = BucketId(1);
const OWNER: UserId = UserId(1);
const NODE: NodeId = NodeId(1);
const REQUEST: RequestId = RequestId([0xff; 16]);
/// The index of all entries of the founding.
const FOUNDED: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    Put,
    Delete,
    Remove(VersionId),
    Expire(VersionId),
    /// The version as it travels.
    Take(Vec<u8>),
    Sent {
        to: usize,
        number: u64,
        revision: u64,
    },
}

#[derive(Debug)]
pub struct Site {
    tables: MemTables,
    hash: u128,
    index: u64,
    epoch: EpochId,
    /// As a list shows them.
    pub versions: Vec<VersionEntry>,
    pub head: Option<VersionId>,
    /// These two with the region that they are about.
    pub unsent: Vec<(usize, Unsent)>,
    pub marks: Vec<(usize, TimeMs)>,
    pub crossed: u64,
    pub is_sound: bool,
}

impl PartialEq for Site {
    fn eq(&self, other: &Self) -> bool {
        (self.hash, self.index) == (other.hash, other.index)
    }
}

impl Eq for Site {}

impl Hash for Site {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.hash, self.index).hash(state);
    }
}

type Applied = (Arc<Site>, Option<VersionId>);

/// Applies changes, and remembers the results: most occur in many worlds.
#[derive(Debug)]
pub struct Log {
    planted: Option<PlantedFault>,
    known: Mutex<HashMap<Appended, Applied>>,
}

/// A shard, a change of it, and the time in milliseconds.
type Appended = (Arc<Site>, Change, u64);

impl Log {
    pub fn new(planted: Option<PlantedFault>) -> Self {
        Self { planted, known: Mutex::default() }
    }

    /// Returns the shard afterwards, and the version that was made or removed.
    pub fn append(&self, site: &Arc<Site>, change: Change, now_ms: u64) -> Applied {
        let entry = (Arc::clone(site), change, now_ms);
        if let Some(known) = self.known.lock().get(&entry) {
            return known.clone();
        }
        planted::plant_here(self.planted);
        let applied = site.apply(&entry.1, now_ms);
        planted::plant_here(None);
        self.known.lock().insert(entry, applied.clone());
        applied
    }
}

impl Site {
    /// One of so many regions, which has a rule for each other one and has heard of it.
    pub fn founded(own: usize, regions: usize) -> Self {
        let others = || (0..regions).filter(|other| *other != own);
        let (region, token_key) = (own.to_string(), Vec::new());
        let init = InitCluster {
            cluster: cluster(own),
            generation: GENERATION,
            shards: 1,
            region,
            token_key,
        };
        let (phase, versioning) = (BucketPhase::Open, Versioning::Enabled);
        let replication = ShardReplication { generation: 1, rules: others().map(rule).collect() };
        let founding = [
            Operation::InitCluster(init),
            Operation::ConfigureBackend {
                backend: BACKENDS[0],
                generation: 1,
                state: BackendState::Active,
            },
            Operation::ConfigureBucket(ConfigureBucket {
                bucket: BUCKET,
                generation: 1,
                phase,
                versioning,
                adoption: None,
            }),
            Operation::ConfigureReplication { bucket: BUCKET, replication },
        ];
        let mut tables = MemTables::default();
        for operation in founding.into_iter().chain(others().map(|to| sent(to, Vec::new()))) {
            let response = append(&mut tables, FOUNDED, 0, operation);
            assert!(!matches!(response, Response::Rejected(_)), "{response:?}");
        }
        match append(&mut tables, FOUNDED, 0, Operation::OpenEpoch { node: NODE, incarnation: 1 }) {
            Response::EpochOpened { epoch, .. } => Self::at(tables, FOUNDED, epoch),
            other => panic!("{other:?}"),
        }
    }

    fn at(tables: MemTables, index: u64, epoch: EpochId) -> Self {
        let list = ListVersions { bucket: BUCKET, limit: 1000, ..ListVersions::default() };
        let versions = list.page(&tables).items.into_iter().filter_map(|item| match item {
            ListItem::Entry(listed) => Some(listed.entry),
            ListItem::Prefix(_) => None,
        });
        let (links, mut waiting, mut marks) =
            (link::progress(&tables, None), Vec::new(), Vec::new());
        for progress in &links.links {
            let to = progress.link.remote.parse().expect("a region is named by its number");
            let rows = unsent::page(&tables, (BUCKET, progress.link.id), Lane::New, 0, usize::MAX);
            waiting.extend(rows.into_iter().map(|row| (to, row)));
            marks.extend(links.mark(progress).map(|until| (to, until)));
        }
        let bucket: Option<ShardBucket> = rows::get(&tables, &key::shard_bucket(BUCKET));
        Self {
            hash: snapshot::state_hash(&tables),
            versions: versions.collect(),
            head: version::head(&tables, BUCKET, &target().key).map(|head| head.id),
            unsent: waiting,
            marks,
            crossed: bucket.and_then(|row| row.shared).map_or(0, |shared| shared.crossed),
            is_sound: invariants::check(&tables).is_empty(),
            tables,
            index,
            epoch,
        }
    }

    pub fn ids(&self) -> impl Iterator<Item = VersionId> {
        self.versions.iter().map(VersionEntry::id)
    }

    /// What a waiting version changes where it arrives, and what the answer changes here.
    pub fn transfer(&self, to: usize, id: VersionId) -> Option<(Change, Change)> {
        let (_, row) = self.unsent.iter().find(|(of, row)| (*of, row.version) == (to, id))?;
        let entry = self.versions.iter().find(|entry| entry.id() == id)?;
        let sent = Change::Sent { to, number: row.number, revision: row.revision };
        Some((Change::Take(portable(entry.clone()).encode()), sent))
    }

    fn apply(&self, change: &Change, now_ms: u64) -> Applied {
        let makes_id = matches!(change, Change::Put | Change::Delete | Change::Expire(_));
        let (mut tables, index) = (self.tables.clone(), self.index + u64::from(makes_id));
        let version = match append(&mut tables, index, now_ms, self.operation(change, index)) {
            Response::Put(put) => Some(put.version),
            Response::Deleted(deleted) => deleted.version,
            _ => None,
        };
        (Arc::new(Self::at(tables, index, self.epoch)), version)
    }

    fn operation(&self, change: &Change, index: u64) -> Operation {
        let (target, condition, digest) = (target(), Preconditions::default(), [0; 16]);
        let delete = |version| Operation::DeleteVersion {
            delete: DeleteVersion {
                target: target.clone(),
                owner: OWNER,
                version,
                condition: condition.clone(),
            },
            mode: DeleteMode::Plain,
        };
        match change {
            Change::Put => {
                let (etag, attributes, blob) =
                    (ETag::whole([1; 16]), Attributes::default(), self.blob(index));
                let (owner, checksum) = (OWNER, None);
                Operation::PutVersion(PutVersion {
                    target,
                    owner,
                    etag,
                    checksum,
                    attributes,
                    blob,
                    condition,
                    digest,
                })
            }
            Change::Delete => delete(None),
            Change::Remove(id) => delete(Some(VersionSelector::Id(*id))),
            Change::Expire(id) => {
                let (due, what) = (TimeMs(0), Expiring::Current(*id));
                Operation::Expire(Expire { target, owner: OWNER, due, what, tags: Vec::new() })
            }
            Change::Take(message) => {
                let entry = VersionEntry::decode(message).expect("it was encoded here");
                let name = entry
                    .id()
                    .to_bytes()
                    .into_iter()
                    .fold(0_u32, |name, byte| name.wrapping_mul(257).wrapping_add(byte.into()));
                let bytes = match entry {
                    VersionEntry::Object(_) => ReplicaBytes::Whole(self.blob(name.into())),
                    VersionEntry::DeleteMarker(_) => ReplicaBytes::Absent,
                };
                Operation::PutReplica(PutReplica {
                    target,
                    entry,
                    bytes,
                    tier: None,
                    is_new: true,
                    digest,
                    taken: None,
                    revival: Default::default(),
                    has_lock_history: false,
                })
            }
            &Change::Sent { to, number, revision } => {
                sent(to, vec![Delivery { lane: Lane::New, number, revision, refusal: None }])
            }
        }
    }

    /// New bytes, whose key follows from their version and not from the order of arrival.
    fn blob(&self, first_seq: u64) -> Blob {
        let copy = |seq| Location {
            backend: BACKENDS[0],
            key: BlobKey {
                generation: GENERATION,
                shard: SHARD,
                node: NODE,
                epoch: self.epoch,
                seq,
                form: BlobForm::Single,
            },
        };
        let mut copies = (first_seq..first_seq + 100).map(copy);
        let copy = copies.find(|copy| self.tables.get(&key::blob(*copy)).is_none());
        Blob {
            size_bytes: 1,
            crc64nvme: 0,
            copies: vec![copy.expect("a world has few blobs")],
            sealing: None,
            compression: None,
            block_checksums: Vec::new(),
        }
    }
}

fn append(tables: &mut MemTables, index: u64, now_ms: u64, operation: Operation) -> Response {
    let command =
        Command { group: SHARD, request: REQUEST, not_after: TimeMs(u64::MAX), operation };
    let entry = Entry { stamped_at: TimeMs(now_ms), commands: vec![command] };
    let response = apply_entry(tables, SHARD, index, &entry).pop();
    forget(tables, REQUEST);
    response.expect("every command has a response")
}

fn cluster(region: usize) -> ClusterId {
    ClusterId((region as u128).to_be_bytes())
}

fn target() -> Target {
    Target {
        bucket: BUCKET,
        bucket_generation: 1,
        key: ObjectKey::parse("k").expect("it is a key"),
    }
}

fn rule(to: usize) -> ReplicationRule {
    ReplicationRule {
        id: to.to_string(),
        is_enabled: true,
        priority: 0,
        filter: LifecycleFilter::default(),
        remote: to.to_string(),
        destination: BucketName::parse("photos").expect("it is a name"),
        storage_class: String::new(),
        sends_markers: true,
        sends_existing: false,
        restores_archives: false,
        sends_replica_changes: false,
        skips_kms: false,
        xml: String::new(),
        key_id: String::new(),
    }
}

/// The remote was heard after all else, so only the rows hold the mark back.
fn sent(to: usize, deliveries: Vec<Delivery>) -> Operation {
    let receipt = Receipt { history: 1, round: 0 };
    let heard = Some(Heard {
        cluster: cluster(to),
        receipt,
        at: TimeMs(u64::MAX),
        is_mending: false,
        put_back_at: TimeMs(0),
    });
    let contact = Contact { remote: to.to_string(), heard, ..Contact::default() };
    let (link, problem) = (rule(to).link(), String::new());
    let news = LinkNews {
        bucket: BUCKET,
        link,
        destination_id: BUCKET,
        problem,
        deliveries,
        taken: Vec::new(),
    };
    Operation::ReplicasSent(ReplicasSent { contact, links: vec![news] })
}
