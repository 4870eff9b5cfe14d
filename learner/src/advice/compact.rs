//! Estimates how much a cluster would save by compressing objects, or by combining small ones into packs. Both savings
//! are relative to the current storage cost, so neither can be added to the saving of lifecycle rules.

use std::collections::BTreeMap;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::MONTH_TICKS;

use crate::advice::actions::{Action, ActionKind, BUCKETS_MAX};
use crate::advice::plan::Bucket;
use crate::advice::tariff::Tariff;
use crate::advice::usage::{AGES_DAYS, Stock, Usage};
use crate::lifecycle::commands::quoted;
use crate::provider::Provider;
use crate::text::{grouped, money, size};

/// The assumed compressed size of text, as a share. It is that of tables, which compressed least in measurements.
const TEXT_SHARE: f64 = 0.4;

/// Younger objects are assumed to be in use.
const RESTING_DAYS_MIN: u64 = 30;

/// In nano-dollars.
#[derive(Default)]
struct Saving<'a> {
    stock: Stock,
    fee: f64,
    months: BTreeMap<&'a str, f64>,
}

pub fn compression(book: &Book, buckets: &[Bucket]) -> Option<Action> {
    let mut saving = Saving::default();
    for (bucket, _, usage) in usages(buckets) {
        for (tier, stock) in &usage.texts {
            let [plain, shrunk] = [1.0, TEXT_SHARE].map(|share| month(book, *tier, stock, share));
            saving.add(bucket, stock, plain - shrunk, 0.0);
        }
    }
    let details = format!(
        "These objects are assumed to be text because of their names, and to compress to {:.0} %, as tables do; logs shrink more. \
         The command compresses only later writes and moves, and `vaultaire migrate` compresses nothing. For \
         existing objects, follow \"Migrate a bucket in stages\" in the manual, and run the command before \
         `vaultaire tier move`. The amount excludes the costs of that migration and of the servers.",
        TEXT_SHARE * 100.0
    );
    saving.action(
        ActionKind::Compression,
        format!("Store {} compressed", saving.in_words("text files")),
        details,
        "compression",
    )
}

/// The action that packs small objects into the tier where that saves most.
pub fn packs(book: &Book, allowed: &[usize], buckets: &[Bucket]) -> Option<Action> {
    let is_azure = Provider::of(book) == Some(Provider::Azure);
    let takes_packs = |tier: &usize| {
        *tier != book.hot
            && book.tiers[*tier].native.is_none()
            && !(is_azure && book.tiers[*tier].restore.is_some())
    };
    let actions = allowed
        .iter()
        .copied()
        .filter(takes_packs)
        .filter_map(|tier| packs_in(book, tier, buckets));
    actions.max_by_key(|action| action.month_nanousd)
}

fn packs_in(book: &Book, to: usize, buckets: &[Bucket]) -> Option<Action> {
    let (mut saving, mut packed) = (Saving::default(), book.clone());
    packed.tiers[to].takes_packs = true;
    // Lifecycle rules can move all objects except those in the smallest size range.
    for (bucket, _, usage) in usages(buckets).filter(|(_, sizes, _)| *sizes == 0) {
        let rests_days = usage.oldest_read_days.map_or(0, |days| days + 1).max(RESTING_DAYS_MIN);
        for (_, stock) in usage
            .stock
            .iter()
            .filter(|((tier, ages), _)| *tier == book.hot && AGES_DAYS[*ages] >= rests_days)
        {
            let card = packed.cards(stock.mean_bytes() as u64).swap_remove(to);
            let [there, fee] =
                [card.storage().times(MONTH_TICKS.into()), card.transition].map(|amount| {
                    book.rounded(amount.times(stock.objects.into()))
                        .map_or(f64::MAX, |sum| sum.0 as f64)
                });
            saving.add(bucket, stock, month(book, book.hot, stock, 1.0) - there, fee);
        }
    }
    let details = format!(
        "These objects are too small to move individually, and older than any similar object that \
         is known to have been read. The amount is for the coming year if none is read or \
         deleted, after {} for the moves. The cluster's tiering planner or a lifecycle rule moves \
         them.",
        money(saving.fee as i128)
    );
    let title =
        format!("Move {} to {} in packs", saving.in_words("small objects"), book.tiers[to].name);
    saving.action(ActionKind::Packs, title, details, "packing")
}

impl<'a> Saving<'a> {
    /// Adds a monthly saving and its one-time fee, unless the fee is not recovered within a year.
    fn add(&mut self, bucket: &'a str, stock: &Stock, month: f64, fee: f64) {
        if month > fee / 12.0 {
            self.stock.add(*stock);
            self.fee += fee;
            *self.months.entry(bucket).or_default() += month - fee / 12.0;
        }
    }

    fn in_words(&self, noun: &str) -> String {
        format!(
            "{} {noun} ({})",
            grouped(self.stock.objects.into()),
            size(self.stock.bytes.cast_signed())
        )
    }

    fn action(
        &self,
        what: ActionKind,
        title: String,
        details: String,
        switch: &str,
    ) -> Option<Action> {
        let mut buckets = Vec::from_iter(&self.months);
        buckets.sort_by(|one, other| other.1.total_cmp(one.1));
        let commands = buckets
            .iter()
            .take(BUCKETS_MAX)
            .map(|(name, _)| format!("vaultaire bucket {switch} {} --on", quoted(name)))
            .collect();
        let month = self.months.values().sum::<f64>() as i128;
        (month > 0).then(|| Action { commands, ..Action::new(what, title, month, details) })
    }
}

/// The monthly cost of storing this share of each object.
fn month(book: &Book, tier: usize, stock: &Stock, share: f64) -> f64 {
    let day = Tariff::of(book, tier, stock.mean_bytes() * share).storage_after(stock.mean_days());
    day * Tariff::month_days(book) * stock.objects as f64
}

/// The usage of all groups, each with its bucket and its size range.
fn usages(buckets: &[Bucket]) -> impl Iterator<Item = (&str, usize, &Usage)> {
    buckets.iter().flat_map(|bucket| {
        let groups = bucket.root.all().flat_map(|folder| &folder.usage.groups);
        groups.map(|(group, usage)| (bucket.name.as_str(), group.sizes, usage))
    })
}
