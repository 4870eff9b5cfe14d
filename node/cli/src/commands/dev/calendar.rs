//! Begins the simulated days of a demonstration. A day lasts until its work is done, so a busy machine takes longer,
//! but has the same result.

use std::path::{Path, PathBuf};
use std::time::Duration;

use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::clock::SystemClock;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::{Clock, TimeMs};
use vaultaire_runtime::log_clock::{DemoCalendar, Skip};

pub const SIMULATED_DAYS: u64 = 60;

/// The real time that a day takes at least, so that a person can watch.
pub const DAY_MIN: Duration = Duration::from_secs(2);

const FILE: &str = "demo-calendar.json";

/// A skip is in the file this long before it takes effect.
const NOTICE_MS: u64 = 50;

#[derive(Debug)]
pub struct Calendar {
    file: PathBuf,
    content: DemoCalendar,
    /// The real date of the start, in days since 1970.
    start_day: u64,
}

impl Calendar {
    pub fn create(folder: &Path, is_enlarged: bool) -> Result<Self, Error> {
        let file = folder.join(FILE);

        // The adoption demo, which is not enlarged, needs a running clock for its simulated provider.
        let content = DemoCalendar {
            days: SIMULATED_DAYS,
            is_enlarged,
            stops_clock: is_enlarged,
            ..DemoCalendar::default()
        };
        files::write_json(&file, &content, Readers::Everyone)?;

        Ok(Self { file, content, start_day: SystemClock.now().0 / 1000 / DAY_S })
    }

    pub fn file(&self) -> &Path {
        &self.file
    }

    /// The time of the access log, in seconds since 1970.
    pub fn now_s(&self) -> u64 {
        self.content.log_time(SystemClock.now()).0 / 1000
    }

    /// Skips to a time of the next day. Returns the time that the log then shows, in seconds since 1970.
    pub async fn next_day(&mut self, time_of_day: Duration) -> Result<u64, Error> {
        let now_ms = SystemClock.now().0;
        let last_ms = self.content.skips.last().map_or(0, |skip| skip.at_ms);
        let at_ms = (now_ms + NOTICE_MS).max(last_ms + DAY_MIN.as_secs() * 1000);
        let at_ms = at_ms.next_multiple_of(1000);

        // The real midnight may have passed since the start, and the log's clock must not go back.
        let day = self.start_day + self.content.skips.len() as u64 + 1;
        let to_ms = (day * DAY_S + time_of_day.as_secs()) * 1000;
        let to_ms = to_ms.max(self.content.log_time(TimeMs(at_ms)).0);

        self.content.skips.push(Skip { at_ms, to_ms });
        files::write_json(&self.file, &self.content, Readers::Everyone)?;

        let left_ms = at_ms.saturating_sub(SystemClock.now().0);
        tokio::time::sleep(Duration::from_millis(left_ms + 1)).await;
        Ok(to_ms / 1000)
    }

    /// Tells the pages that their figures are final.
    pub fn end(&mut self) -> Result<(), Error> {
        self.content.is_over = true;
        files::write_json(&self.file, &self.content, Readers::Everyone)
    }
}
