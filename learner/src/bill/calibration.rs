//! Measures the calibration of read forecasts: whether reads predicted with some probability occurred that often.
//! Forecasts with similar probabilities are counted in one bin.

use serde::Serialize;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::objects::forecasts::Subject;
use crate::objects::hazards::{BOUNDS_DAYS, CERTAIN, Forecast, SPANS};

/// Bounds of the bins, in 1/65535. Small ones are a third of a power of ten apart.
const EDGES: [u16; 14] =
    [0, 66, 141, 304, 655, 1_412, 3_042, 6_554, 13_107, 19_660, 29_491, 42_598, 55_705, CERTAIN];

/// Forecasts with similar probabilities.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Bin {
    /// The number of forecasts.
    pub told: u64,
    /// The sum of their probabilities, in 1/65535.
    pub chances: u64,
    /// How many came true.
    pub came: u64,
}

/// All forecasts, from the least to the most probable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Calibration(pub [Bin; EDGES.len() - 1]);

impl Bin {
    /// The mean predicted probability, and the share that came true.
    pub fn shares(&self) -> Option<(f64, f64)> {
        let told = self.told as f64;
        let mean = self.chances as f64 / f64::from(CERTAIN) / told;
        (self.told > 0).then(|| (mean, self.came as f64 / told))
    }
}

impl Calibration {
    pub fn merge(&mut self, other: &Self) {
        for (own, theirs) in self.0.iter_mut().zip(&other.0) {
            own.told += theirs.told;
            own.chances += theirs.chances;
            own.came += theirs.came;
        }
    }

    /// Counts the forecasts made at each decision about a version. Spans that reach beyond the end
    /// of the log are left out, as their outcome is unknown.
    pub fn add(&mut self, subject: &Subject, forecasts: &[Option<Forecast>], until_s: u64) {
        let Subject { life, points, .. } = subject;
        let created = life.is_new.then_some((life.from_s, 0));
        let later = points.iter().map(|point| (point.at_s, point.reads));
        for ((at_s, reads), forecast) in created.into_iter().chain(later).zip(forecasts) {
            let Some(forecast) = forecast else { continue };
            let read_s = life.reads.get(reads).map_or(u64::MAX, |read| read.at_s);
            for span in 0..SPANS {
                let [begins_s, ends_s] =
                    [0, 1].map(|end| at_s + u64::from(BOUNDS_DAYS[span + end]) * DAY_S);
                if read_s <= begins_s || life.until_s <= begins_s || ends_s > until_s {
                    break;
                }
                self.count(forecast.read.0[span], read_s <= ends_s);
            }
        }
    }

    fn count(&mut self, chance: u16, came: bool) {
        let index = EDGES[1..].iter().position(|edge| chance <= *edge).unwrap_or(0);
        let bin = &mut self.0[index];
        bin.told += 1;
        bin.chances += u64::from(chance);
        bin.came += u64::from(came);
    }
}
