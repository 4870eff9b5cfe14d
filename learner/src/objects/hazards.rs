//! The forecast of when an object is next read, and when it ends (is deleted or replaced). The next year is divided
//! into *spans* of days. For each span, a forecast gives the probability that the event happens in it if it has not
//! happened before (a discrete hazard). Probabilities are rounded to 16 bits, so that every machine makes the same plan
//! from them.

pub const SPANS: usize = 9;

/// Where the spans begin and end: (0,1], (1,3] and so on.
pub const BOUNDS_DAYS: [u32; SPANS + 1] = [0, 1, 3, 7, 14, 30, 60, 90, 180, 365];

/// The chance of a certain event.
pub const CERTAIN: u16 = u16::MAX;

/// The chance of each span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hazards(pub [u16; SPANS]);

/// The forecast for one object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The next read, from now on.
    pub read: Hazards,
    /// The end of the object if it is not read before.
    pub end: Hazards,
    /// Both again, from the midnight after the next read on.
    pub read_after: Hazards,
    pub end_after: Hazards,
    /// Requests on a day on which it is read, in 1/256.
    pub requests_q8: u32,
    /// Bytes sent on such a day per byte of the object, in 1/256.
    pub sent_q8: u32,
}

impl Hazards {
    /// Rounds probabilities from floating point. None: one of the numbers is not between 0 and 1.
    pub fn quantised(chances: &[f32; SPANS]) -> Option<Self> {
        let mut hazards = Self::default();
        for (quantised, chance) in hazards.0.iter_mut().zip(chances) {
            // NaN is in no range either.
            if !(0.0..=1.0).contains(chance) {
                return None;
            }
            *quantised = (chance * f32::from(CERTAIN)).round() as u16;
        }
        Some(hazards)
    }

    /// An event that certainly happens after this many days. None, or after the last span: never.
    pub fn certain(after_days: Option<f64>) -> Self {
        let mut hazards = Self::default();
        let bound = |days: f64| BOUNDS_DAYS[1..].iter().position(|bound| days <= f64::from(*bound));
        if let Some(span) = after_days.and_then(bound) {
            hazards.0[span] = CERTAIN;
        }
        hazards
    }
}

/// The spans of days with a probability above half a percent.
pub fn likely_spans(chances: &[u16]) -> String {
    let likely = chances.iter().enumerate().filter(|(_, chance)| **chance > u16::MAX / 200);
    let likely = likely.map(|(span, chance)| {
        let share = f64::from(*chance) / f64::from(u16::MAX) * 100.0;
        format!("{share:.0} % in days {} to {}", BOUNDS_DAYS[span], BOUNDS_DAYS[span + 1])
    });
    let likely: Vec<String> = likely.collect();
    if likely.is_empty() { "not expected".to_owned() } else { likely.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_chance_is_refused() {
        let with = |chance: f32| Hazards::quantised(&[0.5, chance, 0., 0., 0., 0., 0., 0., 1.]);
        for bad in [f32::NAN, f32::INFINITY, -0.1, 1.1] {
            assert_eq!(with(bad), None);
        }
        assert_eq!(with(0.25).map(|hazards| hazards.0[..2].to_vec()), Some(vec![32_768, 16_384]));
    }

    #[test]
    fn spans_end_at_their_bound() {
        let span = |days| Hazards::certain(Some(days)).0.iter().position(|chance| *chance > 0);
        let spans = [0.1, 1.0, 1.1, 365.0, 366.0].map(span);
        assert_eq!(spans, [Some(0), Some(0), Some(1), Some(8), None]);
        assert_eq!(Hazards::certain(None), Hazards::default());
    }
}
