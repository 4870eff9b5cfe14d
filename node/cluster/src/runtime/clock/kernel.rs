//! Asks the kernel (`adjtimex`) whether the system clock is synchronized. NTP daemons set that status, and
//! setting the clock by hand clears it.

use vaultaire_proto::TimeMs;

/// The kernel's clock may have advanced since the wall clock was read. A larger difference means that this
/// process sees another time than the kernel.
const SAME_WITHIN_S: u64 = 5;

/// Whether the kernel reports the wall clock, which was just read, as synchronized.
pub fn confirms(wall: TimeMs) -> bool {
    #[allow(
        unsafe_code,
        reason = "no library offers this call. It only writes to what it is given"
    )]
    let (status, known) = unsafe {
        // No mode is set, so that nothing changes.
        let mut known: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&raw mut known), known)
    };
    let seconds = u64::try_from(known.time.tv_sec).unwrap_or_default();
    let is_same = seconds.abs_diff(wall.0 / 1000) <= SAME_WITHIN_S;
    status >= 0 && status != libc::TIME_ERROR && known.status & libc::STA_UNSYNC == 0 && is_same
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::Clock;

    use super::*;
    use crate::runtime::clock::SystemClock;

    #[test]
    fn another_time_than_that_of_the_kernel_is_never_confirmed() {
        let now = SystemClock.now();
        assert!(!confirms(now.plus_ms(3_600_000)));
        assert!(!confirms(TimeMs(now.0 - 3_600_000)));
    }
}
