//! Measures the machine itself, to compare servers with the limits of its disk and processor.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::path::Path;
use std::time::Instant;

use md5::{Digest, Md5};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rustix::fs::{Advice, fadvise};
use serde_json::{Value, json};
use vaultaire_benches::Error;

const APPEND_BYTES: usize = 4096;
const BLOCK_BYTES: usize = 1024 * 1024;

/// Synced appends per second: the commits that a journal without group commit could reach.
pub fn sync(dir: &Path, seconds: f64) -> Result<Value, Error> {
    let path = dir.join("probe-sync");
    let mut file = OpenOptions::new().create(true).truncate(true).write(true).open(&path)?;
    let block = vec![7_u8; APPEND_BYTES];
    let began = Instant::now();
    let mut syncs = 0_u64;
    while began.elapsed().as_secs_f64() < seconds {
        file.write_all(&block)?;
        file.sync_data()?;
        syncs += 1;
    }
    let per_second = syncs as f64 / began.elapsed().as_secs_f64();
    std::fs::remove_file(&path)?;
    Ok(json!({ "syncs_per_second": per_second }))
}

/// Median bytes per second for synced writes, and reads from the disk and the page cache.
pub fn file(dir: &Path, size: usize, times: u32) -> Result<Value, Error> {
    let path = dir.join("probe-file");
    let block = vec![7_u8; BLOCK_BYTES];
    let (mut writes, mut cold, mut warm) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..times {
        let began = Instant::now();
        let mut file = File::create(&path)?;
        for _ in 0..size / BLOCK_BYTES {
            file.write_all(&block)?;
        }
        file.sync_data()?;
        writes.push(size as f64 / began.elapsed().as_secs_f64());
        let file = File::open(&path)?;
        // Synced pages are clean, so the kernel can drop them. The next read uses the disk.
        fadvise(&file, 0, None, Advice::DontNeed)?;
        cold.push(size as f64 / read_all(file)?);
        warm.push(size as f64 / read_all(File::open(&path)?)?);
    }
    std::fs::remove_file(&path)?;
    Ok(json!({
        "write_bytes_per_second": median(&mut writes),
        "cold_read_bytes_per_second": median(&mut cold),
        "warm_read_bytes_per_second": median(&mut warm),
    }))
}

/// The seconds for one sequential read.
fn read_all(mut file: File) -> Result<f64, Error> {
    let mut into = vec![0_u8; BLOCK_BYTES];
    let began = Instant::now();
    while file.read(&mut into)? > 0 {}
    Ok(began.elapsed().as_secs_f64())
}

/// The bytes per second of MD5 on this core.
pub fn md5(size: usize) -> Value {
    let block = vec![7_u8; BLOCK_BYTES];
    let began = Instant::now();
    let mut digest = Md5::new();
    for _ in 0..size / BLOCK_BYTES {
        digest.update(&block);
    }
    let last = digest.finalize()[0];
    let per_second = size as f64 / began.elapsed().as_secs_f64();
    json!({ "md5_bytes_per_second": per_second, "last": last })
}

fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}

pub fn aes() -> Result<serde_json::Value, Error> {
    const FRAMES: usize = 16 * 1024;
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).map_err(|_| "no key")?);
    let (mut frame, began) = ([0; 16 * 1024], Instant::now());
    for _ in 0..FRAMES {
        let nonce = Nonce::assume_unique_for_key([0; 12]);
        let _tag = key
            .seal_in_place_separate_tag(nonce, Aad::empty(), &mut frame)
            .map_err(|_| "not sealed")?;
    }
    Ok(
        json!({ "aes_bytes_per_second": (FRAMES * frame.len()) as f64 / began.elapsed().as_secs_f64() }),
    )
}
