//! What a front takes from another region, and what it refuses. Whole regions meet in `tests`.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::id::order::Writer;
use vaultaire_proto::level::REGIONS_LEVEL;
use vaultaire_proto::object::lock_history::LockHistory;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::region::{
    self, ProgressReport, RegionAnswer, RegionCall, RegionRequest, RemoteBucket, Replica,
};
use vaultaire_proto::row::link::Taken;
use vaultaire_proto::row::replication::Receipt;
use vaultaire_proto::row::tombstone::Revival;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{
    BucketName, Clock, ClusterId, Consistency, GroupId, ObjectKey, Operation, Response, TimeMs,
    UserId,
};

use crate::test_support::sign::{self, Keys};
use crate::test_support::world::{self, RealClock, TestRequest, World};

const SENDER: ClusterId = ClusterId([7; 16]);
const SOURCE: u64 = 0x50;
const VERSIONED: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const REPLICATE: &str = r#"{"Statement": [{"Effect": "Allow", "Action": "s3:Replicate*", "Resource": "arn:aws:s3:::*/*"}]}"#;

/// A region with Ann's versioned bucket, and the key of a region that sends to it.
struct Receiver {
    world: World,
    remote: Keys,
}

impl Receiver {
    async fn new() -> Self {
        let world = versioned().await;
        world.control(Operation::RaiseCommandLevel { command_level: REGIONS_LEVEL }).await;
        let remote = world::user(&world.catalog, "remote@eu").await;
        let id = world.get("/").by(&remote).await.expect(200).tag("ID").unwrap();
        let change = UserRulesChange::UserPolicy {
            user: UserId(id.parse().unwrap()),
            policy: REPLICATE.to_owned(),
        };
        assert_eq!(world.control(Operation::ChangeUserRules(change)).await, Response::Done);
        Self { world, remote }
    }

    fn put(&self, version: &Version, bytes: &str) -> TestRequest<'_> {
        self.put_for("ann", version, bytes)
    }

    fn put_for(&self, owner: &str, version: &Version, bytes: &str) -> TestRequest<'_> {
        let to = RemoteBucket {
            name: photos(),
            owner: owner.to_owned(),
            site_epoch: 0,
            acts_as_owner: false,
        };
        let entry = VersionEntry::Object(version.clone());
        let storage_class = String::new();
        let replica = Replica {
            key: key(),
            entry,
            number: 1,
            storage_class,
            is_new: true,
            source: SOURCE,
            key_id: None,
            revival: Revival::Never,
            has_lock_history: true,
            erased_in: Vec::new(),
        };
        self.ask(RegionRequest::Put { to, replica }, bytes)
    }

    fn ask(&self, request: RegionRequest, bytes: &str) -> TestRequest<'_> {
        let message = RegionCall { from: SENDER, request }.encode();
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let body = [&length[..], &message, bytes.as_bytes()].concat();
        self.world
            .post(&format!("/?replica={}", sign::hex_sha256(&message)))
            .body(body)
            .by(&self.remote)
    }

    async fn versions(&self) -> Vec<String> {
        self.world.get("/photos?versions").await.expect(200).tags("VersionId")
    }
}

fn photos() -> BucketName {
    BucketName::parse("photos").unwrap()
}

fn key() -> ObjectKey {
    ObjectKey::parse("k").unwrap()
}

async fn versioned() -> World {
    let world = World::with_bucket("photos").await;
    world.put("/photos?versioning").body(VERSIONED).await.expect(200);
    world
}

/// A version that a client has written in the other region, whose clock said `now`.
async fn written(bytes: &'static str, now: TimeMs) -> Version {
    let (world, fresh) = (versioned().await, Consistency::Linearizable);
    world.put("/photos/k").header("x-amz-meta-by", "ann").body(bytes).await.expect(200);
    let bucket = queries::bucket(&*world.catalog, fresh, photos()).await.unwrap().unwrap();
    let entry =
        queries::version(&*world.catalog, fresh, bucket.id, key(), None).await.unwrap().unwrap();
    let version = region::portable(entry).object().unwrap();
    let writer = Writer { cluster: SENDER, shard: GroupId(1), position: version.id, now };
    Version { id: writer.id_after(None), ..version }
}

#[tokio::test]
async fn a_replica_keeps_its_id_and_a_late_one_sorts_in_below() {
    let us = Receiver::new().await;
    let (old, new) = (written("old", TimeMs(1000)).await, written("new", TimeMs(2000)).await);
    for (version, bytes) in [(&new, "new"), (&old, "old"), (&new, "new")] {
        us.put(version, bytes).await.expect(200);
    }
    assert_eq!(us.versions().await, [new.id.to_string(), old.id.to_string()]);
    let read = us.world.get("/photos/k").await.expect(200);
    assert_eq!(read.bytes(), "new");
    assert_eq!(
        (read.header("x-amz-replication-status"), read.header("x-amz-meta-by")),
        ("REPLICA", "ann")
    );
}

#[tokio::test]
async fn a_sender_is_told_what_was_taken_last_from_the_sources_that_it_names() {
    let us = Receiver::new().await;
    let version = written("new", TimeMs(1000)).await;
    us.put(&version, "new").await.expect(200);
    let last = Taken { source: SOURCE, number: 1, version: version.id };
    for (source, expected) in [(SOURCE, vec![last]), (SOURCE + 1, Vec::new())] {
        let note = ProgressReport {
            shard: GroupId(1),
            shards: 1,
            receipt: Receipt::default(),
            sent_at: TimeMs(2000),
            recovery_points: Vec::new(),
            lost_at: TimeMs(0),
            sources: vec![source],
        };
        let answer = us.ask(RegionRequest::Note(note), "").await.expect(200);
        let answer = RegionAnswer::decode(&answer.bytes()).unwrap();
        assert!(matches!(answer, RegionAnswer::Noted { taken, .. } if taken == expected));
    }
}

#[tokio::test]
async fn a_write_sorts_above_a_replica_from_a_clock_that_is_ahead() {
    let us = Receiver::new().await;
    let ahead = written("ahead", RealClock.now().plus_ms(400 * 24 * 60 * 60 * 1000)).await;
    us.put(&ahead, "ahead").await.expect(200);
    let own = us.world.put("/photos/k").body("own").await.expect(200);
    assert_eq!(us.versions().await, [own.header("x-amz-version-id"), &ahead.id.to_string()]);
}

#[tokio::test]
async fn a_late_repeat_does_not_bring_back_what_was_removed() {
    let us = Receiver::new().await;
    let version = written("x", TimeMs(1000)).await;
    us.put(&version, "x").await.expect(200);
    us.world.delete(&format!("/photos/k?versionId={}", version.id)).await.expect(204);
    us.put(&version, "x").await.expect(200);
    assert_eq!(us.versions().await, [""; 0]);
}

#[tokio::test]
async fn a_bucket_policy_can_deny_other_regions_to_lift_a_legal_hold() {
    let us = Receiver::new().await;
    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    us.world.put("/photos?object-lock").body(lock).await.expect(200);
    let policy = r#"{"Statement": [{"Effect": "Deny", "Principal": "*",
        "Action": "s3:BypassGovernanceRetention", "Resource": "arn:aws:s3:::photos/*"}]}"#;
    us.world.put("/photos?policy").body(policy).await.expect(204);

    let mut lifted = written("x", TimeMs(1000)).await;
    let mut held = lifted.clone();
    held.attributes.guards.legal_hold = true;
    us.put(&held, "x").await.expect(200);

    let hold_changed = Some(vaultaire_proto::VersionId::last_at(TimeMs(2000)));
    lifted.set_lock_history(LockHistory { hold_changed, ..LockHistory::default() });
    us.put(&lifted, "x").await.refused(403, "AccessDenied");

    us.world.delete("/photos?policy").await.expect(204);
    us.put(&lifted, "x").await.expect(200);
    us.world.delete(&format!("/photos/k?versionId={}", held.id)).await.expect(204);
}

#[tokio::test]
async fn what_is_no_true_replica_is_refused_and_changes_nothing() {
    let us = Receiver::new().await;
    let version = written("true", TimeMs(1000)).await;
    us.put(&version, "true").by(&us.world.ann).await.refused(403, "AccessDenied");
    us.put(&version, "true").by_nobody().await.refused(403, "AccessDenied");
    us.put_for("bob", &version, "true").await.refused(409, "InvalidBucketState");
    us.put(&version, "tree").await.refused(400, "BadDigest");
    us.put(&version, "tru").await.refused(400, "IncompleteBody");
    let mut swapped = us.put(&version, "true");
    swapped.uri = format!("/?replica={}", sign::hex_sha256(b"another message"));
    swapped.await.refused(400, "InvalidArgument");
    let after_2100 = vaultaire_proto::VersionId::from_bytes([0xff; 16]);
    us.put(&Version { id: after_2100, ..version.clone() }, "true")
        .await
        .refused(400, "InvalidArgument");
    assert_eq!(us.versions().await, [""; 0]);
    us.put(&version, "true").await.expect(200);
}

#[tokio::test]
async fn rules_that_cannot_be_kept_are_refused_with_the_reason() {
    let world = World::with_bucket("photos").await;
    let rule = |inner: &str| {
        format!(
            "<Rule><ID>a</ID><Status>Enabled</Status>{inner}<Destination><Bucket>arn:aws:s3:::photos</Bucket></Destination></Rule>"
        )
    };
    let role = "arn:aws:iam::000000000000:role/us";
    let by_tag = "<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>\
        <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>";
    for (role, rules, code, told) in [
        (role, rule(""), "InvalidRequest", "Versioning must be 'Enabled' on the bucket"),
        ("us", rule(""), "InvalidArgument", "names no remote"),
        (role, rule("").repeat(2), "InvalidArgument", "must be unique"),
        (role, rule("").replace("arn:aws:s3:::", ""), "InvalidArgument", "Invalid bucket ARN"),
        (role, rule("").replace("Enabled", "enabled"), "MalformedXML", "Enabled or Disabled"),
        (role, rule(by_tag), "InvalidRequest", "Tag filter"),
    ] {
        let body = format!(
            "<ReplicationConfiguration><Role>{role}</Role>{rules}</ReplicationConfiguration>"
        );
        let message =
            world.put("/photos?replication").body(body).await.refused(400, code).tag("Message");
        assert!(
            message.as_ref().is_some_and(|message| message.contains(told)),
            "{told}: {message:?}"
        );
    }
    world.get("/photos?replication").await.refused(404, "ReplicationConfigurationNotFoundError");
}
