//! Defines the lifecycle rules of each way of staying at the current provider. The estimate and the setup both use this
//! definition, so the rules that are priced are those that are written.

use vaultaire_proto::prices::Book;

use crate::error::Error;
use crate::hosting::Inputs;
use crate::hosting::option::Feature;
use crate::lifecycle::change::{Change, NamedTransition, NewRule};
use crate::lifecycle::file::FileRule;
use crate::lifecycle::noncurrent::{AgeFrom, NoncurrentRule};
use crate::lifecycle::{Lifecycle, Rule, Transition, json};
use crate::pricing::idle_price;
use crate::provider::Provider;

/// The first one changes nothing.
pub fn available(inputs: Inputs<'_>) -> Vec<Feature> {
    let mut features = vec![Feature::Stay];
    if inputs.advice.rules_provider.is_none() {
        return features;
    }

    features.push(Feature::LifecycleRules);
    if inputs.log.stats.inventory.has_many_snapshots() {
        return features;
    }

    let automatic_tier = inputs.book.tiers.iter().position(|tier| tier.native.is_some());
    let automatic_tier =
        automatic_tier.filter(|tier| is_safe(inputs, &[Transition { days: 0, tier: *tier }]));
    features.extend(automatic_tier.map(Feature::IntelligentTiering));

    let transitions = age_transitions(inputs);
    if !transitions.is_empty() && is_safe(inputs, &transitions) {
        features.push(Feature::AgeRule);
    }
    features
}

/// Whether the rules that stay have the same effect once all objects get these transitions.
fn is_safe(inputs: Inputs<'_>, transitions: &[Transition]) -> bool {
    let change = for_all_objects(inputs, transitions, &[]);
    let is_kept = |origin| !change.dropped.contains(&origin);

    change
        .buckets
        .iter()
        .all(|bucket| change.present.takes_transitions(bucket, transitions, is_kept))
}

/// The transitions of the common age rule. Empty: the provider has no colder class.
pub fn age_transitions(inputs: Inputs<'_>) -> Vec<Transition> {
    let Inputs { book, options, .. } = inputs;
    let common = Lifecycle::common(book, &options.allowed(book));
    let mut transitions: Vec<Transition> =
        common.rules.into_iter().flat_map(|rule| rule.transitions).collect();

    // A provider refuses two transitions to the same class.
    transitions.dedup_by_key(|transition| transition.tier);
    transitions
}

/// The rules of each bucket of the log under a feature.
pub fn rules(inputs: Inputs<'_>, feature: Feature) -> Result<Vec<Lifecycle>, Error> {
    let Inputs { book, advice, .. } = inputs;
    let buckets = advice.change.buckets.iter();

    let present =
        || advice.change.buckets.iter().map(|bucket| advice.change.present.of_bucket(bucket));
    let Some(provider) = advice.rules_provider else { return Ok(present().collect()) };

    let transitions = match feature {
        Feature::Stay => return Ok(present().collect()),
        Feature::LifecycleRules => return Ok(advice.planned_rules.clone()),
        Feature::IntelligentTiering(tier) if !provider.moves_to(&book.tiers[tier]) => {
            return Ok(buckets.map(|bucket| with_only_tier(inputs, bucket, tier)).collect());
        }
        Feature::IntelligentTiering(tier) => vec![Transition { days: 0, tier }],
        Feature::AgeRule => age_transitions(inputs),
    };

    let mut change = for_all_objects(inputs, &transitions, &[]);
    let of_bucket = |bucket: &String| {
        change.rules = vec![rule_for_bucket(book, bucket, &transitions)];
        json::rules_after(provider, &change, bucket, book)
    };
    buckets.map(of_bucket).collect()
}

/// The current rules of a bucket, with the expiration that `--keep-versions` adds. They continue after a move.
pub fn with_expiration(inputs: Inputs<'_>, bucket: &str) -> Lifecycle {
    let change = &inputs.advice.change;
    let provider = Provider::of(inputs.book);
    let added = change.new_versions_days(bucket);

    let mut rules = change.present.of_bucket(bucket);
    rules.noncurrent.extend(added.map(|days| NoncurrentRule::expiring_all(provider, days)));
    rules
}

/// Moves all versions of a bucket to the cheapest class at once. No option does that, but it shows the least that
/// staying may cost.
pub fn coldest_rules(inputs: Inputs<'_>, bucket: &str) -> Lifecycle {
    let Inputs { book, options, .. } = inputs;
    let allowed = options.allowed(book).into_iter();
    let cheapest = allowed.min_by_key(|tier| book.tiers[*tier].storage);

    with_only_tier(inputs, bucket, cheapest.unwrap_or(book.hot))
}

/// Replaces the current transitions of some buckets by these. A transition to a colder class stays, because its saving
/// grows with the age of the data, beyond what a log can show.
pub fn for_all_objects(
    inputs: Inputs<'_>,
    transitions: &[Transition],
    buckets: &[String],
) -> Change {
    let Inputs { log, book, advice, .. } = inputs;
    let current = &advice.change;

    let new_prices = transitions.iter().map(|transition| idle_price(&book.tiers[transition.tier]));
    let new_price = new_prices.min();
    let is_colder = |tier: &usize| Some(idle_price(&book.tiers[*tier])) < new_price;

    let present = &current.present.rules;
    let is_known = |bucket: &str| current.buckets.iter().any(|known| known == bucket);
    let is_replaced = |rule: &FileRule| {
        rule.unpriced.is_empty()
            && !rule.tiers().all(|tier| is_colder(&tier))
            && advice.rules_provider.is_some_and(|provider| rule.is_only_for(provider, is_known))
    };

    let dropped = (0..present.len()).filter(|place| is_replaced(&present[*place]));
    let kept_tiers = (0..book.tiers.len()).filter(is_colder);
    let kept_tiers =
        kept_tiers.filter(|kept| present.iter().any(|rule| rule.tiers().any(|tier| tier == *kept)));

    Change {
        rules: buckets.iter().map(|bucket| rule_for_bucket(book, bucket, transitions)).collect(),
        dropped: dropped.collect(),
        kept_classes: kept_tiers.map(|tier| book.tiers[tier].name.clone()).collect(),
        moves_noncurrent: log.versions.has_versioned_bucket() || advice.may_lack_versions(),
        ..current.clone()
    }
}

fn rule_for_bucket(book: &Book, bucket: &str, transitions: &[Transition]) -> NewRule {
    let named = transitions.iter().map(|transition| NamedTransition {
        days: transition.days,
        storage_class: book.tiers[transition.tier].name.clone(),
    });
    NewRule { bucket: bucket.to_owned(), transitions: named.collect(), ..NewRule::default() }
}

/// Replaces all transitions, as automatic tiering does where it is a setting of the bucket or the account.
fn with_only_tier(inputs: Inputs<'_>, bucket: &str, tier: usize) -> Lifecycle {
    let mut rules = with_expiration(inputs, bucket);
    let noncurrent = rules.noncurrent.iter_mut().map(|noncurrent| &mut noncurrent.rule);
    rules.rules.iter_mut().chain(noncurrent).for_each(|rule| rule.transitions.clear());

    let rule = Rule { transitions: vec![Transition { days: 0, tier }], ..Rule::default() };
    rules.rules.push(rule.clone());
    rules.noncurrent.push(NoncurrentRule { rule, age_from: AgeFrom::Creation, newer_versions: 0 });
    rules
}
