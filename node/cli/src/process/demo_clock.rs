//! Accelerates the time of the access log, for demonstrations.

use std::time::Duration;

use vaultaire_proto::TimeMs;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_runtime::log_clock::TimeLapse;

/// The length of the demonstration, on the clock of the log and in real time.
pub const SIMULATED_DAYS: u64 = 60;

pub const REAL_DURATION: Duration = Duration::from_secs(120);

/// Half a simulated day, so that no day lacks more than its end.
const ACCESS_LOG_EVERY: Duration = Duration::from_secs(1);

/// Speeds up the clock of a node's access log during the demonstration.
pub fn speed_up_log(settings: &mut Settings, since: TimeMs) {
    settings.access_log = Some(ACCESS_LOG_EVERY);
    settings.log_haste = Some(TimeLapse {
        since,
        speed: SIMULATED_DAYS * DAY_S / REAL_DURATION.as_secs(),
        lasts: REAL_DURATION,
        is_enlarged: true,
    });
}
