//! The one shard of a region: the real `apply` over tables in memory, and what the model reads of them.
//!
//! So that equivalent worlds are equal, a log index counts only the entries that make an id, and answers
//! are forgotten at once. A repeated transfer therefore meets the version itself.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;
use vaultaire_proto::catalog::{ListItem, ListVersions};
use vaultaire_proto::command::changes::{Guard, SetGuard};
use vaultaire_proto::command::replication::{
    Delivery, LinkChange, LinkNews, PutReplica, RemoveReplica, ReplicaBytes, ReplicasSent,
};
use vaultaire_proto::command::{
    ConfigureBucket, DeleteMode, DeleteVersion, Expire, Expiring, InitCluster, PutVersion, Target,
};
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::guards::{Retention, RetentionMode};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Attributes, Blob, Location, VersionEntry};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::region::portable;
use vaultaire_proto::row::lifecycle::LifecycleFilter;
use vaultaire_proto::row::link::{Contact, Heard, Lane, Unsent};
use vaultaire_proto::row::replication::{Receipt, ReplicationRule, ShardReplication};
use vaultaire_proto::row::tombstone::remote_bucket_id;
use vaultaire_proto::row::{BackendState, BucketPhase, ShardBucket, Versioning};
use vaultaire_proto::state::listing::merge::Listing;
use vaultaire_proto::state::{apply_entry, invariants, key, link, rows, snapshot, version};
use vaultaire_proto::stored::Stored;
use vaultaire_proto::tables::{MemTables, Reader};
use vaultaire_proto::{
    BlobKey, BucketId, BucketName, ClusterId, Command, ETag, Entry, EpochId, NodeId, ObjectKey,
    Operation, Preconditions, RequestId, Response, TimeMs, UserId, VersionId,
};

use crate::shard::{BACKENDS, GENERATION, SHARD, forget};

pub const BUCKET: BucketId = BucketId(1);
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
    ExpireNoncurrent(VersionId),
    ExpireMarker(VersionId),
    Hold(VersionId, bool),
    Retain {
        version: VersionId,
        is_compliance: bool,
        until_ms: u64,
    },
    /// Sets a rule for each other region, which also sends existing versions.
    Rules {
        generation: u64,
        is_enabled: bool,
    },
    ContinuePass {
        to: usize,
    },
    /// Another region answers that it has lost data so many times, and has this bucket.
    Heard {
        to: usize,
        losses: u64,
        bucket: BucketId,
    },
    /// A version and its unsent row, both encoded.
    Take {
        message: Vec<u8>,
        row: Vec<u8>,
    },
    /// The encoded unsent row of a removal.
    TakeRemoval {
        from: usize,
        row: Vec<u8>,
    },
    Sent {
        to: usize,
        /// Otherwise a pass has queued the row.
        is_new: bool,
        number: u64,
        revision: u64,
    },
}

#[derive(Debug)]
pub struct Site {
    /// Its own number, and how many regions there are.
    place: (usize, usize),
    tables: MemTables,
    hash: u128,
    index: u64,
    epoch: EpochId,
    /// As a list shows them.
    pub versions: Vec<VersionEntry>,
    pub head: Option<VersionId>,
    /// These two with the region that they are about.
    pub unsent: Vec<(usize, Lane, Unsent)>,
    pub recovery_points: Vec<(usize, TimeMs)>,
    /// The regions for which a pass has more versions to look at.
    pub passes: Vec<usize>,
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
        let Self { place, mut tables, epoch, .. } = Self::without_rules(own, regions);
        let rules = others(place).map(rule).collect();
        let replication = ShardReplication { generation: 1, rules, is_mirrored: false };
        let configure = Operation::ConfigureReplication { bucket: BUCKET, replication };
        let contacts = others(place).map(|to| sent(to, (0, BUCKET), Vec::new()));

        for operation in [configure].into_iter().chain(contacts) {
            let response = append(&mut tables, FOUNDED, 0, operation);
            assert!(!matches!(response, Response::Rejected(_)), "{response:?}");
        }
        Self::at(place, tables, FOUNDED, epoch)
    }

    /// The same with an empty, versioned bucket that does not replicate.
    pub fn without_rules(own: usize, regions: usize) -> Self {
        let (region, token_key) = (own.to_string(), Vec::new());
        let init = InitCluster {
            cluster: cluster(own),
            generation: GENERATION,
            shards: 1,
            region,
            token_key,
        };
        let (phase, versioning) = (BucketPhase::Open, Versioning::Enabled);
        let founding = [
            Operation::InitCluster(init),
            // From this entry on, a shard behaves as one of the current command level.
            Operation::TrackMoveSources,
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
        ];
        let mut tables = MemTables::default();
        for operation in founding {
            let response = append(&mut tables, FOUNDED, 0, operation);
            assert!(!matches!(response, Response::Rejected(_)), "{response:?}");
        }
        match append(&mut tables, FOUNDED, 0, Operation::OpenEpoch { node: NODE, incarnation: 1 }) {
            Response::EpochOpened { epoch, .. } => Self::at((own, regions), tables, FOUNDED, epoch),
            other => panic!("{other:?}"),
        }
    }

    fn at(place: (usize, usize), tables: MemTables, index: u64, epoch: EpochId) -> Self {
        let list = ListVersions { bucket: BUCKET, limit: 1000, ..ListVersions::default() };
        let versions = list.page(&tables).items.into_iter().filter_map(|item| match item {
            ListItem::Entry(listed) => Some(listed.entry),
            ListItem::Prefix(_) => None,
        });
        let (links, mut waiting, mut recovery_points) =
            (link::progress(&tables, None), Vec::new(), Vec::new());
        let mut passes = Vec::new();
        for progress in &links.links {
            let to = progress.link.remote.parse().expect("a region is named by its number");
            for lane in [Lane::New, Lane::Existing] {
                let rows =
                    rows::unsent::page(&tables, (BUCKET, progress.link.id), lane, 0, usize::MAX);
                waiting.extend(rows.into_iter().map(|row| (to, lane, row)));
            }
            passes.extend(progress.link.is_passing().then_some(to));
            recovery_points.extend(links.recovery_point(progress).map(|until| (to, until)));
        }
        let bucket: Option<ShardBucket> = rows::get(&tables, &key::shard_bucket(BUCKET));
        Self {
            hash: snapshot::state_hash(&tables),
            versions: versions.collect(),
            head: version::head(&tables, BUCKET, &target().key).map(|head| head.id),
            unsent: waiting,
            recovery_points,
            passes,
            place,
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
        let (_, lane, row) =
            self.unsent.iter().find(|(of, _, row)| (*of, row.version) == (to, id))?;
        let is_new = *lane == Lane::New;
        let sent = Change::Sent { to, is_new, number: row.number, revision: row.revision };

        if row.removal.is_some() {
            return Some((Change::TakeRemoval { from: self.place.0, row: row.encode() }, sent));
        }

        let entry = self.versions.iter().find(|entry| entry.id() == id)?;
        let message = portable(entry.clone()).encode();
        Some((Change::Take { message, row: row.encode() }, sent))
    }

    /// What it has last heard of another region: its number of losses, and its bucket.
    fn heard_of(&self, to: usize) -> (u64, BucketId) {
        let links = link::progress(&self.tables, None);
        let contact = links.contacts.iter().find(|contact| contact.remote == to.to_string());
        let progress = links.links.iter().find(|progress| progress.link.id == rule(to).link());

        let history = contact.and_then(|contact| contact.heard).map(|heard| heard.receipt.history);
        let bucket = progress.and_then(|progress| progress.link.destination_id);
        (history.map_or(0, |history| history - 1), bucket.unwrap_or(BUCKET))
    }

    fn apply(&self, change: &Change, now_ms: u64) -> Applied {
        let makes_id = matches!(
            change,
            Change::Put
                | Change::Delete
                | Change::Expire(_)
                | Change::Hold(..)
                | Change::Retain { .. }
        );
        let (mut tables, index) = (self.tables.clone(), self.index + u64::from(makes_id));
        let version = match append(&mut tables, index, now_ms, self.operation(change, index)) {
            Response::Put(put) => Some(put.version),
            Response::Deleted(deleted) => deleted.version,
            _ => None,
        };
        (Arc::new(Self::at(self.place, tables, index, self.epoch)), version)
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
            Change::Expire(id) => expire(Expiring::Current(*id)),
            Change::ExpireNoncurrent(id) => expire(Expiring::Noncurrent(*id)),
            Change::ExpireMarker(id) => expire(Expiring::Marker(*id)),
            &Change::Hold(version, is_on) => set_guard(version, Guard::LegalHold(is_on)),
            &Change::Retain { version, is_compliance, until_ms } => {
                let mode = if is_compliance {
                    RetentionMode::Compliance
                } else {
                    RetentionMode::Governance
                };
                let retention = Retention { mode, until: TimeMs(until_ms) };
                set_guard(version, Guard::Retention(Some(retention)))
            }
            &Change::Rules { generation, is_enabled } => {
                let id = generation.to_string();
                let rule = |to| ReplicationRule {
                    id: id.clone(),
                    is_enabled,
                    sends_existing: true,
                    ..rule(to)
                };
                let rules = others(self.place).map(rule).collect();
                let replication = ShardReplication { generation, rules, is_mirrored: false };
                Operation::ConfigureReplication { bucket: BUCKET, replication }
            }
            &Change::ContinuePass { to } => {
                let change = LinkChange::ContinuePass;
                Operation::ChangeLink { bucket: BUCKET, link: rule(to).link(), change }
            }
            &Change::Heard { to, losses, bucket } => sent(to, (losses, bucket), Vec::new()),
            Change::TakeRemoval { from, row } => {
                let row = Unsent::decode(row).expect("it was encoded here");
                Operation::RemoveReplica(RemoveReplica {
                    target,
                    version: row.version,
                    null: row.null,
                    removal: row.removal.expect("it is the row of a removal"),
                    sender: remote_bucket_id(cluster(*from), self.heard_of(*from).1),
                    owner: OWNER,
                    taken: None,
                    mirrored: None,
                })
            }
            Change::Take { message, row } => {
                let row = Unsent::decode(row).expect("it was encoded here");
                let entry = VersionEntry::decode(message).expect("it was encoded here");
                let name = entry
                    .id()
                    .to_bytes()
                    .into_iter()
                    .fold(0_u32, |name, byte| name.wrapping_mul(257).wrapping_add(byte.into()));
                let bytes = match entry {
                    VersionEntry::Object(_) if row.is_whole => {
                        ReplicaBytes::Whole(self.blob(name.into()))
                    }
                    VersionEntry::Object(_) | VersionEntry::DeleteMarker(_) => ReplicaBytes::Absent,
                };
                Operation::PutReplica(PutReplica {
                    target,
                    entry,
                    bytes,
                    tier: None,
                    is_new: true,
                    digest,
                    taken: None,
                    revival: row.revival,
                    has_lock_history: row.has_lock_history,
                    erased_in: row.erased_in.clone(),
                    keeps_locks: false,
                    ignores_quota: false,
                })
            }
            &Change::Sent { to, is_new, number, revision } => {
                let lane = if is_new { Lane::New } else { Lane::Existing };
                let delivery =
                    Delivery { lane, number, revision, refusal: None, is_missing: false };
                sent(to, self.heard_of(to), vec![delivery])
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
            blob_encryption: None,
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

fn expire(what: Expiring) -> Operation {
    let due = TimeMs(0);

    Operation::Expire(Expire { target: target(), owner: OWNER, due, what, tags: Vec::new() })
}

fn set_guard(id: VersionId, guard: Guard) -> Operation {
    let version = Some(VersionSelector::Id(id));

    Operation::SetGuard(SetGuard { target: target(), version, bypasses_governance: true, guard })
}

fn others((own, regions): (usize, usize)) -> impl Iterator<Item = usize> {
    (0..regions).filter(move |other| *other != own)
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
        sends_replica_changes: true,
        skips_kms: false,
        is_delegated: false,
        xml: String::new(),
        key_id: String::new(),
    }
}

/// The remote was heard after all else, so only the rows hold the recovery point back.
fn sent(
    to: usize,
    (losses, destination_id): (u64, BucketId),
    deliveries: Vec<Delivery>,
) -> Operation {
    let receipt = Receipt { history: 1 + losses, round: 0 };
    let heard = Some(Heard {
        cluster: cluster(to),
        receipt,
        at: TimeMs(u64::MAX),
        is_repairing: false,
        rolled_back_at: TimeMs(0),
    });
    let contact = Contact { remote: to.to_string(), heard, ..Contact::default() };
    let (link, problem) = (rule(to).link(), String::new());
    let news =
        LinkNews { bucket: BUCKET, link, destination_id, problem, deliveries, taken: Vec::new() };
    Operation::ReplicasSent(ReplicasSent { contact, links: vec![news] })
}
