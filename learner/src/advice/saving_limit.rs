//! Lowers the expected saving of the recommended transitions to that of a more detailed forecast.

use std::cmp::Reverse;

use crate::advice::Advice;
use crate::advice::actions::{ActionKind, Writer};
use crate::options::Invocation;

impl Advice {
    /// `savings_nanousd` has each month from the first. Each of `uncertainties` continues "because".
    pub(crate) fn limit_rule_saving(
        &mut self,
        savings_nanousd: &[i128],
        uncertainties: Vec<String>,
        invocation: &Invocation,
    ) {
        let Some(provider) = self.rules_provider else { return };

        // The forecast has no amounts by prefix.
        if let Some(share) = self.outlook.limit_to(savings_nanousd) {
            for row in self.rules.iter_mut().chain(&mut self.folders) {
                row.coming_saving_nanousd = (row.coming_saving_nanousd as f64 * share) as i128;
            }
        }
        self.forecast_uncertainties = uncertainties;

        let action = Writer { advice: self, provider, invocation }.rules();
        self.actions.retain(|action| action.what != ActionKind::Rules);
        self.actions.extend(action);
        self.actions.sort_by_key(|action| Reverse(action.month_nanousd));
    }
}
