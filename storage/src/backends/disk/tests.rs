//! Tests of the disk as a whole: the shared suite, and its promises about crashes and concurrency.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use rustix::fs::{CWD, FileType, Mode};

use super::*;
use crate::backend::{collect, one_chunk_stream};
use crate::conformance;
use crate::identity::ExpectedIdentity;

async fn open(path: &Path, expect: ExpectedIdentity) -> Result<Disk, Error> {
    Disk::open(Settings::of_test(path, expect)).await
}

/// A new disk, and its folder.
async fn fresh() -> (tempfile::TempDir, Disk) {
    let folder = tempfile::tempdir().unwrap();
    let disk = open(folder.path(), ExpectedIdentity::FreshOrOurs).await.unwrap();
    (folder, disk)
}

fn key(text: &str) -> BackendKey {
    BackendKey::parse(text).unwrap()
}

async fn put(disk: &Disk, name: &str, bytes: &'static [u8]) -> Result<StoredBlob, Error> {
    let body = one_chunk_stream(Bytes::from_static(bytes));
    disk.put(&key(name), &BlobAttributes::default(), None, body).await
}

fn entries(path: &Path) -> usize {
    std::fs::read_dir(path).unwrap().count()
}

/// Dropped puts are cleaned up in the background, so this waits a little.
async fn assert_incoming_empties(folder: &Path) {
    let incoming = folder.join("incoming");
    for _attempt in 0..100 {
        if entries(&incoming) == 0 {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    panic!("{} unfinished bodies are left", entries(&incoming));
}

#[tokio::test]
async fn conforms() {
    let (folder, disk) = fresh().await;
    conformance::assert_conforms(Arc::new(disk), "t").await;
    assert_incoming_empties(folder.path()).await;
}

#[tokio::test]
async fn conforms_without_the_page_cache() {
    let (_folder, disk) = fresh().await;
    disk.root.tries_cache.store(false, std::sync::atomic::Ordering::Relaxed);
    conformance::assert_conforms(Arc::new(disk), "t").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conforms_on_several_threads() {
    let (_folder, disk) = fresh().await;
    conformance::assert_conforms(Arc::new(disk), "t").await;
}

#[tokio::test]
async fn a_copy_at_the_path_of_an_open_disk_is_not_that_disk() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("disk");
    let original = parent.path().join("original");
    let disk = open(&path, ExpectedIdentity::FreshOrOurs).await.unwrap();

    std::fs::rename(&path, &original).unwrap();
    std::fs::create_dir(&path).unwrap();
    std::fs::copy(original.join("identity.json"), path.join("identity.json")).unwrap();
    let error = disk.space().await.unwrap_err().to_string();
    assert!(error.contains("restart the node"), "{error}");

    std::fs::remove_dir_all(&path).unwrap();
    std::fs::rename(&original, &path).unwrap();
    disk.check().await.unwrap();
}

#[tokio::test]
async fn blobs_outlive_the_process_and_unfinished_bodies_do_not() {
    let (folder, disk) = fresh().await;
    put(&disk, "w/c/1/2/3", b"kept").await.unwrap();
    drop(disk);
    std::fs::write(folder.path().join("incoming/17"), "cut off by a crash").unwrap();
    let disk = open(folder.path(), ExpectedIdentity::Ours).await.unwrap();
    assert_eq!(entries(&folder.path().join("incoming")), 0);
    let object = disk.get(&key("w/c/1/2/3"), None).await.unwrap();
    assert_eq!(collect(object.stream).await.unwrap(), "kept");
}

/// As on a disk that the kernel has made read-only, and somebody mounts again later.
#[tokio::test]
async fn what_cannot_be_removed_from_incoming_is_in_nobodys_way() {
    let (folder, disk) = fresh().await;
    drop(disk);
    std::fs::create_dir(folder.path().join("incoming/2")).unwrap();
    let disk = open(folder.path(), ExpectedIdentity::Ours).await.unwrap();
    for number in 0..5 {
        put(&disk, &format!("w/{number}"), b"x").await.unwrap();
    }
}

#[tokio::test]
async fn a_disk_belongs_to_one_process() {
    let (folder, disk) = fresh().await;
    let second = open(folder.path(), ExpectedIdentity::Ours).await;
    assert!(matches!(second, Err(Error::InUse { .. })), "{second:?}");
    drop(disk);
    open(folder.path(), ExpectedIdentity::Ours).await.unwrap();
}

#[tokio::test]
async fn a_lost_mount_is_noticed_while_running() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("disk");
    let disk = open(&path, ExpectedIdentity::FreshOrOurs).await.unwrap();
    disk.check().await.unwrap();
    std::fs::rename(&path, folder.path().join("elsewhere")).unwrap();
    let lost = disk.check().await.unwrap_err();
    assert!(matches!(lost, Error::IdentityMissing { .. }), "{lost:?}");
    let unmounted = open(&path, ExpectedIdentity::Ours).await.unwrap_err();
    assert!(matches!(unmounted, Error::IdentityMissing { .. }), "{unmounted:?}");
}

#[tokio::test]
async fn swept_epochs_leave_no_folders() {
    let (folder, disk) = fresh().await;
    for name in ["w/c/1/1/1/7/1", "w/c/1/1/1/7/2", "w/c/1/1/1/8/1"] {
        put(&disk, name, b"x").await.unwrap();
    }
    disk.delete(&key("w/c/1/1/1/7/1")).await.unwrap();
    assert!(folder.path().join("blobs/w/c/1/1/1/7").exists());
    disk.delete(&key("w/c/1/1/1/7/2")).await.unwrap();
    assert!(!folder.path().join("blobs/w/c/1/1/1/7").exists());
    disk.delete(&key("w/c/1/1/1/8/1")).await.unwrap();
    assert_eq!(entries(&folder.path().join("blobs")), 0);
}

/// If a process crashes after it unlinked a blob, the repeated deletion also flushes the folder.
#[tokio::test]
async fn a_deletion_that_was_cut_off_is_finished_when_repeated() {
    let (folder, disk) = fresh().await;
    put(&disk, "w/c/1/1/1/7/1", b"x").await.unwrap();
    drop(disk);
    std::fs::remove_file(folder.path().join("blobs/w/c/1/1/1/7/@1")).unwrap();
    let disk = open(folder.path(), ExpectedIdentity::Ours).await.unwrap();
    disk.delete(&key("w/c/1/1/1/7/1")).await.unwrap();
    assert_eq!(entries(&folder.path().join("blobs")), 0);
    disk.delete(&key("w/c/1/1/1/7/1")).await.unwrap();
    assert_eq!(entries(&folder.path().join("blobs")), 0, "looking made no folder");
}

/// Writers and deleters race in one folder: removing the folder never loses a write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_survive_the_removal_of_their_folder() {
    const ROUNDS: usize = 60;
    let (folder, disk) = fresh().await;
    let churn = |lane: usize| {
        let disk = &disk;
        async move {
            for round in 0..ROUNDS {
                let name = format!("w/c/{}/{lane}-{round}", round % 2);
                put(disk, &name, b"x").await.unwrap();
                disk.head(&key(&name)).await.unwrap();
                disk.delete(&key(&name)).await.unwrap();
            }
        }
    };
    join_all((0..6).map(churn)).await;
    assert_eq!(disk.list("", None, 10).await.unwrap(), []);
    assert_eq!(entries(&folder.path().join("incoming")), 0);
}

#[tokio::test]
async fn a_blob_cut_short_on_disk_is_corrupt() {
    let (folder, disk) = fresh().await;
    let size: u64 = 3 * 1024 * 1024;
    let body = one_chunk_stream(Bytes::from(vec![1; size as usize]));
    disk.put(&key("w/c/1"), &BlobAttributes::default(), Some(size), body).await.unwrap();
    let object = disk.get(&key("w/c/1"), None).await.unwrap();
    let file =
        std::fs::File::options().write(true).open(folder.path().join("blobs/w/c/@1")).unwrap();
    file.set_len(size / 2).unwrap();
    let error = collect(object.stream).await.unwrap_err();
    assert!(matches!(error, Error::Corrupt { .. }), "{error:?}");
}

/// A stalled sender holds no thread: with more of them than threads, the disk still serves.
#[tokio::test]
async fn stalled_senders_do_not_stop_the_disk() {
    let (_folder, disk) = fresh().await;
    let attributes = BlobAttributes::default();
    let keys: Vec<_> = (0..300).map(|number| key(&format!("w/stalled/{number}"))).collect();
    let stalled = keys.iter().map(|key| {
        // More chunks than fit one batch, so that the body is streamed however small they are.
        let begun = (0..2000).map(|_| Ok(Bytes::from_static(b"x")));
        let body = futures::stream::iter(begun).chain(futures::stream::pending());
        disk.put(key, &attributes, None, Box::pin(body))
    });
    let stalled = join_all(stalled);
    let served = async {
        for number in 0..20 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            put(&disk, &format!("w/served/{number}"), b"x").await.unwrap();
        }
    };
    tokio::select! {
        _ = stalled => panic!("a stalled put ended"),
        () = served => {}
    }
    assert_eq!(disk.list("w/served/", None, 100).await.unwrap().len(), 20);
    assert_eq!(disk.list("w/stalled/", None, 100).await.unwrap(), []);
}

/// Opening a pipe waits for its other end, as a write waits for a disk that hangs.
fn make_pipe(path: &Path) {
    rustix::fs::mknodat(CWD, path, FileType::Fifo, Mode::from_raw_mode(0o600), 0).unwrap();
}

#[tokio::test]
async fn a_disk_whose_writes_hang_says_so_and_is_read_on() {
    let (folder, mut disk) = fresh().await;
    put(&disk, "w/1", b"x").await.unwrap();
    Arc::get_mut(&mut disk.root).unwrap().write_probe.hangs_after = Duration::from_millis(500);
    let probe = folder.path().join("incoming/probe");
    make_pipe(&probe);
    let told = disk.prove_writable().await.unwrap_err();
    assert_eq!(told.class(), crate::error::Class::Transient, "{told:?}");
    assert!(told.to_string().contains("check the disk and its mount"), "{told}");
    let at_once = put(&disk, "w/2", b"x").now_or_never().unwrap();
    assert!(at_once.is_err(), "{at_once:?}");
    disk.identify().await.unwrap();
    let blob = disk.get(&key("w/1"), None).await.unwrap();
    assert_eq!(collect(blob.stream).await.unwrap(), "x");
    let _other_end = File::open(&probe).unwrap();
    while disk.prove_writable().await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    put(&disk, "w/2", b"x").await.unwrap();
    assert_eq!(entries(&folder.path().join("incoming")), 0);
}

#[tokio::test]
async fn a_write_is_abandoned_if_the_disk_hangs_and_not_if_it_is_slow() {
    let (folder, mut disk) = fresh().await;
    let hangs_after = Duration::from_millis(200);
    Arc::get_mut(&mut disk.root).unwrap().write_probe.hangs_after = hangs_after;
    while disk.prove_writable().await.is_err() {}
    let slow = disk.root.blocking(IoKind::Write, "put", move |_root| {
        std::thread::sleep(2 * hangs_after);
        Ok(7)
    });
    assert_eq!(slow.await.unwrap(), 7);
    make_pipe(&folder.path().join("incoming/probe"));
    let (thaw, frozen) = std::sync::mpsc::channel::<()>();
    let hanging = disk.root.blocking(IoKind::Write, "put", move |_root| {
        let _thawed = frozen.recv();
        Ok(())
    });
    let abandoned = hanging.await.unwrap_err();
    assert!(matches!(abandoned, Error::Io { .. }), "{abandoned:?}");
    drop(thaw);
    let _other_end = File::open(folder.path().join("incoming/probe")).unwrap();
}

#[tokio::test]
async fn a_read_that_hangs_is_abandoned_and_no_other_waits_for_a_hung_disk() {
    let limit = Duration::from_secs(120);
    tokio::time::timeout(limit, hang_reads_and_writes()).await.expect("a loop did not end");
}

async fn hang_reads_and_writes() {
    let (folder, mut disk) = fresh().await;
    Arc::get_mut(&mut disk.root).unwrap().write_probe.hangs_after = Duration::from_millis(200);

    let hanging_read = || {
        let (thaw, frozen) = std::sync::mpsc::channel::<()>();
        let read = disk.root.blocking(IoKind::Read, "get", move |_root| {
            let _thawed = frozen.recv();
            Ok(())
        });
        read.map(|outcome| {
            drop(thaw);
            outcome.unwrap_err()
        })
    };

    // On a slow test machine, the probe itself may take too long.
    while !matches!(hanging_read().await, Error::Io { .. }) {
        while disk.prove_writable().await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    let probe = folder.path().join("incoming/probe");
    make_pipe(&probe);
    while disk.prove_writable().await.is_ok() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let abandoned = hanging_read().await;
    assert!(matches!(abandoned, Error::Unavailable { .. }), "{abandoned:?}");
    assert!(disk.identify().now_or_never().unwrap().is_err());

    let _other_end = File::open(&probe).unwrap();
    while disk.identify().await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_disk_that_refuses_writes_says_so() {
    let (folder, disk) = fresh().await;
    let probe = folder.path().join("incoming/probe");
    std::fs::create_dir(&probe).unwrap();
    for outcome in [disk.prove_writable().await, disk.check().await] {
        assert!(matches!(outcome, Err(Error::Io { operation: "write to", .. })), "{outcome:?}");
    }
    std::fs::remove_dir(&probe).unwrap();
    disk.prove_writable().await.unwrap();
    assert!(!probe.exists());
}

#[tokio::test]
async fn a_disk_whose_blobs_folder_was_removed_asks_for_a_restart() {
    let (folder, disk) = fresh().await;
    std::fs::remove_dir_all(folder.path().join("blobs")).unwrap();

    let outcome = disk.space().await;
    assert!(matches!(outcome, Err(Error::Replaced { .. })), "{outcome:?}");
}

/// A node that starts goes on without such a disk, and tries to open it again and again.
#[tokio::test(start_paused = true)]
async fn a_disk_that_hangs_delays_no_start_and_holds_one_thread() {
    let (folder, disk) = fresh().await;
    drop(disk);
    let identity = folder.path().join("identity.json");
    let text = std::fs::read(&identity).unwrap();
    std::fs::remove_file(&identity).unwrap();
    make_pipe(&identity);
    let other_end = File::options().read(true).write(true).open(&identity).unwrap();
    let open = || open(folder.path(), ExpectedIdentity::Ours);
    let (opened, ()) = tokio::join!(open(), tokio::time::advance(Duration::from_secs(20)));
    assert!(opened.unwrap_err().to_string().contains("within 15 s"));
    let again = open().now_or_never().unwrap().unwrap_err();
    let why = std::error::Error::source(&again).unwrap().to_string();
    assert!(why.contains("an earlier attempt"), "{why}");
    std::fs::remove_file(&identity).unwrap();
    std::fs::write(&identity, text).unwrap();
    drop(other_end);
    while open().await.is_err() {
        std::thread::sleep(Duration::from_millis(10));
    }
}
