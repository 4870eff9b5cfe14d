//! The binary. All code is in the library, which the compiler can begin before the crates below it
//! are finished.

use std::process::ExitCode;

fn main() -> ExitCode {
    // Without this variable, candle reads /proc/cpuinfo for every matrix product: a third of all
    // training time, and more with more cores. Each network is trained on one thread.
    #[allow(unsafe_code, reason = "nothing else runs yet that could read the environment")]
    unsafe {
        std::env::set_var("RAYON_NUM_THREADS", "1");
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    return_freed_memory();
    vaultaire::main()
}

/// By itself, glibc raises both limits with each large block that is freed, until each thread may keep
/// 64 MiB of a plan that is over. The buffers of requests stay below these limits.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn return_freed_memory() {
    #[allow(unsafe_code, reason = "it takes numbers only, and no other thread allocates yet")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 2 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 8 << 20);
    }
}
