//! Builds the list of cost-saving actions that `simulate` recommends to a bucket owner, with the largest saving first.
//! Each action has its monthly saving and the commands that carry it out.

use std::cmp::Reverse;

use serde::Serialize;

use crate::advice::Advice;
use crate::advice::besides::{Beside, BesideKind};
use crate::advice::noncurrent::NoncurrentVersions;
use crate::advice::table::FolderRule;
use crate::advice::warnings::uncertainty_in_words;
use crate::lifecycle::change::UPLOAD_DAYS;
use crate::lifecycle::commands::quoted;
use crate::options::{Invocation, Options};
use crate::provider::Provider;
use crate::report::per_month;
use crate::text::{money, size};

/// Commands are spelt out for this many buckets.
pub(super) const BUCKETS_MAX: usize = 3;

/// An action is not listed if it saves less than the bill divided by this number.
pub const WORTHWHILE_PART: i128 = 200;

/// A smaller monthly saving is shown as $0.00.
pub const SAVING_MIN_NANOUSD: i128 = 5_000_000;

/// The file names that commands use if the owner has given none.
const RULES_PATH: &str = "rules.json";
pub const PRESENT_PATH: &str = "present.json";
const REFETCHED_PATH: &str = "refetched.json";

/// A log shows only the overwrites within its period.
pub const AZURE_OVERWRITES: &str = "Do not apply transitions to blobs that are ever overwritten: the new data \
    keeps the colder tier and pays its retrieval fees, and an archived blob refuses the upload.";

/// A price book without egress fees.
const FREE_EGRESS_BOOK: &str = "cloudflare-r2";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ActionKind {
    Rules,
    #[serde(rename = "former_versions")]
    NoncurrentVersions,
    UnfinishedUploads,
    Lists,
    Egress,
    Vaultaire,
    Compression,
    Packs,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Action {
    pub what: ActionKind,
    pub title: String,
    pub month_nanousd: i128,
    /// The amount is an upper bound. The actual saving depends on the owner's applications.
    pub is_at_most: bool,
    pub details: String,
    pub commands: Vec<String>,
    pub needs_vaultaire: bool,
}

impl Action {
    /// For example `up to $4.20`.
    pub fn amount_in_words(&self) -> String {
        let most = if self.is_at_most { "up to " } else { "" };
        format!("{most}{}", money(self.month_nanousd))
    }

    pub(super) fn new(
        what: ActionKind,
        title: String,
        month_nanousd: i128,
        details: String,
    ) -> Self {
        let is_at_most = matches!(
            what,
            ActionKind::Lists | ActionKind::Egress | ActionKind::Compression | ActionKind::Packs
        );
        let needs_vaultaire =
            matches!(what, ActionKind::Vaultaire | ActionKind::Compression | ActionKind::Packs);
        Self {
            what,
            title,
            month_nanousd,
            is_at_most,
            details,
            commands: Vec::new(),
            needs_vaultaire,
        }
    }
}

/// The actions that need only the provider. Egress is included only if the log `has_addresses`, since otherwise all
/// readers may be in the bucket's own region.
pub fn all(advice: &Advice, options: &Options, has_addresses: bool) -> Vec<Action> {
    let Some(provider) = advice.rules_provider else { return Vec::new() };
    let writer = Writer { advice, provider, invocation: &options.invocation };
    let besides = advice.besides.iter();
    let besides = besides.filter(|beside| has_addresses || beside.what != BesideKind::Egress);
    let besides = besides
        .filter_map(|beside| writer.beside(beside))
        .filter(|action| action.month_nanousd * WORTHWHILE_PART > advice.paid.month_nanousd);
    let mut actions: Vec<Action> = writer.rules().into_iter().chain(besides).collect();
    actions.sort_by_key(|action| Reverse(action.month_nanousd));
    actions
}

pub struct Writer<'a> {
    pub advice: &'a Advice,
    pub provider: Provider,
    pub invocation: &'a Invocation,
}

impl Writer<'_> {
    pub(super) fn rules(&self) -> Option<Action> {
        let (advice, month) = (self.advice, self.advice.outlook.month());
        let title = match (&advice.rules[..], &advice.dropped_rules[..]) {
            ([], []) if month.saving_nanousd <= 0 => return None,
            ([], []) => {
                "Reapply the current lifecycle rules, so that small objects stop moving".to_owned()
            }
            ([], dropped) => format!("Stop the moves of {}", dropped.join(", ")),
            ([only], _) => format!(
                "Set a lifecycle rule for {}/{}: {}",
                only.rule.bucket,
                only.rule.prefix,
                only.rule.in_words()
            ),
            (rules, _) => format!("Set lifecycle rules for {} prefixes", rules.len()),
        };
        let (low, high) = (money(month.saving_low_nanousd), money(month.saving_high_nanousd));
        let mut details = match &advice.logged {
            Some(_) => format!("Between {low} and {high} a month in the coming year"),
            None => format!(
                "In the coming year on the listed objects, without new uploads, if nothing is read or deleted, and {low} a month if everything is read once a month"
            ),
        };
        details += &format!(
            ", of {} a month if nothing changes. All fees are counted",
            money(month.cost_nanousd)
        );
        details += &match advice.outlook.pays_back_months() {
            1 => ".".to_owned(),
            months => format!("; the moves have paid for themselves within {months} months."),
        };
        let uncertainties = [&advice.forecast_uncertainties[..], &advice.uncertainties].concat();
        details.extend(uncertainty_in_words(&uncertainties).map(|sentence| format!(" {sentence}")));
        let assumes_growth = self.relies_on_growth();
        if assumes_growth {
            details += " The forecast assumes that the data keeps growing as in the log. If uploads replace \
                        objects from before the log, add an inventory from its start.";
        }
        if advice.logged.is_none() {
            details += " An inventory shows no deletions: for objects that your programs delete or \
                        replace within months, the rules may raise the cost. Pass a log with --log.";
        }
        if self.provider == Provider::Azure && !advice.rules.is_empty() {
            details += &format!(" {AZURE_OVERWRITES}");
        }
        if !advice.rules.is_empty() && !advice.dropped_rules.is_empty() {
            details += &format!(" The moves of {} end.", advice.dropped_rules.join(", "));
        }

        // Without a log, the saving assumes that nothing is read.
        let has_wide_range =
            advice.logged.is_none() || month.saving_low_nanousd * 2 < month.saving_nanousd;
        Some(Action {
            commands: self.set_rules(),
            is_at_most: has_wide_range || assumes_growth || !uncertainties.is_empty(),
            ..Action::new(ActionKind::Rules, title, month.saving_nanousd, details)
        })
    }

    /// Whether more than a third of the saving is under prefixes whose forecast cost exceeds the logged one by half.
    fn relies_on_growth(&self) -> bool {
        let advice = self.advice;
        let Some(logged) = &advice.logged else { return false };

        let is_growing = |row: &&FolderRule| {
            row.coming_cost_nanousd * 2 > per_month(row.today_nanousd, logged.days()) * 3
        };
        [&advice.rules, &advice.folders].into_iter().any(|rows| {
            let saving: i128 =
                rows.iter().filter(is_growing).map(|row| row.coming_saving_nanousd).sum();
            saving * 3 > advice.outlook.month().saving_nanousd.max(0)
        })
    }

    fn beside(&self, beside: &Beside) -> Option<Action> {
        let change = &self.advice.change;
        let has_all = |days: &dyn Fn(&str) -> Option<u32>| {
            change.buckets.iter().all(|bucket| days(bucket).is_some())
        };
        let (what, verb, details, commands) = match beside.what {
            BesideKind::OtherRequests => return None,
            BesideKind::NoncurrentVersions
                if change.versions_days.is_none()
                    && has_all(&|bucket| change.present.versions_days(bucket)) =>
            {
                return None;
            }
            BesideKind::UnfinishedUploads
                if !self.buckets().any(|bucket| change.needs_uploads_rule(bucket)) =>
            {
                return None;
            }
            BesideKind::NoncurrentVersions => return self.expire_versions(),
            BesideKind::UnfinishedUploads => {
                let details = format!(
                    "Object listings do not show their parts. The rules file aborts them after {UPLOAD_DAYS} days."
                );
                (ActionKind::UnfinishedUploads, "Give up", details, self.set_cleanup_rules(None))
            }
            BesideKind::Lists => {
                let details = "A program that lists again and again can list less often, or read a daily inventory in the bucket LISTS instead.".to_owned();
                let commands =
                    self.buckets().map(|bucket| self.provider.inventory_command(bucket)).take(1);
                (ActionKind::Lists, "Do without", details, commands.collect())
            }
            BesideKind::Egress => {
                let details = "Readers in the bucket's own region pay nothing, and logs do not \
                    show where a public address is. A cache in front of the bucket reduces \
                    egress, and some providers charge none. The command prices the log at such a \
                    provider."
                    .to_owned();
                let command = format!(
                    "{} --prices {FREE_EGRESS_BOOK} --egress-to internet --policies none",
                    self.invocation.inputs
                );
                (ActionKind::Egress, "Pay less for", details, vec![command])
            }
        };
        let title = format!("{verb} {}", beside.in_words());
        Some(Action { commands, ..Action::new(what, title, beside.month_nanousd, details) })
    }

    /// None: the rule would delete nothing yet, or would override a current one without `--keep-versions`.
    fn expire_versions(&self) -> Option<Action> {
        let change = &self.advice.change;
        let NoncurrentVersions {
            expirable, proposed_days: days, locked_bytes, undated_bytes, ..
        } = self.advice.noncurrent_versions;

        let when = match self.provider {
            Provider::Azure => format!(
                "{days} days after it was written, so an old blob that is overwritten can be recovered only for about a day"
            ),
            Provider::Amazon | Provider::Google => {
                format!("after it has been noncurrent for {days} days")
            }
        };
        let mut details = format!(
            "Overwritten and deleted objects can be recovered from these versions. The rule \
             permanently deletes each one {when}. The saving excludes the versions that it keeps, \
             and those within a minimum storage duration."
        );
        let shows_locks = self.advice.log.inventory.shows_locks;
        if locked_bytes > 0 {
            details +=
                &format!(" It also excludes {} under Object Lock.", size(locked_bytes.into()));
        } else if !shows_locks {
            details += " The inputs do not show Object Lock or retention policies. If the bucket has one, \
                        the rule saves nothing on the versions that it protects.";
        }

        let has_shared_blocks = self.advice.has_shared_blocks();
        if has_shared_blocks {
            details += " Blocks that a version shares with another cost nothing today, so deleting it may save less.";
        }

        if let Some(overridden) = change.overridden_in_words(days) {
            // Only the owner may decide to shorten a retention that is already set.
            change.versions_days?;
            details += &format!(" Note that {overridden}.");
        }

        // Pasted commands must not override a retention that the inputs do not show.
        let commands = if change.versions_days.is_none() && !change.present.is_given {
            details += &format!(
                " The commands only fetch the current rules and repeat the estimate. Unless those keep \
                 versions for longer, it then prints the commands with --keep-versions {days}."
            );
            self.repeat_with_current_rules()
        } else {
            self.set_cleanup_rules(change.versions_days.is_none().then_some(days))
        };

        // A current rule may already expire some of the versions, for example by their tags.
        let has_selective_rule =
            change.present.rules.iter().any(|rule| rule.selected_versions_days.is_some());
        let title = format!("Delete {}", Beside::of_noncurrent(expirable).in_words());

        (expirable.versions > 0).then(|| Action {
            commands,
            is_at_most: has_selective_rule
                || undated_bytes > 0
                || !shows_locks
                || has_shared_blocks,
            ..Action::new(ActionKind::NoncurrentVersions, title, expirable.month_nanousd, details)
        })
    }

    fn repeat_with_current_rules(&self) -> Vec<String> {
        let Invocation { inputs, options, .. } = self.invocation;

        vec![
            format!("{} > {PRESENT_PATH}", self.fetch_rules(self.is_one_file())),
            format!("{inputs}{options} --lifecycle {PRESENT_PATH} --policies none"),
        ]
    }

    fn buckets(&self) -> impl Iterator<Item = &str> {
        self.advice.change.buckets.iter().map(String::as_str)
    }

    pub fn is_one_file(&self) -> bool {
        self.advice.change.buckets.len() == 1 || self.provider == Provider::Azure
    }

    /// The command that prints the current rules as `--lifecycle` reads them: for several buckets, under each name.
    pub fn fetch_rules(&self, is_one_file: bool) -> String {
        if is_one_file {
            return self.provider.fetch_command(self.buckets().next().unwrap_or_default());
        }
        format!(
            "for bucket in {}; do {} | jq --arg name \"$bucket\" 'select(length > 0) | {{($name): .}}'; done | jq -s add",
            self.buckets().map(quoted).collect::<Vec<_>>().join(" "),
            self.provider.fetch_command("BUCKET").replace("BUCKET", "\"$bucket\""),
        )
    }

    /// The commands that write the recommended rules, unless that was done, and apply them.
    fn set_rules(&self) -> Vec<String> {
        let Invocation { inputs, options, lifecycle, rules_path } = self.invocation;
        let change = &self.advice.change;
        let path = rules_path.as_deref().unwrap_or(RULES_PATH);

        // The owner may have applied the recommended expiration, which a file from the earlier rules would remove.
        let is_current = change.present.is_given && !self.advice.may_gain_expiration();
        let mut commands = match (is_current, rules_path) {
            (false, _) => self.write_from_current_rules("", path),
            (true, None) => vec![format!(
                "{inputs}{options}{lifecycle} --policies none --rules {}",
                quoted(path)
            )],
            (true, Some(_)) => Vec::new(),
        };

        commands.extend(self.apply(path));
        commands
    }

    /// The commands that add only the rules for noncurrent versions and incomplete uploads, so that nobody applies a
    /// transition unawares.
    fn set_cleanup_rules(&self, versions_days: Option<u32>) -> Vec<String> {
        let is_terraform =
            self.invocation.rules_path.as_ref().is_some_and(|path| path.ends_with(".tf"));
        let path = if is_terraform { "cleanup.tf" } else { "cleanup.json" };

        let mut more = " --keep-transitions".to_owned();
        more.extend(versions_days.map(|days| format!(" --keep-versions {days}")));
        [self.write_from_current_rules(&more, path), self.apply(path)].concat()
    }

    /// A file replaces all rules, so it is written from those that the buckets have when the commands run.
    fn write_from_current_rules(&self, more_options: &str, path: &str) -> Vec<String> {
        let Invocation { inputs, options, .. } = self.invocation;

        // The owner's file is the way back.
        let fetched =
            if self.advice.change.present.is_given { REFETCHED_PATH } else { PRESENT_PATH };
        let fetch = format!("{} > {fetched}", self.fetch_rules(self.is_one_file()));
        let write = format!(
            "{inputs}{options} --lifecycle {fetched}{more_options} --policies none --rules {}",
            quoted(path)
        );

        // Fetching fails for a bucket without rules. For one that has rules, the empty file would drop them.
        if self.advice.change.present.rules.is_empty() {
            vec![fetch, write]
        } else {
            vec![format!("{fetch} && {write}")]
        }
    }

    fn apply(&self, path: &str) -> Vec<String> {
        let change = &self.advice.change;
        let is_one_file = self.is_one_file();
        let mut commands = Vec::new();

        match (path.ends_with(".tf"), is_one_file) {
            (true, _) => {
                // In Terraform, Google's rules are a part of the bucket resource.
                let moving = format!("# first move what {} holds into your google_storage_bucket", quoted(path));
                let merging = format!("# first add the current rules to {}: applied alone, it replaces them", quoted(path));

                if self.provider == Provider::Google {
                    commands.push(moving);
                } else if !change.present.is_given || !change.present.rules.is_empty() {
                    commands.push(merging);
                }
                commands.push("terraform apply".to_owned());
            }
            (false, true) => commands.extend(self.buckets().take(1).map(|bucket| self.provider.put_command(bucket, path))),
            (false, false) => commands.push(format!(
                "for bucket in $(jq -r 'keys[]' {path}); do jq --arg name \"$bucket\" '.[$name]' {path} > one.json && {}; done",
                self.provider.put_command("BUCKET", "one.json").replace("BUCKET", "\"$bucket\""),
                path = quoted(path),
            )),
        }
        commands
    }
}
