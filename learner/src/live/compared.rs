//! Computes, for comparison with a cluster's actual costs, the costs of the same period under each policy that needs
//! no forecasts, and the optimum. Both are computed as in `simulate`, with the tiers that each bucket allows, except
//! that objects from before the period start in the hot tier.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use vaultaire_proto::prices::Book;

use crate::bill::ledger::Ledger;
use crate::error::Error;
use crate::live::day::{BucketRules, Day};
use crate::live::terms::Terms;
use crate::logs::ObjectName;
use crate::objects::forecasts::Subject;
use crate::objects::history::{Life, Window};
use crate::objects::points;
use crate::policies::intelligent_tiering::IntelligentTiering;
use crate::policies::policy::Policy;
use crate::policies::{self, PolicyContext};
use crate::pricing::{Mover, Prices, charge_moves};
use crate::{lifecycle, optimum, profiles};

/// The names of these policies, in the order of their ledgers. A cluster moves its objects itself, so
/// no provider's lifecycle rules are among them.
pub fn names() -> impl Iterator<Item = &'static str> {
    let names = policies::NAMES.into_iter().filter(|name| !policies::needs_forecasts(name));
    names.filter(|name| *name != lifecycle::NAME)
}

/// Whether a cluster with these tiers could follow a policy.
pub fn is_possible(name: &str, book: &Book) -> bool {
    name != IntelligentTiering.name() || book.tiers.iter().any(|tier| tier.native.is_some())
}

type Policies = Vec<Box<dyn Policy>>;

/// These policies, prepared for all buckets.
pub struct Rules<'a> {
    window: Window,
    /// By allowed tiers and terms, because what a policy learns from the log depends on them.
    of_tiers: BTreeMap<(&'a [usize], &'a Terms), Policies>,
}

impl<'a> Rules<'a> {
    pub fn new(
        day: &'a Day<'_>,
        books: &BTreeMap<&Terms, Book>,
        window: Window,
    ) -> Result<Self, Error> {
        let mut of_tiers = BTreeMap::new();
        for bucket in day.buckets.values() {
            let (allowed, terms) = (bucket.allowed.as_slice(), &bucket.terms);
            if let Entry::Vacant(entry) = of_tiers.entry((allowed, terms)) {
                let book = books.get(terms).unwrap_or(day.book);
                let world = PolicyContext { objects: day.objects, book, window, allowed };
                let each = names().filter_map(|name| policies::by_name(name, world).transpose());
                entry.insert(each.collect::<Result<_, Error>>()?);
            }
        }
        Ok(Self { window, of_tiers })
    }

    /// Charges one version to the ledger of each policy and to that of the optimum.
    pub fn charge(
        &self,
        prices: Prices<'_>,
        of_bucket: &BucketRules,
        (life, object): (&Life, ObjectName<'_>),
        ledgers: &mut [Ledger<'_>],
    ) {
        let Some(life) = life.within(self.window) else { return };
        let is_index = profiles::is_index(object.key);
        let subject = Subject { place: 0, is_index, points: points::of(&life), life };
        let allowed = of_bucket.allowed.as_slice();
        let rules =
            self.of_tiers.get(&(allowed, &of_bucket.terms)).into_iter().flatten().map(|policy| {
                let policy = policy.as_ref();
                policies::itinerary(
                    policy,
                    prices,
                    allowed,
                    (&subject, object),
                    &[],
                    &mut |_, _| {},
                )
            });
        let least = std::iter::once_with(|| optimum::itinerary(prices, allowed, &subject.life).0);
        for (itinerary, ledger) in rules.chain(least).zip(ledgers) {
            charge_moves(
                Mover::Worker,
                prices,
                &subject.life,
                &itinerary,
                ledger.for_bucket(object.bucket),
            );
        }
    }
}
