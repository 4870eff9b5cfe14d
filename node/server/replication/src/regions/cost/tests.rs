//! Estimates for made-up versions, by the prices of Amazon S3 in us-east-1.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use vaultaire_proto::object::archived::Archived;
use vaultaire_proto::object::replication::ReplicationState;
use vaultaire_proto::object::{Attributes, TierAssignment};
use vaultaire_proto::prices::books;
use vaultaire_proto::{BucketName, ETag, UserId, VersionId};

use super::*;
use crate::regions::rules::new_rule;

const NOW: TimeMs = TimeMs(1000 * DAY_MS);

/// A bucket of ten days, all of whose objects under `a/` are to go to a tier of $0.004.
fn survey() -> Survey {
    let mut rule = new_rule("us".to_owned(), BucketName::parse("photos").unwrap());
    rule.filter.prefix = Some("a/".to_owned());
    let planned = Planned { rules: vec![rule], has_pass: true, was_linked: false };
    let here =
        Here { book: Ok(books::builtin()), hot: "STANDARD".to_owned(), tiers: BTreeMap::new() };
    let (tier, gibibyte_month) = ("cold".to_owned(), Some(4_000_000));
    let price = TierPrice {
        tier,
        gibibyte_month,
        object_month: 0,
        billed_bytes_min: 1 << 30,
        put: 20_000,
        ..TierPrice::default()
    };
    let there = There { prices: Ok(vec![price]), sends_back: false, is_foreign: false };
    Survey::new(planned, here, there, TimeMs(NOW.0 - 10 * DAY_MS)..NOW)
}

/// A gigabyte in two parts.
fn version(tier: &str, age_days: u64) -> Version {
    let modified = TimeMs(NOW.0 - age_days * DAY_MS);
    Version {
        id: VersionId::default(),
        null: false,
        owner: UserId(1),
        size_bytes: 1 << 30,
        etag: ETag::whole([0; 16]),
        checksum: None,
        modified,
        compression_saved_bytes: 0,
        place_epoch: 1,
        is_migrated: false,
        alias: None,
        attributes: Attributes::default(),
        body: Body::Manifest { parts: 2 },
        tiered: Some(TierAssignment { tier: tier.to_owned(), since: modified, transition: 1 }),
        archived: (tier == "DEEP_ARCHIVE")
            .then(|| Archived { storage_class: tier.to_owned(), restore: None }),
        replication: ReplicationState::default(),
    }
}

fn priced(mut survey: Survey, versions: &[Version]) -> admin::ReplicationCost {
    survey.add(&ObjectKey::parse("b/elsewhere").unwrap(), &version("STANDARD", 1));
    versions.iter().for_each(|version| survey.add(&ObjectKey::parse("a/k").unwrap(), version));
    survey.priced()
}

#[test]
fn existing_versions_cost_what_their_tiers_ask_and_new_ones_what_the_hot_one_does() {
    let small = Version { size_bytes: 0, ..version("STANDARD", 11) };
    let cost = priced(survey(), &[version("STANDARD", 11), version("GLACIER_IR", 9), small]);
    let existing = admin::ReplicasCost {
        versions: 3,
        size_bytes: 2 << 30,
        egress_nano_usd: Some(2 * 20_000_000),
        retrieval_nano_usd: Some(30_000_000),
        reads_nano_usd: Some(4 * 400 + 2 * 10_000),
        restores_nano_usd: Some(0),
        writes_nano_usd: Some(6 * 20_000),
        storage_nano_usd: Some(3 * 4_000_000),
    };
    let month = admin::ReplicasCost {
        size_bytes: 3 << 30,
        egress_nano_usd: Some(3 * 20_000_000),
        retrieval_nano_usd: Some(0),
        reads_nano_usd: Some(6 * 400),
        ..existing
    };
    assert_eq!((cost.existing, cost.month, cost.unknown), (Some(existing), Some(month), vec![]));
}

#[test]
fn large_blobs_pay_for_their_parts_in_a_cloud_tier_of_the_destination() {
    let mut survey = survey();
    let price = &mut survey.there.prices.as_mut().unwrap()[0];
    price.multipart_start = 30_000;
    price.part = 5_000;

    let existing = priced(survey, &[version("STANDARD", 11)]).existing.unwrap();
    assert_eq!(existing.writes_nano_usd, Some(2 * (20_000 + 30_000 + 64 * 5_000)));
}

#[test]
fn archived_versions_are_counted_and_left_out_or_restored() {
    let (versions, mut restoring) = ([version("DEEP_ARCHIVE", 400)], survey());
    let left = priced(survey(), &versions);
    assert_eq!((left.archived_versions, left.archived_bytes), (1, 1 << 30));
    assert_eq!(left.existing.unwrap().egress_nano_usd, Some(0));
    restoring.planned.rules[0].restores_archives = true;
    let restored = priced(restoring, &versions);
    // In bulk: the gigabyte, two requests, and a copy for three days.
    let restores = restored.existing.unwrap().restores_nano_usd;
    assert_eq!((restored.archived_versions, restores), (0, Some(2_500_000 + 50_000 + 2_300_000)));
}

#[test]
fn what_the_destination_has_is_not_paid_for_again_and_replicas_are_no_new_objects() {
    let versions =
        [ReplicationStatus::Completed, ReplicationStatus::Replica].map(|status| Version {
            replication: ReplicationState { status, ..Default::default() },
            ..version("STANDARD", 1)
        });
    let counts = |survey| {
        let cost = priced(survey, &versions);
        (cost.existing.unwrap().versions, cost.known_versions, cost.month.unwrap().versions)
    };
    let mut both_ways = survey();
    (both_ways.planned.was_linked, both_ways.there.sends_back) = (true, true);
    assert_eq!((counts(survey()), counts(both_ways)), ((2, 0, 3), (0, 2, 3)));
}

#[test]
fn egress_goes_by_the_name_of_the_remote_or_else_the_nearest_way() {
    let way = |names: &[&str]| {
        let mut survey = survey();
        let egress = names.iter().map(|name| ((*name).to_owned(), NanoUsd(1)));
        survey.here.book.as_mut().unwrap().egress = egress.collect();
        let cost = priced(survey, &[version("STANDARD", 1)]);
        (cost.egress_to, cost.existing.unwrap().egress_nano_usd, cost.unknown.len())
    };
    assert_eq!(way(&["internet", "other-region", "us"]), ("us".to_owned(), Some(1), 0));
    assert_eq!(way(&["internet", "other-region"]).0, "other-region");
    assert_eq!(way(&["same-region", "internet"]).0, "internet");
    assert_eq!(way(&["same-region"]), (String::new(), None, 1));
}

#[test]
fn one_tier_without_a_price_makes_its_sums_unknown() {
    let mut survey = survey();
    survey.there.prices.as_mut().unwrap()[0].gibibyte_month = None;
    let cost = priced(survey, &[version("GLACIER_IR", 20), version("tape", 20)]);
    let (versions, size_bytes, egress_nano_usd) = (2, 2 << 30, Some(40_000_000));
    let restores_nano_usd = Some(0);
    let known = admin::ReplicasCost {
        versions,
        size_bytes,
        egress_nano_usd,
        restores_nano_usd,
        ..Default::default()
    };
    assert_eq!(cost.existing, Some(known));
    let advice = ["tier prices BOOK cold=PRICE", "tier price tape PRICE"];
    assert_eq!(advice.map(|advice| cost.unknown.concat().contains(advice)), [true; 2], "{cost:?}");
}
