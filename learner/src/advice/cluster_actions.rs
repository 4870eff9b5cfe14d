//! Adds the recommendations that need a Vaultaire cluster to the cost advice: compression, packs and automatic tiering.

use std::cmp::Reverse;

use vaultaire_proto::prices::Book;

use crate::advice::actions::{
    Action, ActionKind, BUCKETS_MAX, PRESENT_PATH, SAVING_MIN_NANOUSD, WORTHWHILE_PART, Writer,
};
use crate::advice::plan::Bucket;
use crate::advice::warnings::uncertainty_in_words;
use crate::advice::{Advice, compact};
use crate::guard;
use crate::lifecycle::commands::quoted;
use crate::options::{Invocation, Options};
use crate::pricing::Mover;
use crate::report::{Report, per_month};
use crate::text::{money, share};

impl Advice {
    /// Adds compression and packs, if they save enough to be listed. The sizes in a cluster's own log already reflect
    /// both.
    pub(super) fn add_compact(&mut self, book: &Book, options: &Options, buckets: &[Bucket]) {
        if options.mover == Mover::Provider {
            let both = compact::compression(book, buckets).into_iter().chain(compact::packs(
                book,
                &options.allowed(book),
                buckets,
            ));
            self.actions.extend(
                both.filter(|action| {
                    action.month_nanousd * WORTHWHILE_PART > self.paid.month_nanousd
                }),
            );
            self.actions.sort_by_key(|action| Reverse(action.month_nanousd));
        }
    }

    /// Drops the actions that save less than a cent, and those that need a cluster and do not pay for it.
    pub fn drop_unprofitable_actions(&mut self, cluster_month_nanousd: i128) {
        self.actions.retain(|action| {
            let cost = if action.needs_vaultaire { cluster_month_nanousd } else { 0 };
            action.month_nanousd - cost >= SAVING_MIN_NANOUSD
        });
    }

    /// The command that saves the buckets' current rules for `--lifecycle`. None: the provider has no rules.
    pub fn fetch_rules_command(&self) -> Option<String> {
        let invocation = Invocation::default();
        let writer =
            Writer { advice: self, provider: self.rules_provider?, invocation: &invocation };
        Some(format!("{} > {PRESENT_PATH}", writer.fetch_rules(writer.is_one_file())))
    }

    /// Adds a cluster's saving beyond the provider's lifecycle rules, if it is large enough to be listed.
    pub fn add_cluster(&mut self, report: &Report) {
        let (Some(bill), Some(logged)) = (report.policies.get(guard::NAME), &self.logged) else {
            return;
        };
        let saved = report.today.total_nanousd - bill.total_nanousd;
        let more = per_month(saved - logged.rules_saving_nanousd.max(0), logged.days());
        let Some(figures) =
            bill.guard.as_ref().filter(|_| more * WORTHWHILE_PART > self.paid.month_nanousd)
        else {
            return;
        };
        let mut details = format!(
            "A cluster moves each object to a colder or warmer tier based on a forecast of its \
             next read. Over the period of the log it would have saved {} of today's bill{}. The \
             cluster's servers are not deducted. Its loss budget is {}, and repeated reads of a \
             cold object cost extra until the object has moved back.",
            share(saved, report.today.total_nanousd),
            if self.rules.is_empty() {
                ""
            } else {
                "; the amount is in addition to what the rules save"
            },
            money(figures.budget_nanousd.values().sum()),
        );
        details.extend(
            uncertainty_in_words(&self.uncertainties).map(|sentence| format!(" {sentence}")),
        );

        let live = |(bucket, budget): (&String, &i128)| {
            format!(
                "vaultaire tier bucket {} --live --risk {:.2}usd",
                quoted(bucket),
                (*budget as f64 / 1e9).max(0.01)
            )
        };
        let title = "Serve the bucket through Vaultaire, and enable automatic tiering".to_owned();
        let commands = figures.budget_nanousd.iter().take(BUCKETS_MAX).map(live).collect();
        self.actions.push(Action {
            commands,
            is_at_most: !self.uncertainties.is_empty(),
            ..Action::new(ActionKind::Vaultaire, title, more, details)
        });
        self.actions.sort_by_key(|action| Reverse(action.month_nanousd));
    }
}
