//! A region of one shard, and the commands that its sender and its receiver propose.

use crate::catalog::{ListItem, ListVersions};
use crate::command::replication::{
    BeginReplica, Delivery, LinkChange, LinkNews, PutReplica, RemoveReplica, ReplicaBytes,
    ReplicasSent,
};
use crate::command::retries::RetryScope;
use crate::command::{CreateUpload, Expire, Expiring, Operation, PutPart, Target};
use crate::id::{BucketId, ClusterId, VersionId};
use crate::name::BucketName;
use crate::object::replication_status::ReplicationStatus;
use crate::object::selector::VersionSelector;
use crate::object::{Blob, Body, DeleteMarker, Version, VersionEntry};
use crate::region::portable;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Versioning;
use crate::row::lifecycle::LifecycleFilter;
use crate::row::link::{Contact, Heard, Lane, Link, LinkProgress, Links, Taken, Unsent};
use crate::row::mirror::MirroredRemoval;
use crate::row::replication::{
    self, RecoveryPoint, RecoveryPointNote, ReplicationRule, ShardReplication,
};
use crate::row::tombstone::remote_bucket_id;
use crate::state::listing::merge::Listing;
use crate::state::tests::control::Control;
use crate::state::tests::shard::{BUCKET, SHARD, Shard, USER};
use crate::state::{invariants, key, link, remote, rows, tombstone, version};
use crate::time::TimeMs;

pub const NAMES: [&str; 3] = ["eu", "us", "ap"];
/// More rounds of transfers and notes than any test needs.
const ROUNDS_MAX: usize = 20;

#[derive(Clone)]
pub struct Site {
    pub name: &'static str,
    pub shard: Shard,
    pub control: Control,
    /// The id that it tells others its bucket has.
    pub bucket: BucketId,
    /// Whether its bucket policy denies other regions to weaken locks.
    pub keeps_locks: bool,
    /// Whether it commits replicas as a node does once all nodes have command level 23.
    pub scopes_retries: bool,
    cluster: ClusterId,
}

/// A row, with its version as the sender has read it.
#[derive(Clone, Debug)]
pub struct Parcel {
    pub lane: Lane,
    pub row: Unsent,
    /// For a removal, it only has the ID.
    pub entry: VersionEntry,
    source: u64,
    sender: u64,
    mirrored: Option<MirroredRemoval>,
}

impl Parcel {
    pub fn arrived(&self) -> Delivery {
        let Unsent { number, revision, .. } = self.row;
        Delivery { lane: self.lane, number, revision, refusal: None, is_missing: false }
    }

    pub fn refused(&self) -> Delivery {
        Delivery { refusal: Some("no".to_owned()), ..self.arrived() }
    }
}

/// A rule that sends all that can be sent, except what was there before.
pub fn rule(remote: &str) -> ReplicationRule {
    ReplicationRule {
        id: remote.to_owned(),
        is_enabled: true,
        priority: 0,
        filter: LifecycleFilter::default(),
        remote: remote.to_owned(),
        destination: BucketName::parse("photos").unwrap(),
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

pub fn with_existing(remote: &str) -> ReplicationRule {
    ReplicationRule { sends_existing: true, ..rule(remote) }
}

/// What clients and operators do.
impl Site {
    pub fn new(name: &'static str, versioning: Versioning) -> Self {
        let cluster = ClusterId([name.as_bytes()[0]; 16]);
        let shard = Shard::of_cluster(cluster, versioning);
        Self {
            name,
            shard,
            control: Control::new(),
            bucket: BUCKET,
            keeps_locks: false,
            scopes_retries: false,
            cluster,
        }
    }

    pub fn with_rules(name: &'static str, rules: Vec<ReplicationRule>) -> Self {
        let mut site = Self::new(name, Versioning::Enabled);
        site.set_rules(rules);
        site
    }

    pub fn set_rules(&mut self, rules: Vec<ReplicationRule>) {
        self.configure(rules, false);
    }

    pub fn configure(&mut self, rules: Vec<ReplicationRule>, is_mirrored: bool) {
        let replication =
            ShardReplication { generation: self.shard.generation, rules, is_mirrored };
        self.shard.done(Operation::ConfigureReplication { bucket: BUCKET, replication });
    }

    pub fn wait_ms(&mut self, ms: u64) {
        self.shard.now = self.shard.now.plus_ms(ms);
    }

    pub fn put(&mut self, key: &str) -> VersionId {
        let put = self.shard.put_of(key);
        match self.shard.apply(Operation::PutVersion(put)) {
            Response::Put(put) => put.version,
            other => panic!("{other:?}"),
        }
    }

    pub fn hide(&mut self, key: &str) -> VersionId {
        self.delete(key, None)
    }

    pub fn delete(&mut self, key: &str, version: Option<VersionSelector>) -> VersionId {
        match self.shard.apply(self.shard.delete(key, version)) {
            Response::Deleted(deleted) => deleted.version.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub fn tag(&mut self, key: &str, version: Option<VersionSelector>, value: &str) {
        let (target, tags) = (self.shard.target(key), vec![("t".to_owned(), value.to_owned())]);
        self.shard.done(Operation::SetTags { target, version, tags, if_source: None });
    }

    /// Returns the marker that was made, or the version that was removed.
    pub fn expire(&mut self, key: &str, what: Expiring) -> Result<VersionId, Rejection> {
        let (target, due) = (self.shard.target(key), TimeMs(0));
        let expire = Expire { target, owner: USER, due, what, tags: Vec::new() };
        match self.shard.apply(Operation::Expire(expire)) {
            Response::Deleted(deleted) => Ok(deleted.version.unwrap()),
            Response::Rejected(rejection) => Err(rejection),
            other => panic!("{other:?}"),
        }
    }

    /// Returns whether there is more to do.
    pub fn change(&mut self, remote: &str, change: LinkChange) -> bool {
        let link = rule(remote).link();
        match self.shard.apply(Operation::ChangeLink { bucket: BUCKET, link, change }) {
            Response::Pruned { more } => more,
            other => panic!("{other:?}"),
        }
    }
}

/// What they see.
impl Site {
    /// The versions of a key, as a list shows them: the newest first.
    pub fn versions(&self, key: &str) -> Vec<VersionEntry> {
        let (prefix, limit) = (key.to_owned(), 10_000);
        let list = ListVersions { bucket: BUCKET, prefix, limit, ..ListVersions::default() };
        let listed = list.page(&self.shard.tables).items.into_iter();
        listed
            .filter_map(|item| match item {
                ListItem::Entry(listed) if listed.key.as_str() == key => Some(listed.entry),
                _ => None,
            })
            .collect()
    }

    pub fn ids(&self, key: &str) -> Vec<VersionId> {
        self.versions(key).iter().map(VersionEntry::id).collect()
    }

    pub fn head(&self, key: &str) -> Option<VersionId> {
        version::head(&self.shard.tables, BUCKET, &self.shard.target(key).key).map(|head| head.id)
    }

    pub fn progress(&self, remote: &str) -> (Links, LinkProgress) {
        let links = link::progress(&self.shard.tables, Some(BUCKET));
        let progress = links.links.iter().find(|one| one.link.remote == remote).unwrap().clone();
        (links, progress)
    }

    pub fn link(&self, remote: &str) -> Link {
        self.progress(remote).1.link
    }

    /// The recovery point as the region that sends knows it.
    pub fn recovery_point(&self, remote: &str) -> Option<TimeMs> {
        let (links, progress) = self.progress(remote);
        links.recovery_point(&progress)
    }

    /// The recovery point as the region that receives knows it.
    pub fn recovery_point_from(&self, sender: &str) -> Option<RecoveryPoint> {
        let notes = remote::notes(&self.control.tables);
        let mut recovery_points = replication::recovery_points(&notes).into_iter();
        recovery_points.find_map(|(name, recovery_point)| {
            (name == sender && recovery_point.bucket == self.bucket).then_some(recovery_point)
        })
    }

    pub fn check(&self) {
        assert_eq!(invariants::check(&self.shard.tables), Vec::<String>::new(), "{}", self.name);
    }
}

/// What regions do with each other.
impl Site {
    pub fn parcels(&self, remote: &str, lane: Lane) -> Vec<Parcel> {
        let (tables, source) = (&self.shard.tables, self.link(remote).source(self.cluster, SHARD));
        let parcel = |row: Unsent| {
            let selector = VersionSelector::of(row.version, row.null);
            let entry = match version::find(tables, BUCKET, &row.key, selector) {
                Some(VersionEntry::Object(one)) => {
                    VersionEntry::Object(version::with_parts(tables, one))
                }
                Some(marker) => marker,
                None => VersionEntry::DeleteMarker(DeleteMarker {
                    id: row.version,
                    null: row.null,
                    alias: None,
                    owner: USER,
                    modified: row.queued_at,
                    replication: ReplicationStatus::Unasked,
                    mirror: Default::default(),
                }),
            };
            let sender = remote_bucket_id(self.cluster, self.bucket);
            let mirrored =
                tombstone::find(tables, BUCKET, &row.key, row.version).and_then(|row| row.mirrored);
            Parcel { lane, row, entry: portable(entry), source, sender, mirrored }
        };
        let rows = rows::unsent::page(tables, (BUCKET, rule(remote).link()), lane, 0, usize::MAX);
        rows.into_iter().map(parcel).collect()
    }

    pub fn take(&mut self, parcel: &Parcel) -> Response {
        self.take_into(BUCKET, parcel)
    }

    pub fn take_into(&mut self, bucket: BucketId, parcel: &Parcel) -> Response {
        let target = Target { bucket, ..self.shard.target(parcel.row.key.as_str()) };
        let Unsent { number, version, null, revival, has_lock_history, .. } = parcel.row;
        let taken = Some(Taken { source: parcel.source, number, version });
        if let Some(removal) = parcel.row.removal {
            let sender = parcel.sender;
            let remove = RemoveReplica {
                target,
                version,
                null,
                removal,
                sender,
                owner: USER,
                taken,
                mirrored: parcel.mirrored.clone(),
            };
            return self.shard.apply(Operation::RemoveReplica(remove));
        }

        let bytes = match &parcel.entry {
            VersionEntry::Object(version) if parcel.row.is_whole => self.store(&target, version),
            _ => ReplicaBytes::Absent,
        };
        let (entry, is_new) = (parcel.entry.clone(), parcel.lane == Lane::New);
        let put = PutReplica {
            target,
            entry,
            bytes,
            tier: None,
            is_new,
            digest: [0; 16],
            taken,
            revival,
            has_lock_history,
            erased_in: parcel.row.erased_in.clone(),
            keeps_locks: self.keeps_locks,
            ignores_quota: false,
        };

        let scope = self.scopes_retries.then_some(RetryScope::Proposal { attempt: None });
        self.shard
            .apply(scope.into_iter().fold(Operation::PutReplica(put), Operation::with_retry_scope))
    }

    fn store(&mut self, target: &Target, version: &Version) -> ReplicaBytes {
        let Body::Parts(parts) = &version.body else {
            return ReplicaBytes::Whole(self.shard.blob());
        };
        let attributes = version.attributes.clone();
        let upload = CreateUpload {
            target: target.clone(),
            owner: USER,
            attributes,
            checksum: None,
            policy_facts: String::new(),
        };
        let begin = Operation::BeginReplica(BeginReplica { upload, version: version.id });
        let Response::UploadCreated { upload } = self.shard.apply(begin) else {
            panic!("no upload")
        };
        for part in parts {
            let (target, number, md5) = (target.clone(), part.number, part.md5);
            let blob = Blob { size_bytes: part.blob.size_bytes, ..self.shard.blob() };
            let put = PutPart {
                target,
                upload,
                number,
                md5,
                checksum: None,
                blob,
                digest: md5,
                ignores_quota: false,
            };
            let put = self.shard.apply(Operation::PutPart(put));
            assert!(matches!(put, Response::PartPut { .. }), "{put:?}");
        }
        ReplicaBytes::Uploaded { parts: parts.len() as u16 }
    }

    /// Takes a parcel that nothing is wrong with. New tags do not bring an unknown version.
    pub fn accept(&mut self, parcel: &Parcel) -> Delivery {
        match self.take(parcel) {
            Response::Replicated { .. } => {}
            Response::Rejected(Rejection::NoSuchVersion) if !parcel.row.is_whole => {
                return Delivery { is_missing: parcel.row.reports_absence, ..parcel.arrived() };
            }
            other => panic!("{} answers {other:?} to {parcel:?}", self.name),
        }
        parcel.arrived()
    }

    /// Sends a note, and returns the command that records its answer.
    pub fn exchange(&self, to: &mut Self, deliveries: Vec<Delivery>) -> Operation {
        let (links, progress) = self.progress(to.name);
        let (link, at) = (&progress.link, self.shard.now.max(links.clock));
        let counts = !link.is_copying() && link.destination_id == Some(to.bucket);
        let until = links.recovery_point(&progress).filter(|_| counts);
        let note = RecoveryPointNote {
            sender: self.name.to_owned(),
            cluster: self.cluster,
            shard: SHARD,
            shards: 1,
            receipt: links.heard(to.name).map(|heard| heard.receipt).unwrap_or_default(),
            sent_at: at,
            noted_at: TimeMs(0),
            recovery_points: vec![RecoveryPoint {
                bucket: to.bucket,
                until,
                except: link.except(),
            }],
            lost_at: links.contact(to.name).map(|contact| contact.lost_at).unwrap_or_default(),
            rolled_back_at: TimeMs(0),
            silent_from: TimeMs(0),
            silent_until: TimeMs(0),
        };
        to.control.now += 1;
        let Response::Noted { receipt } = to.control.run(Operation::NoteRecoveryPoints(note))
        else {
            panic!("no receipt")
        };
        let rolled_back_at =
            replication::rolled_back_at(&remote::notes(&self.control.tables), to.cluster);
        let heard =
            Some(Heard { cluster: to.cluster, receipt, at, is_repairing: false, rolled_back_at });
        let (remote, problem) = (to.name.to_owned(), String::new());
        let news = LinkNews {
            bucket: BUCKET,
            link: link.id,
            destination_id: to.bucket,
            problem: String::new(),
            deliveries,
            taken: Vec::new(),
        };
        let contact = Contact { remote, heard, problem, ..Contact::default() };
        Operation::ReplicasSent(ReplicasSent { contact, links: vec![news] })
    }

    pub fn note(&mut self, to: &mut Self, deliveries: Vec<Delivery>) {
        let sent = self.exchange(to, deliveries);
        self.shard.done(sent);
    }

    pub fn fail_to_reach(&mut self, remote: &str) {
        let problem = "unreachable".to_owned();
        let contact = Contact { remote: remote.to_owned(), problem, ..Contact::default() };
        self.shard.done(Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() }));
    }

    /// The first note of a shipment, which asks what was taken last.
    pub fn make_contact(&mut self, to: &mut Self) {
        let row_key = key::taken(BUCKET, self.link(to.name).source(self.cluster, SHARD));
        let Operation::ReplicasSent(mut sent) = self.exchange(to, Vec::new()) else {
            panic!("no news")
        };
        sent.links[0].taken.extend(rows::get::<Taken>(&to.shard.tables, &row_key));
        self.shard.done(Operation::ReplicasSent(sent));
    }

    /// Sends until only what is failed or held waits, and tells the recovery point. Returns how many rows went.
    pub fn send_all(&mut self, to: &mut Self) -> usize {
        self.make_contact(to);
        let mut sent = 0;
        for _ in 0..ROUNDS_MAX {
            self.change(to.name, LinkChange::ContinuePass);
            let parcels =
                [Lane::New, Lane::Existing].map(|lane| self.parcels(to.name, lane)).concat();
            let deliveries = parcels.iter().map(|parcel| to.accept(parcel)).collect();
            self.wait_ms(1);
            self.note(to, deliveries);
            sent += parcels.len();
            if parcels.is_empty() && !self.link(to.name).is_copying() {
                self.check();
                to.check();
                return sent;
            }
        }
        panic!("{} never ends sending to {}", self.name, to.name)
    }

    /// Goes back to a copy of its files. The time of its machines goes on.
    pub fn rollback(&mut self, copy: &Self) {
        let (now, control_now) = (self.shard.now, self.control.now);
        *self = copy.clone();
        (self.shard.now, self.control.now) = (now, control_now);
    }
}
