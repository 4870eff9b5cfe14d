//! Cost advice for a bucket owner who does not run Vaultaire. From an access log, an inventory or both, it computes the
//! current bill, recommends lifecycle rules for existing and future objects, and lists costs that tiering cannot
//! change.
//!
//! ```text
//! survey     a log -> the current bill, usage sums    census     an inventory alone -> usage sums
//! folders    keys -> numbered prefixes                tree       the prefixes that rules can name
//! usage      usage sums by age and size               habits     sums -> read and delete rates by age
//! tariff     daily prices                             forecast   rates and rules -> next year's costs
//! schedules  the candidate rules                      appraisal  a rule's saving, and whether it is safe
//! choice     selects the rules: a `plan`              outlook    their expected saving, with a range
//! besides    LIST, egress, versions, uploads          unread     each tier's saving if nothing is read
//! actions    all advice as one list                   table      results by prefix, also as CSV
//! compact    compression and packs, which do need Vaultaire
//! noncurrent the cost of noncurrent versions, and what an expiration saves
//! warnings   what the inputs do not show
//! ```

pub mod actions;
pub mod appraisal;
pub mod besides;
pub mod census;
pub mod choice;
pub mod compact;
pub mod folders;
pub mod forecast;
pub mod habits;
pub mod noncurrent;
pub mod outlook;
pub mod plan;
pub mod schedules;
pub mod survey;
pub mod table;
pub mod tariff;
pub mod tree;
pub mod unread;
pub mod usage;
pub mod warnings;
mod cluster_actions;
mod saving_limit;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::Serialize;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::advice::actions::{Action, SAVING_MIN_NANOUSD};
use crate::advice::appraisal::Evidence;
use crate::advice::besides::{Beside, Besides};
use crate::advice::census::Census;
use crate::advice::choice::Chooser;
use crate::advice::noncurrent::NoncurrentVersions;
use crate::advice::outlook::Outlook;
use crate::advice::plan::{Bucket, Plan};
use crate::advice::survey::Survey;
use crate::advice::table::{FolderCosts, FolderRule};
use crate::advice::unread::Unread;
use crate::advice::usage::Period;
use crate::bill::ledger::{BillLine, Ledger};
use crate::bill::present::{self, UnpricedClass};
use crate::error::Error;
use crate::invoice::{Charge, Comparison, Invoice};
use crate::lifecycle::change::Change;
use crate::lifecycle::{Lifecycle, json};
use crate::logs::Log;
use crate::logs::listings::UNNAMED_BUCKET;
use crate::logs::read_stats::ReadStats;
use crate::objects::history::Window;
use crate::options::Options;
use crate::pricing::Mover;
use crate::provider::Provider;
use crate::report::{Bill, per_month};

/// Without a log, younger objects are not moved to tiers with retrieval fees, because most reads are of new objects.
const UNLOGGED_DAYS_MIN: u32 = 30;

/// A cost that the figures omit rules out a storage class if it may exceed this part of the bill.
const SURCHARGE_REFUSAL_PART: i128 = 4;

/// The complete advice. Money is in nano-dollars.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Advice {
    pub book: String,
    pub provider: String,
    pub objects: u64,
    pub log: ReadStats,
    /// The tier that is assumed for objects whose storage class is unknown.
    pub hot: String,
    /// How many objects have a known storage class. All others count as hot.
    pub known_classes: u64,
    pub unpriced_classes: Vec<UnpricedClass>,
    /// None: there is no log.
    #[serde(flatten)]
    pub logged: Option<Logged>,
    pub paid: Paid,
    /// Costs that are not included in `today`, the largest first.
    pub besides: Vec<Beside>,
    #[serde(rename = "former_versions")]
    pub noncurrent_versions: NoncurrentVersions,
    /// Everything to do, with the largest saving first.
    pub actions: Vec<Action>,
    /// The rules that the new rule file adds, with the largest saving first, and those that it drops.
    pub rules: Vec<FolderRule>,
    pub dropped_rules: Vec<String>,
    /// Each folder with the new rule that covers it.
    pub folders: Vec<FolderRule>,
    pub outlook: Outlook,
    /// Empty if there is a log.
    pub unread: Vec<Unread>,
    /// None: no bill was given.
    pub bill: Option<Comparison>,
    /// Objects are in colder tiers, but the user supplied no lifecycle rules that could have moved them.
    pub lacks_present_rules: bool,
    /// Why the savings of transitions and moves are only upper bounds. Each text continues "because".
    pub uncertainties: Vec<String>,
    /// The same for what only the monthly forecast shows.
    #[serde(skip)]
    pub forecast_uncertainties: Vec<String>,
    /// Why the best change of transitions is not recommended. The text continues "because".
    #[serde(skip)]
    pub rejection: Option<String>,
    /// The name of a recommended hosting option that has other lifecycle rules than this advice.
    #[serde(skip)]
    pub better_option: Option<String>,
    #[serde(skip)]
    pub has_cold_objects: bool,
    /// Whether the log overwrites blobs at Azure, where they keep their tier.
    #[serde(skip)]
    pub has_azure_overwrites: bool,
    /// The first bucket whose noncurrent versions disappear without a known rule, and after how many days they do.
    #[serde(skip)]
    pub unexplained_expiration: Option<(String, u64)>,
    #[serde(skip)]
    pub change: Change,
    /// The rules of each bucket of the log after that change.
    #[serde(skip)]
    pub planned_rules: Vec<Lifecycle>,
    /// The provider that applies lifecycle rules. None: there is no such provider.
    #[serde(skip)]
    pub rules_provider: Option<Provider>,
}

/// The costs of the period that a log covers.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Logged {
    pub charge_from: u64,
    pub until: u64,
    /// The bill under the buckets' current lifecycle rules.
    pub today: Bill,
    /// How much of that the new rules would have saved, had they been in force from the beginning.
    pub rules_saving_nanousd: i128,
    /// The last days of the log have far more reads than the earlier ones.
    pub ends_in_burst: bool,
    /// The same for its last two weeks.
    #[serde(skip)]
    pub has_rising_reads: bool,
    /// The bytes that the log writes and nothing deletes, but that the inventory lacks. None: hardly any.
    #[serde(skip)]
    pub unlisted_bytes: Option<u128>,
    /// The most that HEAD and similar requests could cost in addition in a month, after transitions.
    #[serde(skip)]
    pub metadata_surcharge_nanousd: i128,
}

/// The monthly cost of the objects: averaged over the log, or as an inventory lists them.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Paid {
    pub month_nanousd: i128,
}

impl Logged {
    pub fn days(&self) -> u64 {
        Window { from_s: self.charge_from, until_s: self.until }.days()
    }
}

impl Advice {
    pub fn of_log(log: &Log, book: &Book, options: &Options) -> Result<Self, Error> {
        let survey = Survey::new(log, book, options)?;
        let (noncurrent, noncurrent_ledger) = NoncurrentVersions::of_log(&survey)?;
        let names = &log.names.buckets;
        let mut advice =
            Self::new(book, options, names, &log.stats, &log.class_counts(), noncurrent)?;

        let unexplained = survey.replay().retention.unexplained_days();
        advice.unexplained_expiration =
            unexplained.map(|(bucket, days)| (names[bucket as usize].clone(), days)).next();

        advice.has_azure_overwrites =
            advice.rules_provider == Some(Provider::Azure) && !log.overwritten.is_empty();

        let (buckets, mut found) = survey.sum_up()?;
        let evidence = Evidence { book, period: survey.period };
        let window = survey.window;
        let today = Bill::of(&found.today, &log.names)?;
        advice.paid.month_nanousd = per_month(today.total_nanousd, window.days());

        let mut schedules = advice.schedules(book, options, 0);
        schedules.retain(|schedule| {
            let tiers = schedule.iter().map(|transition| transition.tier);
            advice.can_absorb(besides::metadata_surcharge_month(&survey, tiers))
        });

        let plan = advice.plan(evidence, &schedules, &buckets, options);
        advice.planned_rules = advice.rules_after_change(book)?;
        let rules_saving_nanousd = survey.backtest(&advice.planned_rules, &mut found.folders)?;
        advice.foresee(evidence, (&buckets, &plan), &mut found.folders)?;
        advice.objects = log.accesses.objects() + log.unlogged.objects;

        // The hosting comparison may also recommend the common age rule.
        let common = Lifecycle::common(book, &options.allowed(book));
        let transitions = common.rules.iter().flat_map(|rule| &rule.transitions);
        let transitions = transitions.chain(plan.picks.iter().flat_map(|pick| pick.schedule));
        let tiers = transitions.map(|transition| transition.tier);

        advice.logged = Some(Logged {
            charge_from: window.from_s,
            until: window.until_s,
            today,
            rules_saving_nanousd,
            ends_in_burst: found.ends_in_burst(window),
            has_rising_reads: found.has_rising_reads(window),
            unlisted_bytes: found.unlisted_bytes(),
            metadata_surcharge_nanousd: besides::metadata_surcharge_month(&survey, tiers),
        });
        let mut besides = Besides::new(&survey, &found.downloaded_bytes);
        besides.add_noncurrent_versions(noncurrent.all, noncurrent_ledger);
        advice.besides = besides.listed()?;
        advice.bill =
            against_bill(&survey, std::iter::once(&found.today).chain(besides.ledgers()))?;
        advice.uncertainties = advice.find_uncertainties();
        advice.actions = actions::all(&advice, options, log.requests.downloads.bytes > 0);
        advice.add_compact(book, options, &buckets);
        Ok(advice)
    }

    pub fn of_inventory(
        mut census: Census<'_>,
        book: &Book,
        options: &Options,
    ) -> Result<Self, Error> {
        let noncurrent = census.noncurrent_versions(options)?;
        let (stats, classes) = (census.checked_stats()?, census.classes.clone());
        let classes: Vec<(&str, u64)> =
            classes.iter().map(|(name, count)| (name.as_str(), *count)).collect();
        let (buckets, mut folders) = census.sum_up();
        let names: Vec<String> = buckets.iter().map(|bucket| bucket.name.clone()).collect();
        let mut advice = Self::new(book, options, &names, &stats, &classes, noncurrent)?;
        let evidence = Evidence { book, period: Period::new(book, 0, 0) };
        let schedules = advice.schedules(book, options, UNLOGGED_DAYS_MIN);
        let plan = advice.plan(evidence, &schedules, &buckets, options);
        advice.foresee(evidence, (&buckets, &plan), &mut folders)?;
        advice.objects = folders.iter().map(|folder| folder.objects).sum();
        advice.paid.month_nanousd = unread::month(book, &buckets);
        advice.unread = unread::by_tier(book, &options.allowed(book), &buckets);
        advice
            .besides
            .extend((noncurrent.all.versions > 0).then(|| Beside::of_noncurrent(noncurrent.all)));
        advice.uncertainties = advice.find_uncertainties();
        advice.actions = actions::all(&advice, options, false);
        advice.add_compact(book, options, &buckets);
        Ok(advice)
    }

    fn new(
        book: &Book,
        options: &Options,
        buckets: &[String],
        stats: &ReadStats,
        classes: &[(&str, u64)],
        noncurrent_versions: NoncurrentVersions,
    ) -> Result<Self, Error> {
        let present = Arc::new(options.present_rules.clone());
        if present.is_of_one && buckets.len() > 1 {
            return Err(Error::RulesOfOne { buckets: buckets.len() });
        }
        if let Some((described, bucket)) = present.described_bucket.as_ref().zip(buckets.first())
            && described != bucket
            && bucket != UNNAMED_BUCKET
        {
            return Err(Error::RulesOfOther {
                described: described.clone(),
                bucket: bucket.clone(),
            });
        }

        let rules_provider = Provider::of(book).filter(|_| options.mover == Mover::Provider);
        let is_cold = |(class, _): &(&str, u64)| present::tier_of(book, class) != book.hot;
        let has_cold_objects = classes.iter().any(is_cold) || noncurrent_versions.has_cold_versions;

        Ok(Self {
            book: book.name.clone(),
            provider: book.provider.clone(),
            log: stats.clone(),
            hot: book.hot_tier().name.clone(),
            known_classes: classes.iter().map(|(_, count)| count).sum(),
            unpriced_classes: present::unpriced(book, classes.iter().copied()),
            noncurrent_versions,
            lacks_present_rules: rules_provider.is_some() && !present.is_given && has_cold_objects,
            has_cold_objects,
            change: Change {
                buckets: buckets.to_vec(),
                present,
                versions_days: options.versions_days,
                ..Change::default()
            },
            rules_provider,
            ..Self::default()
        })
    }

    fn schedules(&self, book: &Book, options: &Options, days_min: u32) -> Vec<schedules::Schedule> {
        let of = |provider| schedules::all(provider, book, &options.allowed(book), days_min);
        let provider = self.rules_provider.filter(|_| !self.log.inventory.has_many_snapshots());
        provider.map(of).unwrap_or_default()
    }

    /// Chooses the rules, and records them as the content of the new rule file.
    fn plan<'a>(
        &mut self,
        evidence: Evidence<'a>,
        schedules: &'a [schedules::Schedule],
        buckets: &'a [Bucket],
        options: &Options,
    ) -> Plan<'a> {
        let Some(provider) = self.rules_provider.filter(|_| !options.keeps_transitions) else {
            return Plan::default();
        };
        let chooser =
            Chooser { evidence, provider, schedules, base: &self.change, stats: &self.log };

        let plan = chooser.plan(buckets);
        self.change.rules = plan.picks.iter().map(|pick| pick.rule(evidence.book)).collect();
        self.change.dropped.clone_from(&plan.dropped);
        self.dropped_rules = self.change.dropped_names().map(str::to_owned).collect();
        plan
    }

    /// The rules of each bucket once the new rule file applies.
    fn rules_after_change(&self, book: &Book) -> Result<Vec<Lifecycle>, Error> {
        let change = &self.change;
        let of_bucket = |bucket: &String| match self.rules_provider {
            Some(provider) => json::rules_after(provider, change, bucket, book),
            None => Ok(change.present.of_bucket(bucket)),
        };
        change.buckets.iter().map(of_bucket).collect()
    }

    fn foresee(
        &mut self,
        evidence: Evidence<'_>,
        (buckets, plan): (&[Bucket], &Plan<'_>),
        folders: &mut [FolderCosts],
    ) -> Result<(), Error> {
        self.outlook = Outlook::of(evidence, buckets, plan, folders);
        (self.rules, self.folders) = table::rows(evidence.book, buckets, plan, folders)?;
        Ok(())
    }

    /// Whether a transition can still save if it adds this much a month to the cost of HEAD and similar requests.
    fn can_absorb(&self, surcharge_nanousd: i128) -> bool {
        surcharge_nanousd * SURCHARGE_REFUSAL_PART <= self.paid.month_nanousd
    }

    /// Whether the log shows all that the common age rule would cost.
    pub fn can_price_age_rule(&self) -> bool {
        let surcharge = self.logged.as_ref().map_or(0, |logged| logged.metadata_surcharge_nanousd);
        let lacks_reads =
            self.change.buckets.iter().any(|bucket| self.log.may_lack_reads_of(bucket));

        self.can_absorb(surcharge) && !lacks_reads
    }

    /// Whether the owner may add an expiration of noncurrent versions that the rules of this advice lack.
    pub fn may_gain_expiration(&self) -> bool {
        self.change.versions_days.is_none() && self.noncurrent_versions.expirable.versions > 0
    }

    /// The file of rules as JSON. None: there is none to write.
    pub fn rules_json(&self) -> Option<String> {
        json::configuration(self.rules_provider?, &self.change)
    }

    /// The monthly saving of the actions, excluding those with only an upper bound and those that need a cluster.
    pub fn saving_month_nanousd(&self) -> i128 {
        let certain =
            self.actions.iter().filter(|action| !action.is_at_most && !action.needs_vaultaire);
        certain.map(|action| action.month_nanousd).sum()
    }

    /// The new rules that are worth showing, with the largest saving first.
    pub fn notable_rules(&self) -> impl Iterator<Item = &FolderRule> {
        self.rules.iter().filter(|row| row.coming_saving_nanousd >= SAVING_MIN_NANOUSD)
    }

    /// The command that enables access logging. None: there is already a log, or the provider is unknown.
    pub fn log_command(&self) -> Option<String> {
        let bucket = self.change.buckets.first().filter(|_| self.logged.is_none())?;
        Some(self.rules_provider?.log_command(bucket))
    }

    /// A message about the storage class that is assumed, if the input does not state it.
    pub fn assumed_classes(&self) -> Option<String> {
        let mut rules = self.change.present.rules.iter();
        let is_untold = self.lacks_classes() && rules.all(|rule| rule.tiers().next().is_none());

        is_untold.then(|| {
            format!(
                "the inputs have no storage classes, so all objects are assumed to be in {}",
                self.hot
            )
        })
    }

    /// A message that introduces the actions if the verdict recommends other rules.
    pub fn about_better_option(&self) -> Option<String> {
        let name = self.better_option.as_ref()?;

        Some(format!(
            "The recommended option, {name}, has its own lifecycle rules, which `--setup DIR` writes. The file of \
             `--rules` and any transitions below are an alternative. Do not apply both, because each file \
             replaces all rules of the bucket."
        ))
    }

    /// A message that explains why there is no action.
    pub fn nothing_to_do(&self) -> &'static str {
        match (self.rules_provider, self.change.present.rules.is_empty()) {
            _ if self.better_option.is_some() => "There is no further recommendation.",
            (None, _) => "No lifecycle rules can be set here.",
            _ if !self.rules.is_empty() => "No lifecycle rule would save a cent a month.",
            (_, false) => "No change to the current rules is certain to save anything.",
            (_, true) => "No lifecycle rule is certain to reduce the cost.",
        }
    }
}

/// Compares the provider's invoice with the computed costs. None: no invoice was given.
fn against_bill<'a>(
    survey: &Survey<'_>,
    ledgers: impl Iterator<Item = &'a Ledger<'a>>,
) -> Result<Option<Comparison>, Error> {
    if survey.options.bills.is_empty() {
        return Ok(None);
    }
    let invoice = Invoice::read(&survey.options.bills, &survey.log.names.buckets)?;
    let mut charges = Vec::new();
    for ledger in ledgers {
        ledger.lines(|BillLine { day, kind, tier, amount, .. }| {
            charges.push(Charge { day, kind, tier, nanousd: amount.0 })
        })?;
    }
    let days = survey.window.from_s / DAY_S..survey.window.until_s / DAY_S;
    invoice.compare(survey.book, days, &charges).map(Some)
}
