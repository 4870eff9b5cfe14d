//! Verification over the real state machine in memory: it finds what is wrong, and nothing else.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tokio::sync::mpsc;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::PutCopy;
use vaultaire_proto::row::{BackendState, BlobState, Versioning};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BackendKey, Consistency, GroupId, Operation, Response};
use vaultaire_runtime::admin::{FindingKind, VerifyCheckpoint, VerifySummary};
use vaultaire_runtime::config::settings::GcSettings;
use vaultaire_storage::backend::{Backend, BlobAttributes, one_chunk_stream};
use vaultaire_storage::envelope::Envelope;
use vaultaire_storage::pipeline::blocks::BlockHasher;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};

use crate::backends::blob_label;
use crate::data::DataContext;
use crate::garbage::collector::Collector;
use crate::garbage::sweep::Sweeper;
use crate::repair::damage_records;
use crate::tiers::mover::tests::Tiers;
use crate::verify::rows::Unchecked;
use crate::verify::{Event, Events, Finding, Options, Verifier};
use crate::world::TestCluster;

fn quick() -> GcSettings {
    GcSettings {
        upload_grace_ms: 1000,
        drain_ms: 500,
        resweep_ms: Vec::new(),
        ..GcSettings::default()
    }
}

fn verifier(context: &DataContext, options: Options, events: Events) -> Verifier {
    let DataContext { proposer, registry, targets, .. } = context.clone();
    Verifier::new(proposer, registry, targets, options, events)
}

async fn verify(world: &TestCluster) -> (VerifySummary, Vec<Finding>) {
    run(world, Options { checksums: true, ..Options::default() }).await
}

async fn run(world: &TestCluster, options: Options) -> (VerifySummary, Vec<Finding>) {
    let (events, mut received) = mpsc::channel(64);
    let context = &world.context;
    let verifier = verifier(context, options, events);
    let running = tokio::spawn(verifier.run());
    let (mut findings, mut summary) = (Vec::new(), None);
    while let Some(event) = received.recv().await {
        match event.unwrap() {
            Event::Progress(_) | Event::Checkpoint(_) => {}
            Event::Finding(finding) => findings.push(finding),
            Event::Summary(last) => assert!(summary.replace(last).is_none(), "one summary"),
        }
    }
    running.await.unwrap().unwrap();
    (summary.unwrap(), findings)
}

/// The checkpoints of a check that begins at `saved`, each with the findings before it, and its result.
async fn run_from(
    world: &TestCluster,
    saved: &VerifyCheckpoint,
) -> (Vec<(VerifyCheckpoint, usize)>, VerifySummary, Vec<Finding>) {
    let (events, mut received) = mpsc::channel(64);
    let options = Options { checksums: true, ..Options::default() };
    tokio::spawn(verifier(&world.context, options, events).continuing(saved).unwrap().run());

    let mut checkpoints = Vec::new();
    let mut findings = Vec::new();
    loop {
        match received.recv().await.unwrap().unwrap() {
            Event::Progress(_) => {}
            Event::Finding(finding) => findings.push(finding),
            Event::Checkpoint(reached) => checkpoints.push((*reached, findings.len())),
            Event::Summary(summary) => {
                return (checkpoints, VerifySummary { duration_ms: 0, ..summary }, findings);
            }
        }
    }
}

/// Stores a key under our prefix that no node writes.
async fn put_foreign_key(world: &TestCluster) {
    let cluster = world.context.proposer.catalog().cluster().cluster;
    let key = BackendKey::parse(&format!("w/{cluster}/notes")).unwrap();
    let body = one_chunk_stream("x".into());
    world.backend.put(&key, &BlobAttributes::default(), None, body).await.unwrap();
}

#[tokio::test]
async fn a_sound_cluster_is_sound_while_uploads_and_garbage_are_about() {
    let world = TestCluster::new(quick()).await;
    world.put("a", b"0123456789").await;
    world.put("a", b"01234567").await;
    world.upload(b"under way").await;
    let (summary, findings) = verify(&world).await;
    assert!(findings.is_empty(), "{findings:?}");
    assert_eq!((summary.objects, summary.blobs, summary.checked_bytes), (1, 1, 8));
    assert_eq!(summary.unswept, 1, "the upload under way: {summary:?}");
}

#[tokio::test]
async fn every_version_counts_once() {
    let mut world = TestCluster::new(quick()).await;
    world.put("older", b"from before").await;
    world.put("former", b"from before").await;
    let versioning =
        Operation::SetVersioning { bucket: world.bucket.id, versioning: Versioning::Enabled };
    let proposer = &world.context.proposer;
    let row = match proposer.commit(GroupId::CONTROL, versioning).await.unwrap() {
        Response::Bucket(row) => row,
        other => panic!("{other:?}"),
    };
    world.bucket = settle_bucket(proposer.catalog(), row).await.unwrap();
    world.put("former", b"newer").await;
    world.put("new", b"newer").await;
    let (summary, findings) = verify(&world).await;
    assert!(findings.is_empty(), "{findings:?}");
    assert_eq!((summary.objects, summary.blobs), (4, 4), "{summary:?}");
}

#[tokio::test(start_paused = true)]
async fn a_check_has_the_same_result_from_each_of_its_checkpoints() {
    for is_backend_absent in [false, true] {
        let world = TestCluster::new(quick()).await;
        let cluster = world.context.proposer.catalog().cluster().cluster;
        put_foreign_key(&world).await;

        for number in 0..queries::PAGE + 200 {
            let copy = world.put(&number.to_string(), b"bytes").await;
            if number % 300 == 0 {
                world.backend.delete(&copy.key.backend_key(cluster)).await.unwrap();
            }
        }
        if is_backend_absent {
            world.context.registry.remove(world.backend.id()).unwrap();
        }

        let (checkpoints, summary, findings) = run_from(&world, &VerifyCheckpoint::default()).await;
        assert!(checkpoints.len() >= 4 && !findings.is_empty());

        for (checkpoint, reported) in checkpoints {
            let (_, resumed, later) = run_from(&world, &checkpoint).await;
            assert_eq!(resumed, summary, "{checkpoint:?}");
            assert_eq!(later.len(), findings.len() - reported, "{checkpoint:?}");
        }
    }
}

#[tokio::test]
async fn lost_bytes_are_dangling() {
    let world = TestCluster::new(quick()).await;
    let cluster = world.context.proposer.catalog().cluster().cluster;
    let lost = world.put("a/lost", b"bytes").await;
    world.backend.delete(&lost.key.backend_key(cluster)).await.unwrap();
    let (summary, findings) = verify(&world).await;
    assert_eq!((summary.dangling, findings.len()), (1, 1), "{findings:?}");
    let finding = &findings[0];
    assert_eq!((finding.kind, finding.bucket.as_str()), (FindingKind::Dangling, "photos"));
    assert_eq!((finding.object_key.as_str(), finding.backend.as_str()), ("a/lost", "memory"));

    // A restart before the repair must not forget it.
    assert!(damage_records::is_recorded(world.context.proposer.catalog(), lost).await.unwrap());
}

#[tokio::test]
async fn recorded_damage_is_reported_until_a_check_has_read_the_copy() {
    let world = TestCluster::new(quick()).await;
    let copy = world.put("a/damaged", b"bytes").await;
    damage_records::set(&world.context.proposer, copy, true).await.unwrap();

    let (summary, findings) = run(&world, Options::default()).await;
    assert_eq!(summary.checksum_mismatches, 1, "{findings:?}");
    assert_eq!(findings[0].object_key, "a/damaged");

    assert!(verify(&world).await.1.is_empty());
    assert!(run(&world, Options::default()).await.1.is_empty());
}

#[tokio::test(start_paused = true)]
async fn copies_that_cannot_be_asked_for_are_counted_in_one_finding() {
    let world = TestCluster::new(quick()).await;
    for key in ["a", "b", "c"] {
        world.put(key, b"bytes").await;
    }
    world.context.registry.remove(world.backend.id()).unwrap();
    let (summary, findings) = verify(&world).await;
    assert_eq!((summary.blobs, summary.unreadable, findings.len()), (3, 3, 1), "{findings:?}");
    let finding = &findings[0];
    assert_eq!((finding.kind, finding.unchecked_copies), (FindingKind::Unreadable, 3));
    assert!(!finding.backend.is_empty() && finding.backend_key.is_empty(), "{finding:?}");
}

#[tokio::test(start_paused = true)]
async fn the_finding_of_a_lost_backend_names_the_command_that_lists_its_versions() {
    let world = TestCluster::new(quick()).await;
    world.put("a", b"bytes").await;

    let backend = world.backend.id();
    let lose = Operation::SetBackendState { backend, state: BackendState::Lost };
    world.context.proposer.commit_accepted("it", GroupId::CONTROL, lose).await.unwrap();
    world.context.registry.remove(backend).unwrap();

    let (_, findings) = verify(&world).await;
    let command = format!("`vaultaire backend losses memory#{backend}`");
    assert!(findings.iter().any(|finding| finding.detail.contains(&command)), "{findings:?}");
}

#[tokio::test(start_paused = true)]
async fn copies_that_went_during_the_check_are_not_reported() {
    let world = TestCluster::new(quick()).await;
    for (stays, findings) in [(true, vec![1]), (false, Vec::new())] {
        match stays {
            true => drop(world.put("a", b"bytes").await),
            false => world.delete("a").await,
        }
        let (events, mut received) = mpsc::channel(64);
        let options = Options { checksums: true, ..Options::default() };
        let context = &world.context;
        let mut verifier = verifier(context, options, events);
        let counted = Unchecked { copies: 2, why: "it was silent".to_owned() };
        verifier.unchecked.insert(world.backend.id(), counted);
        verifier.report_unchecked(&[]).await.unwrap();
        drop(verifier);
        let mut reported = Vec::new();
        while let Some(event) = received.recv().await {
            match event.unwrap() {
                Event::Finding(finding) => reported.push(finding.unchecked_copies),
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(reported, findings);
    }
}

#[tokio::test]
async fn changed_bytes_are_told_from_cut_ones() {
    let world = TestCluster::new(quick()).await;
    let cluster = world.context.proposer.catalog().cluster().cluster;
    for (key, bytes) in [("changed", b"bYtes".as_slice()), ("cut", b"byt")] {
        let location = world.put(key, b"bytes").await;
        let backend_key = location.key.backend_key(cluster);
        world.backend.delete(&backend_key).await.unwrap();
        let body = one_chunk_stream(bytes.to_vec().into());
        world.backend.put(&backend_key, &BlobAttributes::default(), None, body).await.unwrap();
    }
    let (summary, findings) = verify(&world).await;
    let mut found: Vec<_> =
        findings.iter().map(|finding| (finding.object_key.as_str(), finding.kind)).collect();
    found.sort_unstable_by_key(|(key, _)| *key);
    assert_eq!(
        found,
        [("changed", FindingKind::ChecksumMismatch), ("cut", FindingKind::SizeMismatch)]
    );
    assert_eq!((summary.checksum_mismatches, summary.size_mismatches), (1, 1));
}

#[tokio::test]
async fn what_no_sweep_will_find_is_an_orphan() {
    let world = TestCluster::new(quick()).await;
    world.put("a", b"bytes").await;
    world.close_epoch().await;
    world.clock.advance_ms(1000);
    for _ in 0..2 {
        Sweeper::new(1000).step(&world.context).await;
    }
    let (_, findings) = verify(&world).await;
    assert!(findings.is_empty(), "an epoch that is gone keeps its live blobs: {findings:?}");
    world.upload(b"a zombie of a swept epoch").await;
    put_foreign_key(&world).await;
    let (summary, findings) = verify(&world).await;
    assert_eq!((summary.orphans, summary.unswept), (2, 0), "{findings:?}");
    assert!(findings.iter().all(|finding| finding.kind == FindingKind::Orphan), "{findings:?}");
}

#[tokio::test]
async fn a_backend_that_is_gone_is_not_asked_for_its_keys() {
    let world = TestCluster::new(quick()).await;
    put_foreign_key(&world).await;
    assert_eq!(verify(&world).await.0.orphans, 1);
    let backend = world.backend.id();
    for state in [BackendState::Lost, BackendState::Removed] {
        let set = Operation::SetBackendState { backend, state };
        let proposer = &world.context.proposer;
        proposer.commit_accepted("it", GroupId::CONTROL, set).await.unwrap();
        let (summary, findings) = verify(&world).await;
        assert!(summary.orphans == 0 && findings.is_empty(), "{findings:?}");
    }
}

#[tokio::test]
async fn a_check_after_collection_finds_nothing_to_say() {
    let world = TestCluster::new(quick()).await;
    world.put("a", b"old").await;
    world.put("a", b"new").await;
    world.put("b", b"gone").await;
    world.delete("b").await;
    world.upload(b"abandoned").await;
    world.close_epoch().await;
    world.clock.advance_ms(2000);
    Collector::new(1000).step(&world.context).await;
    Sweeper::new(1000).step(&world.context).await;
    let (summary, findings) = verify(&world).await;
    assert!(findings.is_empty(), "{findings:?}");
    assert_eq!((summary.objects, summary.blobs, summary.unswept), (1, 1, 0));
    assert_eq!(world.backend.list("", None, 10).await.unwrap().len(), 1);
}

fn crc64nvme(bytes: &[u8]) -> u64 {
    let mut digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
    digests.update(bytes);
    digests.finish().crc64nvme.unwrap()
}

/// Other bytes of the same size and CRC-64, as anybody can make them: each bit changes the checksum in its
/// own way, whatever the other bits are.
fn twin(bytes: &[u8]) -> Vec<u8> {
    let mut other = bytes.to_vec();
    other[0] ^= 1;
    let (last, before) = (other.len() - 8, crc64nvme(&other));
    let flipped = |bits: u64| {
        let mut changed = other.clone();
        for (byte, flips) in changed[last..].iter_mut().zip(bits.to_le_bytes()) {
            *byte ^= flips;
        }
        changed
    };
    let mut basis: Vec<(u64, u64)> = Vec::new();
    let reduce = |basis: &[(u64, u64)], start: (u64, u64)| {
        basis.iter().fold(start, |(change, bits), (other, flips)| match change ^ other < change {
            true => (change ^ other, bits ^ flips),
            false => (change, bits),
        })
    };
    for bits in (0..64).map(|bit| 1 << bit) {
        let (change, bits) = reduce(&basis, (crc64nvme(&flipped(bits)) ^ before, bits));
        if change != 0 {
            basis.push((change, bits));
            basis.sort_unstable_by_key(|(change, _)| std::cmp::Reverse(*change));
        }
    }
    let (left, bits) = reduce(&basis, (before ^ crc64nvme(bytes), 0));
    assert_eq!(left, 0);
    flipped(bits)
}

#[tokio::test]
async fn only_the_same_bytes_take_the_place_of_missing_ones() {
    const PLANS: &[u8] = b"the plans of one tenant, and of nobody else";
    let world = TestCluster::new(quick()).await;
    let location = world.put("plans", PLANS).await;
    let cluster = world.context.proposer.catalog().cluster().cluster;
    world.backend.delete(&location.key.backend_key(cluster)).await.unwrap();
    let forged: &'static [u8] = twin(PLANS).leak();
    assert!(forged != PLANS && crc64nvme(forged) == crc64nvme(PLANS));
    world.upload(forged).await;
    world.close_epoch().await;
    let keep = Operation::RequireReconciliation;
    world.context.proposer.commit_accepted("it", GroupId::CONTROL, keep).await.unwrap();
    let options = Options { unswept: true, relinks: true, ..Options::default() };
    let (summary, findings) = run(&world, options).await;
    assert_eq!((summary.found_again, summary.dangling), (0, 1), "{findings:?}");

    let found = world.upload(PLANS).await.copies[0];
    let (summary, findings) = run(&world, options).await;
    assert_eq!((summary.found_again, summary.dangling), (1, 0), "{findings:?}");
    let row = queries::blob_row(world.context.proposer.catalog(), Consistency::Stale, found);
    assert!(matches!(row.await.unwrap().unwrap().state, BlobState::Live(_)));
}

#[tokio::test]
async fn block_checksums_are_added_only_from_intact_bytes() {
    static CONTENT: [u8; 100_000] = [7; 100_000];
    let world = TestCluster::new(quick()).await;
    let catalog = world.context.proposer.catalog();
    world.put("one block", b"bytes").await;
    let intact = world.put("intact", &CONTENT).await;

    let corrupt = world.put("corrupt", &CONTENT).await.key.backend_key(catalog.cluster().cluster);
    let other = one_chunk_stream(vec![8; CONTENT.len()].into());
    world.backend.delete(&corrupt).await.unwrap();
    world.backend.put(&corrupt, &Default::default(), None, other).await.unwrap();

    for (adds_block_checksums, expected) in [(false, (0, 2)), (true, (1, 1)), (true, (0, 1))] {
        let (found, _) = run(&world, Options { adds_block_checksums, ..Options::default() }).await;
        assert_eq!((found.block_checksums_added, found.blobs_without_block_checksums), expected);
    }

    let mut hasher = BlockHasher::for_object();
    hasher.update(&CONTENT);
    let blob = queries::blob_of(catalog, Consistency::Stale, intact.key.shard, intact).await;
    assert_eq!(blob.unwrap().unwrap().block_checksums, hasher.finish());
}

#[tokio::test]
async fn neither_a_corrupt_copy_nor_a_renamed_object_is_relinked() {
    let world = TestCluster::new(quick()).await;
    let context = &world.context;
    let catalog = context.proposer.catalog();
    let cluster = catalog.cluster().cluster;

    let lost = world.put("a", b"bytes").await;
    let blob =
        queries::blob_of(catalog, Consistency::Stale, lost.key.shard, lost).await.unwrap().unwrap();
    let names = BlobAttributes { key: "a".to_owned(), ..Default::default() };
    let moved = blob_label::complete(context, (&blob, lost), names).await.unwrap();
    let envelope = Some(Envelope::of(&blob, context.proposer.clock().now().plus_ms(1000)));
    let renamed = BlobAttributes { key: "b".to_owned(), envelope, ..Default::default() };
    world.backend.delete(&lost.key.backend_key(cluster)).await.unwrap();

    let mut keys = Vec::new();
    for (label, bytes) in [(&renamed, "bytes"), (&moved, "bytez"), (&moved, "bytes")] {
        let key = world.fresh_key().backend_key(cluster);
        world.backend.put(&key, label, None, one_chunk_stream(bytes.into())).await.unwrap();
        keys.push(key.to_string());
    }
    world.close_epoch().await;
    context
        .proposer
        .commit_accepted("it", GroupId::CONTROL, Operation::RequireReconciliation)
        .await
        .unwrap();

    let options = Options { unswept: true, relinks: true, ..Options::default() };
    let (_, findings) = run(&world, options).await;
    let relinked = findings.iter().find(|finding| finding.kind == FindingKind::FoundAgain);
    assert_eq!(relinked.unwrap().backend_key, keys[2]);
}

#[tokio::test]
async fn a_copy_that_was_written_after_a_deletion_is_neither_salvaged_nor_possibly_lost_data() {
    let world = TestCluster::new(quick()).await;
    let proposer = &world.context.proposer;
    let catalog = proposer.catalog();

    let source = world.put("a", b"bytes").await;
    let blob = queries::blob_of(catalog, Consistency::Stale, source.key.shard, source).await;
    let blob = blob.unwrap().unwrap();
    world.delete("a").await;

    let names = BlobAttributes { key: "a".to_owned(), ..Default::default() };
    let label = blob_label::complete(&world.context, (&blob, source), names).await.unwrap();
    let key = world.fresh_key().backend_key(catalog.cluster().cluster);
    world.backend.put(&key, &label, None, one_chunk_stream("bytes".into())).await.unwrap();
    world.close_epoch().await;
    proposer
        .commit_accepted("it", GroupId::CONTROL, Operation::RequireReconciliation)
        .await
        .unwrap();

    let options = Options { unswept: true, relinks: true, ..Options::default() };
    let (_, findings) = run(&world, options).await;
    let copy = findings.iter().find(|finding| finding.backend_key == key.as_str()).unwrap();
    assert_eq!((copy.unexamined_reason.as_str(), copy.is_unrecovered), ("", false));
}

#[tokio::test]
async fn the_last_intact_copy_replaces_a_truncated_one_on_its_backend() {
    let tiers = Tiers::new().await;
    let world = &tiers.world;
    let proposer = &world.context.proposer;
    let cluster = proposer.catalog().cluster().cluster;

    // The second copy has a row and no bytes.
    let first = world.put("a", b"bytes").await;
    let mut blob = world.upload(b"bytes").await;
    world.backend.delete(&blob.copies[0].key.backend_key(cluster)).await.unwrap();
    blob.copies[0].backend = tiers.cold.id();
    let second = Operation::PutCopy(PutCopy { blob: blob.clone(), beside: first, replaces: false });
    proposer.commit_accepted("it", first.key.shard, second).await.unwrap();

    let names = BlobAttributes { key: "a".to_owned(), ..Default::default() };
    let label = blob_label::complete(&world.context, (&blob, first), names).await.unwrap();
    world.backend.delete(&first.key.backend_key(cluster)).await.unwrap();
    for (key, bytes) in [(first.key, "byt"), (world.fresh_key(), "bytes")] {
        let body = one_chunk_stream(bytes.into());
        world.backend.put(&key.backend_key(cluster), &label, None, body).await.unwrap();
    }
    world.close_epoch().await;
    proposer
        .commit_accepted("it", GroupId::CONTROL, Operation::RequireReconciliation)
        .await
        .unwrap();

    let options = Options { unswept: true, relinks: true, ..Options::default() };
    let (summary, findings) = run(world, options).await;
    assert_eq!(summary.found_again, 1, "{findings:?}");
}
