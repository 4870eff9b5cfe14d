//! Estimates from an inventory alone, without an access log: the monthly storage cost, each tier's saving if no object
//! is read, and the read rate at which that saving disappears.

use serde::Serialize;
use vaultaire_proto::prices::Book;

use crate::advice::plan::Bucket;
use crate::advice::tariff::Tariff;
use crate::advice::usage::Stock;
use crate::lifecycle::{bytes_min, has_transition};
use crate::provider::Provider;

/// The result of moving every object that would cost less there to one tier.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Unread {
    pub storage_class: String,
    pub objects: u64,
    pub saving_month_nanousd: i128,
    /// The one-time transition fees.
    pub fee_nanousd: i128,
    /// The monthly reads per object at which the saving is zero. None: reads cost no more in this tier, but objects
    /// that are read do not get cheaper.
    pub reads_a_month: Option<f64>,
    pub needs_restores: bool,
}

/// What storing everything costs in a month.
pub fn month(book: &Book, buckets: &[Bucket]) -> i128 {
    let storage = |(tier, stock): (usize, &Stock)| {
        Tariff::of(book, tier, stock.mean_bytes()).storage_after(stock.mean_days())
            * stock.objects as f64
    };
    (stocks(buckets).map(storage).sum::<f64>() * Tariff::month_days(book)) as i128
}

/// The tiers that save something, the one that saves most first.
pub fn by_tier(book: &Book, allowed: &[usize], buckets: &[Bucket]) -> Vec<Unread> {
    let moves_from = Provider::of(book).map_or(0.0, |_| bytes_min(book) as f64);
    let of_tier = |to: usize| {
        let (mut objects, mut saving, mut fee, mut read) = (0, 0.0, 0.0, 0.0);
        for (from, stock) in stocks(buckets).filter(|(_, stock)| stock.mean_bytes() >= moves_from) {
            let [here, there] = [from, to].map(|tier| Tariff::of(book, tier, stock.mean_bytes()));
            let saves = here.storage_after(stock.mean_days()) - there.storage_after(f64::MAX);
            if saves > 0.0 && has_transition(&book.tiers[from], &book.tiers[to]) {
                objects += stock.objects;
                saving += saves * Tariff::month_days(book) * stock.objects as f64;
                fee += there.transition * stock.objects as f64;
                read += (there.read() - here.read()) * stock.objects as f64;
            }
        }
        Unread {
            storage_class: book.tiers[to].name.clone(),
            objects,
            saving_month_nanousd: saving as i128,
            fee_nanousd: fee as i128,
            reads_a_month: (read > 0.0).then(|| saving / read),
            needs_restores: book.tiers[to].restore.is_some(),
        }
    };
    let mut tiers: Vec<Unread> =
        allowed.iter().copied().map(of_tier).filter(|tier| tier.objects > 0).collect();
    tiers.sort_by_key(|tier| std::cmp::Reverse(tier.saving_month_nanousd));
    tiers
}

impl Unread {
    /// Describes the break-even read rate in words.
    pub fn limit_in_words(&self) -> String {
        let restores = if self.needs_restores { ", each after a restore of hours" } else { "" };
        match self.reads_a_month {
            None => "reads are free; what is read saves nothing".to_owned(),
            Some(reads) => format!("{reads:.2} reads of each object a month{restores}"),
        }
    }
}

fn stocks(buckets: &[Bucket]) -> impl Iterator<Item = (usize, &Stock)> {
    let usages = buckets
        .iter()
        .flat_map(|bucket| bucket.root.all())
        .flat_map(|folder| folder.usage.groups.values());
    usages.flat_map(|usage| &usage.stock).map(|((tier, _), stock)| (*tier, stock))
}
