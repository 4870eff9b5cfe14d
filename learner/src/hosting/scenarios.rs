//! Finds the ways in which the months after a log may cost much less than its average. A move has an exit fee, so it
//! must not lose in any of them.

use std::collections::BTreeMap;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::bill::stored::Replayed;
use crate::hosting::charges::MONTH_DAYS;
use crate::hosting::option::{Feature, HostingOption, Kind};
use crate::objects::history::Window;
use crate::text::{days, size};

/// Less than this share of an average or a saving is a notable drop.
pub const NOTABLE_SHARE: f64 = 2.0 / 3.0;

/// The recent writes are those of the last third of a log, but of at least this time, which has any monthly job.
const RECENT_DAYS_MIN: u64 = 35;

/// A burst takes at most this time, and a quarter of the log.
const BURST_DAYS_MAX: u64 = 7;

/// The reads of this time stand for those after data has moved to colder classes.
const LAST_DAYS: u64 = 14;

/// The monthly storage cost of a way of staying: in the log, and in the next year.
#[derive(Clone, Copy, Debug)]
pub struct StorageCosts {
    pub feature: Feature,
    pub average_nanousd: f64,
    pub next_nanousd: f64,
    /// The bytes of the next year as a share of those in the log.
    pub bytes_share: f64,
}

/// A future in which only a share of each cost of the log remains.
#[derive(Clone, Debug)]
pub struct Scenario {
    storage_share: f64,
    /// For these ways of staying, it replaces `storage_share`.
    staying_shares: Vec<(Feature, f64)>,
    traffic: TrafficShare,
    /// The text continues "because".
    pub reason: String,
}

/// The share of the log's traffic that remains.
#[derive(Clone, Copy, Debug)]
enum TrafficShare {
    /// Of requests and egress.
    All(f64),
    /// Only of the current provider's egress. Clients inside its network read as before, and pay after a move.
    Outside(f64),
}

/// The downloaded bytes, by day since 1970.
type BytesByDay = BTreeMap<u64, u128>;

/// The sums of one thread.
#[derive(Clone, Debug)]
pub struct Trends {
    window: Window,
    recent_from_s: u64,
    ranking_s: u64,
    /// What the versions that outlast the log will store during the months of the ranking.
    remaining_byte_seconds: u128,
    /// The same if each recent write recurred every second. A float would depend on the order of the threads.
    recurring_byte_seconds: u128,
    downloads: BytesByDay,
    /// Those that the log does not show to be inside the provider's network.
    outside_downloads: BytesByDay,
}

impl Scenario {
    fn of_traffic(traffic: TrafficShare, reason: String) -> Self {
        Self { storage_share: 1.0, staying_shares: Vec::new(), traffic, reason }
    }

    /// The monthly cost of an option. Its servers cost the same in any case.
    pub fn month_nanousd(&self, option: &HostingOption) -> i128 {
        let costs = option.costs;
        let own_share = self.staying_shares.iter().find(|(own, _)| {
            matches!(option.kind, Kind::Feature(feature) | Kind::Cache { feature, .. } if feature == *own)
        });

        let storage_share = own_share.map_or(self.storage_share, |(_, share)| *share);
        let storage = costs.storage_nanousd as f64 * storage_share;

        let requests = costs.requests_nanousd as f64;
        let egress = costs.egress_nanousd as f64;
        let traffic = match self.traffic {
            TrafficShare::All(share) => (requests + egress) * share,
            TrafficShare::Outside(_) if option.leaves_provider() => requests + egress,
            TrafficShare::Outside(share) => requests + egress * share,
        };

        (storage + traffic) as i128 + costs.servers_nanousd
    }

    pub fn total_nanousd(&self, option: &HostingOption, months: u32) -> i128 {
        self.month_nanousd(option) * i128::from(months) + option.costs.exit_fee_nanousd
    }
}

impl Trends {
    pub fn new(window: Window, months: u32) -> Self {
        Self {
            window,
            recent_from_s: recent_from_s(window),
            ranking_s: (f64::from(months) * MONTH_DAYS) as u64 * DAY_S,
            remaining_byte_seconds: 0,
            recurring_byte_seconds: 0,
            downloads: BTreeMap::new(),
            outside_downloads: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, version: &Replayed) {
        let life = &version.life;
        let bytes = u128::from(life.size_bytes);
        let stored_from = |from_s: u64| {
            let left_s = version.end_s.map_or(u64::MAX, |end_s| end_s.saturating_sub(from_s));
            u128::from(left_s.min(self.ranking_s))
        };

        if !life.has_ended {
            self.remaining_byte_seconds += bytes * stored_from(self.window.until_s);
        }

        if life.is_new && life.from_s >= self.recent_from_s {
            // Later repetitions are stored for less of the ranking's time.
            let lifetime_s = stored_from(life.from_s);
            let squared_s = lifetime_s * (u128::from(self.ranking_s) - lifetime_s / 2);
            self.recurring_byte_seconds =
                self.recurring_byte_seconds.saturating_add(bytes.saturating_mul(squared_s));
        }

        for read in &life.reads {
            let day = read.at_s / DAY_S;
            let bytes = u128::from(read.downloaded_bytes());

            *self.downloads.entry(day).or_default() += bytes;
            if !read.is_inside {
                *self.outside_downloads.entry(day).or_default() += bytes;
            }
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.remaining_byte_seconds += other.remaining_byte_seconds;
        self.recurring_byte_seconds =
            self.recurring_byte_seconds.saturating_add(other.recurring_byte_seconds);

        for (day, bytes) in &other.downloads {
            *self.downloads.entry(*day).or_default() += bytes;
        }
        for (day, bytes) in &other.outside_downloads {
            *self.outside_downloads.entry(*day).or_default() += bytes;
        }
    }

    /// `stored_bytes` is the average of the log. `staying` begins with changing nothing.
    pub fn scenarios(&self, stored_bytes: f64, staying: &[StorageCosts]) -> Vec<Scenario> {
        let mut scenarios = Vec::from_iter(self.shrinking(stored_bytes));
        scenarios.extend(self.cooled(staying));

        for (share, reason) in self.read_drops(&self.downloads) {
            scenarios.push(Scenario::of_traffic(TrafficShare::All(share), reason));
        }

        // Steady reads inside the provider's network can hide a drop of the egress.
        if self.outside_downloads != self.downloads {
            for (share, reason) in self.read_drops(&self.outside_downloads) {
                let reason = format!("for clients with public addresses, {reason}");
                scenarios.push(Scenario::of_traffic(TrafficShare::Outside(share), reason));
            }
        }
        scenarios
    }

    /// The shares of these downloads that may remain, each with its reason.
    fn read_drops(&self, by_day: &BytesByDay) -> impl Iterator<Item = (f64, String)> {
        self.without_burst(by_day).into_iter().chain(self.fewer_reads(by_day))
    }

    /// The current rules keep the data in much cheaper classes after the log than during it.
    fn cooled(&self, staying: &[StorageCosts]) -> Option<Scenario> {
        let share = |costs: &StorageCosts| costs.next_nanousd / costs.average_nanousd;
        let price_share = staying.first().map(|unchanged| share(unchanged) / unchanged.bytes_share);
        let price_share = price_share.filter(|share| *share < NOTABLE_SHARE)?;

        // All other options store the same versions, which are fewer with `--keep-versions`.
        let bytes_share = staying.last()?.bytes_share;
        let read_share =
            self.read_share_of_last(&self.downloads, LAST_DAYS.min(self.window.days()));

        Some(Scenario {
            storage_share: bytes_share,
            staying_shares: staying.iter().map(|costs| (costs.feature, share(costs))).collect(),
            // Owners move data to colder classes once it is read less.
            traffic: TrafficShare::All(read_share.min(price_share)),
            reason: format!(
                "without any change, colder classes lower the price of storage by {:.0} % in the next year",
                (1.0 - price_share) * 100.0
            ),
        })
    }

    /// The data expires or is deleted faster than the recent writes replace it.
    fn shrinking(&self, stored_bytes: f64) -> Option<Scenario> {
        let recent_s = self.window.until_s.saturating_sub(self.recent_from_s).max(1);
        let recurring = self.recurring_byte_seconds as f64 / recent_s as f64;
        let future_bytes = (self.remaining_byte_seconds as f64 + recurring) / self.ranking_s as f64;
        let share = future_bytes / stored_bytes;

        (share < NOTABLE_SHARE).then(|| Scenario {
            storage_share: share,
            staying_shares: Vec::new(),
            traffic: TrafficShare::All(share),
            reason: format!(
                "the stored data will fall from {} to an average of {} if writes continue as in the last {}",
                size(stored_bytes as i128),
                size(future_bytes as i128),
                days(recent_s.div_ceil(DAY_S))
            ),
        })
    }

    /// Reads continue at the rate of the recent part of the log, which is much lower than its average.
    fn fewer_reads(&self, by_day: &BytesByDay) -> Option<(f64, String)> {
        let from_day = self.recent_from_s / DAY_S;
        let recent_days = (self.window.until_s / DAY_S).saturating_sub(from_day);
        let share = self.read_share_of_last(by_day, recent_days);

        (share < NOTABLE_SHARE).then(|| {
            let reason = format!(
                "reads have fallen to {:.0} % of the log's average in its last {}",
                share * 100.0,
                days(recent_days)
            );
            (share, reason)
        })
    }

    /// The rate of reads in the last days, as a share of the average. It is 1 for a log without reads.
    fn read_share_of_last(&self, by_day: &BytesByDay, last_days: u64) -> f64 {
        let from_day = (self.window.until_s / DAY_S).saturating_sub(last_days);
        let last_bytes: u128 = by_day.range(from_day..).map(|(_, bytes)| bytes).sum();
        let all_bytes: u128 = by_day.values().sum();
        let usual_bytes = all_bytes as f64 * last_days as f64 / self.window.days() as f64;

        if usual_bytes > 0.0 { last_bytes as f64 / usual_bytes } else { 1.0 }
    }

    /// Most bytes were read within a few days, as in a restore, and that does not recur.
    fn without_burst(&self, by_day: &BytesByDay) -> Option<(f64, String)> {
        let burst_days = (self.window.days() / 4).min(BURST_DAYS_MAX);
        let from_day =
            |day: &u64| by_day.range(*day..day + burst_days).map(|(_, bytes)| bytes).sum::<u128>();

        let all_bytes: u128 = by_day.values().sum();
        let burst_bytes = by_day.keys().map(from_day).max()?;

        (burst_bytes * 2 > all_bytes).then(|| {
            let reason = format!(
                "{} of the {} that the log reads fall within {}, and only a longer log can show whether that recurs",
                size(burst_bytes.cast_signed()),
                size(all_bytes.cast_signed()),
                days(burst_days)
            );
            (1.0 - burst_bytes as f64 / all_bytes as f64, reason)
        })
    }
}

/// The uploads from this time on are taken to recur after the log.
pub fn recent_from_s(window: Window) -> u64 {
    let recent_days = (window.days() / 3).max(RECENT_DAYS_MIN);
    window.until_s.saturating_sub(recent_days * DAY_S).max(window.from_s)
}
