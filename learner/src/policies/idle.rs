//! A simple tiering policy: after 30 idle days an object moves to a cheaper tier, after 90 to the cheapest, and it
//! never returns. A lifecycle rule with these ages, modeled in `lifecycle`, counts from the PUT instead, however often
//! the object is read. This policy also skips objects that a minimum billable size would make more expensive.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::default_tiers::{cold_tier, warm_tier};
use crate::policies::policy::{ObjectView, Policy};

const WARM_AFTER_S: u64 = 30 * DAY_S;
const COLD_AFTER_S: u64 = 90 * DAY_S;

pub const NAME: &str = "idle-30-90";

/// The former name, still accepted from users and written to reports.
pub const FORMER_NAME: &str = "age-30-90";

#[derive(Debug)]
pub struct Idle;

impl Policy for Idle {
    fn name(&self) -> &'static str {
        NAME
    }

    fn decide(&self, view: ObjectView<'_>) -> usize {
        let (book, allowed) = (view.prices.book, view.allowed);
        let wanted = match view.idle_s {
            idle_s if idle_s >= COLD_AFTER_S => cold_tier(book, allowed),
            idle_s if idle_s >= WARM_AFTER_S => warm_tier(book, allowed),
            _ => None,
        };
        let here = view.least_storage();
        wanted.filter(|tier| view.card(*tier).storage() < here).unwrap_or(view.tier)
    }
}
