//! The recorded files have every blob format, and the commands that need no cluster open them.
//! The markers are repeated here, so that they do not change with the constants of the product.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::recording::{recorded_objects, sha256};
use super::sites::{FORMATS, Sites};
use crate::console::{run, texts, vaultaire};
use crate::disk::blobs_below;

const TIER_PACK: &[u8] = b"VTPACK01";
const COMPRESSED: &[u8] = b"\x5D\x2A\x4D\x18\x08\0\0\0VTZSTD01";
const ENCRYPTED: &[u8] = b"VTSEALED\x01";

/// The number that an encrypted blob has for its key if a client has that key.
const CUSTOMER_KEY: u32 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Container {
    File,
    DiskPack,
    TierPack,
}

struct Blob {
    container: Container,
    bytes: Vec<u8>,
}

impl Blob {
    fn key_number(&self) -> Option<u32> {
        let number = self.bytes.strip_prefix(ENCRYPTED)?[3..].first_chunk()?;
        Some(u32::from_be_bytes(*number))
    }
}

#[test]
fn the_recording_has_every_format_in_every_container() {
    // Packs have the client's key, the first key and the named key. Only `hot` has the rotated one.
    let expected = [
        ("main/hot", Container::File, 1),
        ("main/hot", Container::DiskPack, 4),
        ("main/cold", Container::TierPack, 3),
        ("other/hot", Container::TierPack, 3),
        ("other/hot", Container::DiskPack, 3),
    ];

    for sites in FORMATS.recordings() {
        let raw = recorded_objects(&sites.record, "raw");
        let is_raw = |blob: &Blob| {
            let digest = sha256(&blob.bytes);
            !blob.bytes.is_empty() && raw.values().any(|recorded| *recorded == digest)
        };

        for (disk, container, key_count) in expected {
            let mut blobs = blobs(&sites.path(disk));
            blobs.retain(|blob| blob.container == container);
            let keys: BTreeSet<u32> = blobs.iter().filter_map(Blob::key_number).collect();

            let place = format!("{disk}, {container:?}");
            assert!(blobs.iter().any(is_raw), "{place}");
            assert!(blobs.iter().any(|blob| blob.bytes.starts_with(COMPRESSED)), "{place}");
            assert!(keys.len() >= key_count, "{place}: {keys:?}");
        }
    }
}

#[test]
fn the_recorded_export_decrypts_members_of_packs_without_a_cluster() {
    for sites in FORMATS.recordings() {
        let mut blobs = blobs(&sites.path("main/cold"));
        blobs.retain(|blob| blob.key_number().is_some_and(|number| number != CUSTOMER_KEY));
        let digests: Vec<String> =
            blobs.iter().map(|blob| sha256(&decrypt(&sites, blob))).collect();

        for bucket in ["raw", "compressed"] {
            let recorded = recorded_objects(&sites.record, bucket);
            for key in ["cold/packed/sse-s3/object", "cold/packed/sse-kms/object"] {
                assert!(digests.contains(&recorded[key]), "{bucket}/{key}");
            }
        }
    }
}

#[test]
fn labels_in_both_kinds_of_pack_name_their_objects() {
    for sites in FORMATS.recordings() {
        for tier in ["hot", "cold"] {
            let mut blobs = blobs_below(&sites.path("main").join(tier));
            blobs.retain(|blob| blob.member.is_some() || blob.bytes.starts_with(TIER_PACK));
            let packs: BTreeSet<PathBuf> = blobs.into_iter().map(|blob| blob.file).collect();

            let names: Vec<String> = packs.iter().flat_map(|pack| object_names(pack)).collect();
            assert!(names.contains(&format!("s3://raw/{tier}/packed/clear/object")), "{names:?}");
        }
    }
}

/// The blobs of a disk, with each pack replaced by its members.
fn blobs(disk: &Path) -> Vec<Blob> {
    let mut blobs = Vec::new();
    for stored in blobs_below(disk) {
        if stored.bytes.starts_with(TIER_PACK) {
            blobs.extend(members(&stored.bytes));
        } else if stored.member.is_some() {
            blobs.push(Blob { container: Container::DiskPack, bytes: stored.bytes });
        } else {
            blobs.push(Blob { container: Container::File, bytes: stored.bytes });
        }
    }
    blobs
}

fn members(tier_pack: &[u8]) -> Vec<Blob> {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    std::fs::write(folder.path().join("blob.pack"), tier_pack).expect("a file can be written");

    let mut command = vaultaire(&["--json", "backend", "unpack"]);
    let output = folder.path().join("members");
    command.arg(folder.path().join("blob.pack")).arg("--output").arg(&output);
    let listed = run(command).done().json();

    let read = |name| Blob {
        container: Container::TierPack,
        bytes: std::fs::read(output.join(name)).expect("a member"),
    };
    texts(&listed["blobs"], "file").into_iter().map(read).collect()
}

fn object_names(pack: &Path) -> Vec<String> {
    let mut command = vaultaire(&["--json", "backend", "unpack"]);
    command.arg(pack);
    let listed = run(command).done().json();

    texts(&listed["blobs"], "object").into_iter().map(str::to_owned).collect()
}

fn decrypt(sites: &Sites, blob: &Blob) -> Vec<u8> {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let input = folder.path().join("blob");
    let output = folder.path().join("object");
    std::fs::write(&input, &blob.bytes).expect("a file can be written");

    let mut command = vaultaire(&["encryption", "open"]);
    command.arg(input).arg("--keys").arg(sites.path("main/keys.json")).arg("--output").arg(&output);
    run(command).done();

    std::fs::read(output).expect("the decrypted object")
}
