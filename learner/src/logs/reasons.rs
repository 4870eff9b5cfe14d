//! Counts the reasons why lines of a log or rows of an inventory were skipped, for warnings.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

/// How many reasons a message names. There are rarely more.
const SHOWN_MAX: usize = 3;

/// The number skipped for each reason. A reason is a phrase that follows "because".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SkipReasons(BTreeMap<&'static str, u64>);

impl SkipReasons {
    pub fn count(&mut self, why: &'static str) {
        *self.0.entry(why).or_default() += 1;
    }

    pub fn skipped_for(&self, why: &str) -> u64 {
        self.0.get(why).copied().unwrap_or(0)
    }
}

impl fmt::Display for SkipReasons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut reasons: Vec<_> = self.0.iter().collect();
        reasons.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        for (place, (why, count)) in reasons.iter().take(SHOWN_MAX).enumerate() {
            let before = if place == 0 { "" } else { ", " };
            match reasons.len() {
                1 => write!(f, "because {why}")?,
                _ => write!(f, "{before}{count} because {why}")?,
            }
        }
        Ok(())
    }
}
