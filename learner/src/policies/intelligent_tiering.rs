//! The policy that puts every sufficiently large object into the provider's automatic tier, such as S3
//! Intelligent-Tiering. Existing objects in other tiers get there by a lifecycle rule.

use crate::lifecycle::has_transition;
use crate::policies::policy::{ObjectView, Policy};
use crate::pricing::Mover;

pub const NAME: &str = "intelligent-tiering";

#[derive(Debug)]
pub struct IntelligentTiering;

impl Policy for IntelligentTiering {
    fn name(&self) -> &'static str {
        NAME
    }

    fn place(&self, view: ObjectView<'_>) -> usize {
        // Objects below the tier's minimum size would pay the hot price there, and a transition.
        let looks_after = |tier: &usize| view.card(*tier).phases.len() > 1;
        view.allowed.iter().copied().find(looks_after).unwrap_or(view.tier)
    }

    fn decide(&self, view: ObjectView<'_>) -> usize {
        let (book, wanted) = (view.prices.book, self.place(view));
        // An object without a known minimum storage duration has been there since before charging began. Moving
        // one that another policy has put elsewhere would cost a full read.
        let is_old = view.bound_until_s == 0;
        let is_below = is_old && has_transition(&book.tiers[view.tier], &book.tiers[wanted]);
        if view.tier == book.hot || is_below { wanted } else { view.tier }
    }

    fn mover(&self) -> Mover {
        Mover::Provider
    }
}
