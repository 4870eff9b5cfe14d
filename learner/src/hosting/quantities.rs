//! The bytes and requests that a hosting option is billed for, and the times over which they are averaged.

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::transfer::Transfer;

use crate::hosting::charges::MONTH_DAYS;
use crate::objects::history::{Life, Window};

/// Monthly egress allowances are applied to periods of this length.
const PERIOD_DAYS: u64 = 30;

pub const HOUR_S: u64 = 60 * 60;

/// The times that sums are averaged over, in days. A log rarely begins and ends at midnight.
#[derive(Clone, Copy)]
pub struct Spans {
    /// Storage is charged until the midnight after the last request.
    pub storage_days: f64,
    pub request_days: f64,
    /// The longest time between two reads.
    pub pause_days: f64,
}

impl Spans {
    /// A job that runs once a day covers seven days with seven runs, although only six lie between
    /// them. The longest pause of up to a day therefore counts as part of the log.
    pub fn new(window: Window, last_request_s: u64, has_reads_by_hour: &[bool]) -> Self {
        let pauses = has_reads_by_hour.split(|has_reads| *has_reads).map(<[bool]>::len);
        let pause_s = (pauses.max().unwrap_or(0) as u64 * HOUR_S).min(DAY_S);
        let logged_s = last_request_s.saturating_sub(window.from_s) + pause_s;

        let request_s = logged_s.clamp(DAY_S, window.days() * DAY_S);
        let storage_s = window.until_s.saturating_sub(window.from_s).max(1);

        let hours = has_reads_by_hour.iter().enumerate().filter(|(_, has_reads)| **has_reads);
        let hours: Vec<usize> = hours.map(|(hour, _)| hour).collect();
        let pause_hours = hours.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0);

        Self {
            pause_days: pause_hours as f64 * HOUR_S as f64 / DAY_S as f64,
            storage_days: storage_s as f64 / DAY_S as f64,
            request_days: request_s as f64 / DAY_S as f64,
        }
    }

    /// Converts a request-driven total for the whole log to a monthly average.
    pub fn monthly(self, total: f64) -> f64 {
        total * MONTH_DAYS / self.request_days
    }
}

#[derive(Clone, Default)]
pub struct Quantities {
    pub byte_seconds: u128,
    pub puts: u128,
    /// The parts in which a cluster would upload them.
    pub parts: u128,
    pub written_bytes: u128,
    pub gets: u128,
    /// What server-side copies and queries read, in addition to the bytes below.
    pub server_side_bytes: u128,
    read_bytes_by_period: Vec<u128>,
}

/// The uploads of a month.
#[derive(Clone, Copy, Debug, Default)]
pub struct Uploads {
    pub objects: f64,
    /// The parts in which a cluster would upload them.
    pub parts: f64,
    pub bytes: f64,
}

/// How clients reach a store. A cluster in front of it has to download the source of a copy or a query.
#[derive(Clone, Copy)]
pub enum StoreAccess {
    Direct,
    ThroughCluster,
}

/// The egress that is charged in about a month, or in the last days of the log.
pub struct BilledPeriod {
    pub days: f64,
    pub bytes: f64,
}

/// The versions at the end of the log, which a migration has to move.
#[derive(Clone, Copy, Default)]
pub struct Remaining {
    pub objects: u128,
    pub bytes: u128,
    /// The parts in which a cluster would upload them.
    pub parts: u128,
    /// The bytes outside the hot tier.
    pub cold_bytes: u128,
    /// The current provider's fees for reading and deleting them, without egress.
    pub fees: ExactAmount,
    /// What they store in addition during the months of the ranking if a copy restarts the age at which they expire.
    pub restarted_byte_seconds: u128,
}

impl Quantities {
    pub fn read_bytes(&self) -> f64 {
        self.read_bytes_by_period.iter().sum::<u128>() as f64
    }

    /// The reads of the busiest period, as a multiple of the average.
    pub fn peak_read_ratio(&self, spans: Spans) -> f64 {
        let peak_bytes = self.read_bytes_by_period.iter().max().copied().unwrap_or(0) as f64;
        let average_bytes = self.read_bytes() * PERIOD_DAYS as f64 / spans.request_days;

        if average_bytes > 0.0 { (peak_bytes / average_bytes).max(1.0) } else { 1.0 }
    }

    /// The average over the log.
    pub fn stored_bytes(&self, spans: Spans) -> f64 {
        self.byte_seconds as f64 / (spans.storage_days * DAY_S as f64)
    }

    pub fn monthly_uploads(&self, spans: Spans) -> Uploads {
        let logged = Uploads {
            objects: self.puts as f64,
            parts: self.parts as f64,
            bytes: self.written_bytes as f64,
        };
        logged.times(spans.monthly(1.0))
    }

    /// The bytes that the reads send beyond a monthly allowance of `times` the stored bytes.
    pub fn read_bytes_beyond(&self, times: u64, spans: Spans) -> f64 {
        let free_bytes = times as f64 * self.stored_bytes(spans);
        self.billed_periods(free_bytes, 1.0, spans).map(|period| period.bytes).sum()
    }

    /// The bytes that a share of the reads sends in each period, beyond a monthly allowance.
    pub fn billed_periods(
        &self,
        free_bytes: f64,
        share: f64,
        spans: Spans,
    ) -> impl Iterator<Item = BilledPeriod> {
        let free_per_day = free_bytes / PERIOD_DAYS as f64;

        (0_u64..).zip(&self.read_bytes_by_period).map(move |(period, bytes)| {
            let days_left = spans.request_days - (period * PERIOD_DAYS) as f64;
            let days = days_left.clamp(0.0, PERIOD_DAYS as f64);
            BilledPeriod { days, bytes: (*bytes as f64 * share - free_per_day * days).max(0.0) }
        })
    }

    /// Adds the write of a new version, and its reads from a time on.
    pub fn add_requests(&mut self, life: &Life, from_s: u64, window: Window, access: StoreAccess) {
        if life.is_new {
            self.puts += 1;
            self.parts += parts(life.size_bytes);
            self.written_bytes += u128::from(life.size_bytes);
        }

        for read in life.reads.iter().filter(|read| read.at_s >= from_s) {
            // The very end of the window counts as its last day.
            let day = (read.at_s.saturating_sub(window.from_s) / DAY_S).min(window.days() - 1);
            self.gets += u128::from(read.requests);

            let sent_bytes = match access {
                StoreAccess::Direct => read.downloaded_bytes(),
                StoreAccess::ThroughCluster => read.bytes,
            };
            self.server_side_bytes += u128::from(read.bytes - sent_bytes);
            *self.period_mut((day / PERIOD_DAYS) as usize) += u128::from(sent_bytes);
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.byte_seconds += other.byte_seconds;
        self.puts += other.puts;
        self.parts += other.parts;
        self.written_bytes += other.written_bytes;
        self.gets += other.gets;
        self.server_side_bytes += other.server_side_bytes;

        for (period, bytes) in other.read_bytes_by_period.iter().enumerate() {
            *self.period_mut(period) += bytes;
        }
    }

    fn period_mut(&mut self, period: usize) -> &mut u128 {
        if self.read_bytes_by_period.len() <= period {
            self.read_bytes_by_period.resize(period + 1, 0);
        }
        &mut self.read_bytes_by_period[period]
    }
}

impl Uploads {
    pub fn times(self, factor: f64) -> Self {
        Self {
            objects: self.objects * factor,
            parts: self.parts * factor,
            bytes: self.bytes * factor,
        }
    }
}

impl Remaining {
    pub fn merge(&mut self, other: Self) {
        self.objects += other.objects;
        self.bytes += other.bytes;
        self.parts += other.parts;
        self.cold_bytes += other.cold_bytes;
        self.fees += other.fees;
        self.restarted_byte_seconds += other.restarted_byte_seconds;
    }
}

/// A log does not show the parts of a client's upload, but those of common clients have about the same size.
pub fn parts(size_bytes: u64) -> u128 {
    Transfer::of_blobs([size_bytes]).parts.into()
}

pub fn byte_seconds(bytes: u64, from_s: u64, until_s: u64) -> u128 {
    u128::from(bytes) * u128::from(until_s.saturating_sub(from_s))
}
