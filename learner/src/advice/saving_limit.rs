//! Lowers the expected saving of the recommended transitions to that of a more detailed forecast.

use std::cmp::Reverse;

use crate::advice::Advice;
use crate::advice::actions::{ActionKind, Writer};
use crate::advice::outlook::MonthLimit;
use crate::options::Invocation;

impl Advice {
    /// `limits` has each month from the first. Each of `uncertainties` continues "because".
    pub(crate) fn limit_rule_saving(
        &mut self,
        limits: &[MonthLimit],
        uncertainties: Vec<String>,
        invocation: &Invocation,
    ) {
        let Some(provider) = self.rules_provider else { return };

        let before = self.outlook.month();
        self.outlook.limit_to(limits);
        let after = self.outlook.month();

        // The forecast has no amounts by prefix.
        for row in self.rules.iter_mut().chain(&mut self.folders) {
            row.coming_cost_nanousd =
                scaled(row.coming_cost_nanousd, before.cost_nanousd, after.cost_nanousd);
            row.coming_saving_nanousd =
                scaled(row.coming_saving_nanousd, before.saving_nanousd, after.saving_nanousd);
        }
        self.forecast_uncertainties = uncertainties;

        let action = Writer { advice: self, provider, invocation }.rules();
        self.actions.retain(|action| action.what != ActionKind::Rules);
        self.actions.extend(action);
        self.actions.sort_by_key(|action| Reverse(action.month_nanousd));
    }
}

/// A part of a sum that has changed from `before` to `after`.
fn scaled(part: i128, before: i128, after: i128) -> i128 {
    if before == after || before == 0 {
        return part;
    }
    (part as f64 * after as f64 / before as f64) as i128
}
