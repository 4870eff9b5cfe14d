//! The binary. All code is in the library, which the compiler can begin before the crates below it
//! are finished.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod allocator;

use std::process::ExitCode;

fn main() -> ExitCode {
    // Without this variable, candle reads /proc/cpuinfo for every matrix product: a third of all
    // training time, and more with more cores. Each network is trained on one thread.
    #[allow(unsafe_code, reason = "nothing else runs yet that could read the environment")]
    unsafe {
        std::env::set_var("RAYON_NUM_THREADS", "1");
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    allocator::configure();
    vaultaire::main()
}
