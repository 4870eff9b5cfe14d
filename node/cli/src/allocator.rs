//! Makes glibc's allocator return freed memory to the system.

use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A trim briefly locks each arena, so a process of constant size is never trimmed.
const GROWTH_BYTES_MAX: u64 = 32 << 20;

/// Must be called before any other thread starts.
pub fn configure() {
    // By default, glibc raises both limits with each large block that is freed, until each thread may keep 64 MiB
    // from a finished tiering plan. The buffers of requests stay below these limits.
    #[allow(unsafe_code, reason = "it takes numbers only, and no other thread allocates yet")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 2 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 8 << 20);
    }

    // Without this thread, the process only keeps more memory.
    _ = std::thread::Builder::new().name("trim".to_owned()).spawn(trim_after_growth);
}

/// `free` returns only the end of an arena. The free pages between live blocks need `malloc_trim`.
/// This limits the peak: pages that are freed after the last growth stay with the process.
fn trim_after_growth() {
    let mut baseline_bytes = 0;

    loop {
        std::thread::sleep(CHECK_INTERVAL);
        let Some(bytes) = resident_bytes() else { continue };

        baseline_bytes = baseline_bytes.min(bytes);
        if bytes - baseline_bytes >= GROWTH_BYTES_MAX {
            #[allow(unsafe_code, reason = "it takes a number only, and is thread-safe")]
            unsafe {
                libc::malloc_trim(0);
            }
            baseline_bytes = resident_bytes().unwrap_or(bytes);
        }
    }
}

/// The resident memory that no file backs.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kibibytes: u64 = field.trim().strip_suffix(" kB")?.parse().ok()?;

    Some(kibibytes << 10)
}
