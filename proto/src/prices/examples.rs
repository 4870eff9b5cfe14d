//! Worked examples from providers and users, priced by the books. Each names its source.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::prices::calendar::{DAY_S, Date};
use crate::prices::card::ObjectPrices;
use crate::prices::exact::ExactAmount;
use crate::prices::{Book, books};

pub(super) fn at(text: &str) -> u64 {
    Date::parse(text).unwrap().day_number() * DAY_S
}

fn book(name: &str) -> Book {
    books::named(name).unwrap()
}

pub(super) fn card(book: &Book, tier: &str, size_bytes: u64) -> ObjectPrices {
    book.cards(size_bytes).swap_remove(book.tier(tier).unwrap())
}

fn gb(book: &Book, gigabytes: u64) -> u64 {
    gigabytes * book.gigabyte.bytes()
}

fn sent(book: &Book, to: &str, bytes: u64) -> ExactAmount {
    let (_, price) = book.egress.iter().find(|(name, _)| name == to).unwrap();
    book.for_bytes(*price, bytes)
}

pub(super) fn dollars(book: &Book, amount: ExactAmount) -> String {
    book.rounded(amount).unwrap().to_string()
}

/// What it costs to restore some objects at a speed.
fn restored(book: &Book, tier: &str, speed: &str, objects: i128, gigabytes: u64) -> String {
    let speeds = &book.tiers[book.tier(tier).unwrap()].speeds;
    let prices = speeds.iter().find(|known| known.name == speed).unwrap().restore;
    let retrieval = book.for_bytes(prices.retrieval, gb(book, gigabytes));
    dollars(book, book.once(prices.request).times(objects) + retrieval)
}

/// AWS re:Post, "How do I manage data retrieval and storage costs for S3 Glacier": 15 million
/// objects, 102,400 GB in all, out of Glacier Flexible Retrieval. Standard: 750 + 1,024 dollars.
/// Expedited: 150,000 for the requests, and 0.03 a gigabyte.
#[test]
fn glacier_is_restored_at_any_speed() {
    let book = book("aws-us-east-1");
    let cost = |speed: &str| restored(&book, "GLACIER", speed, 15_000_000, 102_400);
    assert_eq!(cost("standard"), "1774.00");
    assert_eq!(cost("expedited"), "153072.00");
    assert_eq!(cost("bulk"), "0.00");
    let tier = &book.tiers[book.tier("GLACIER").unwrap()];
    assert_eq!(tier.restore, Some(tier.speeds[0].restore));
}

/// AWS's price lists, by region: 1,000 GB for a month in each class, and 100 GB to the internet.
#[test]
fn regions_differ_in_what_they_ask_for_storage() {
    for (name, kept, egress) in [
        ("aws-us-east-1", ["23.00", "12.50", "4.00", "3.60", "0.99"], "9.00"),
        ("aws-eu-west-1", ["23.00", "12.50", "4.00", "3.60", "0.99"], "9.00"),
        ("aws-eu-central-1", ["24.50", "13.50", "5.00", "4.05", "1.80"], "9.00"),
        ("aws-eu-west-2", ["24.00", "13.10", "5.00", "4.05", "1.80"], "9.00"),
        ("aws-ap-southeast-1", ["25.00", "13.80", "5.00", "4.50", "2.00"], "12.00"),
        ("aws-ap-northeast-1", ["25.00", "13.80", "5.00", "4.50", "2.00"], "11.40"),
    ] {
        let book = book(name);
        let month = book.ticks(at("2026-10-01"), at("2026-11-01"));
        let rent = |tier: &str| {
            let storage = book.tiers[book.tier(tier).unwrap()].storage;
            dollars(&book, book.rent(storage, gb(&book, 1_000)).times(month))
        };
        let classes = ["STANDARD", "STANDARD_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"];
        assert_eq!(classes.map(rent), kept, "{name}");
        assert_eq!(dollars(&book, sent(&book, "internet", gb(&book, 100))), egress, "{name}");
        // Intelligent-Tiering asks as much as the classes that it takes the place of.
        let watched = card(&book, "INTELLIGENT_TIERING", 1 << 30);
        let phases: Vec<ExactAmount> = watched.phases.iter().map(|phase| phase.storage).collect();
        let replaced = ["STANDARD", "STANDARD_IA", "GLACIER_IR"];
        assert_eq!(phases, replaced.map(|tier| card(&book, tier, 1 << 30).storage()), "{name}");
    }
}

/// AWS's price lists, by region: a million objects of 1,000 GB in all are moved into an archive, and
/// restored at each speed. In Ireland, Deep Archive asks 0.055 dollars for 1,000 moves, 0.11 for
/// 1,000 restores and 0.02 a gigabyte: 55 to go there, 110 + 20 to come back.
#[test]
fn archives_cost_more_outside_the_united_states() {
    for (name, glacier, deep) in [
        ("aws-us-east-1", ["30.00", "60.00", "10030.00", "0.00"], ["50.00", "120.00", "27.50"]),
        ("aws-eu-west-1", ["33.00", "65.00", "11030.00", "0.00"], ["55.00", "130.00", "28.00"]),
        ("aws-eu-central-1", ["36.00", "72.00", "12036.00", "0.00"], ["60.00", "144.00", "35.00"]),
        ("aws-eu-west-2", ["31.80", "63.50", "10531.50", "0.00"], ["60.00", "127.00", "31.00"]),
        (
            "aws-ap-southeast-1",
            ["36.00", "72.00", "12036.00", "0.00"],
            ["60.00", "144.00", "35.00"],
        ),
        (
            "aws-ap-northeast-1",
            ["34.26", "68.10", "11033.00", "0.00"],
            ["65.00", "136.20", "30.00"],
        ),
    ] {
        let book = book(name);
        let moved = |tier: &str| {
            let card = card(&book, tier, gb(&book, 1));
            assert_eq!(card.put, card.transition, "{tier} of {name}");
            dollars(&book, card.transition.times(1_000_000))
        };
        let back = |tier: &str, speed: &str| restored(&book, tier, speed, 1_000_000, 1_000);
        let speeds = ["standard", "expedited", "bulk"].map(|speed| back("GLACIER", speed));
        assert_eq!([&[moved("GLACIER")], &speeds[..]].concat(), glacier, "{name}");
        let speeds = ["standard", "bulk"].map(|speed| back("DEEP_ARCHIVE", speed));
        assert_eq!([&[moved("DEEP_ARCHIVE")], &speeds[..]].concat(), deep, "{name}");
    }
}

/// The AWS Pricing Calculator, quoted by "Explain AWS S3 Glacier Storage Class charges" (Server
/// Fault): 100 GB in objects of 10 KB in Deep Archive cost 0.3168 for metadata there, 1.84 for
/// metadata in Standard, and 0.099 for the objects.
#[test]
fn small_objects_in_deep_archive_are_mostly_overhead() {
    let book = book("aws-us-east-1");
    let month = book.ticks(at("2026-03-01"), at("2026-04-01"));
    let kept = card(&book, "DEEP_ARCHIVE", 10 << 10).storage().times(month).times(10_485_760);
    assert_eq!(dollars(&book, kept), "2.2558");
}

/// "Amazon S3 Intelligent-Tiering storage class" (user guide): Infrequent Access after 30 days
/// without a read, Archive Instant Access after 90. 100 GB from the first of January on, for four
/// months: 30 days, 60 days and a month, and four months of monitoring.
#[test]
fn intelligent_tiering_gets_cheaper_by_itself() {
    let book = book("aws-us-east-1");
    let card = card(&book, "INTELLIGENT_TIERING", gb(&book, 100));
    let (start, end) = (at("2026-01-01"), at("2026-05-01"));
    let steps: Vec<u64> =
        card.phases.iter().map(|phase| start + phase.idle_s).chain([end]).collect();
    assert_eq!(steps[1..], [at("2026-01-31"), at("2026-04-01"), end]);
    let phases = card.phases.iter().zip(steps.windows(2));
    let kept: ExactAmount =
        phases.map(|(phase, part)| phase.storage.times(book.ticks(part[0], part[1]))).sum();
    // 100 GB x (0.023 x 30/31 + 0.0125 x (1/31 + 2) + 0.004), to the nearest nano-dollar.
    let nanos: i128 = (100 * (23_000_000 * 30 + 12_500_000 * 63 + 4_000_000 * 31) + 15) / 31;
    assert_eq!(book.rounded(kept).unwrap().0, nanos);
    let monitoring = card.monitoring.times(book.ticks(start, end));
    assert_eq!(dollars(&book, monitoring), "0.00001");
}

/// "Simple example" of Google's page of pricing examples: 50 GB in Standard, 10,000 operations of
/// class A, 50,000 of class B and 1 GB to the Americas are 1.19 dollars.
#[test]
fn the_simple_example_of_google() {
    let book = book("gcs-us-central1");
    let card = card(&book, "STANDARD", gb(&book, 50));
    let month = book.ticks(at("2026-09-01"), at("2026-10-01"));
    let operations = card.put.times(10_000) + card.get.times(50_000);
    let all = card.storage().times(month) + operations + sent(&book, "internet", gb(&book, 1));
    assert_eq!(dollars(&book, all), "1.19");
}

/// Google's price page of 2014, with prices that Nearline still has: 1,000 GB deleted after 15 of
/// 30 days cost 5 dollars for those days, and 5 for the rest.
#[test]
fn nearline_is_paid_for_thirty_days() {
    let book = book("gcs-us-central1");
    let card = card(&book, "NEARLINE", gb(&book, 1_000));
    let (start, gone) = (at("2026-04-01"), at("2026-04-16"));
    let kept = card.storage().times(book.ticks(start, gone));
    let rest = card.storage().times(book.ticks(gone, start + card.min_duration_s));
    assert_eq!([kept, rest].map(|part| dollars(&book, part)), ["5.00", "5.00"]);
}

/// Google's price page: the Autoclass fee is 0.0025 dollars for 1,000 objects, except small ones.
#[test]
fn autoclass_asks_a_fee_and_steps_down() {
    let book = book("gcs-us-central1");
    let month = book.ticks(at("2026-09-01"), at("2026-10-01"));
    let large = card(&book, "AUTOCLASS", 128 << 10);
    assert_eq!(dollars(&book, large.monitoring.times(month).times(1_000_000)), "2.50");
    let days: Vec<u64> = large.phases.iter().map(|phase| phase.idle_s / DAY_S).collect();
    assert_eq!(days, [0, 30, 90, 365]);
    let small = card(&book, "AUTOCLASS", (128 << 10) - 1);
    assert_eq!((small.phases.len(), small.monitoring), (1, ExactAmount::ZERO));
}

/// "Estimate the cost of archiving data" (Microsoft), "One-time data backup": 2,000,000 files of
/// 102,400 GB in all cost 20 dollars to write and 101.38 a month to store. Reading back 20,000 of
/// them, 1,024 GB, costs 30.48. The 0.10 for writing them into Hot is not on the page.
#[test]
fn a_backup_goes_to_azure_archive() {
    let book = book("azure-eastus");
    let month = book.ticks(at("2026-01-01"), at("2026-02-01"));
    let one = card(&book, "Archive", 0);
    assert_eq!(dollars(&book, one.put.times(2_000_000)), "20.00");
    let kept = card(&book, "Archive", gb(&book, 102_400)).storage().times(month);
    assert_eq!(dollars(&book, kept), "101.376");
    // The bytes count the same, however many files they are in.
    let requests = one.restore.unwrap().retrieval.times(20_000);
    let bytes = card(&book, "Archive", gb(&book, 1_024)).restore.unwrap().retrieval;
    let all = requests + bytes - one.restore.unwrap().retrieval;
    assert_eq!(dollars(&book, all), "30.58");
}

/// Microsoft's article on access tiers, quoted by "Costs involved to delete/purge the blob that has
/// archive access tier" (inthetechpit.com, 2022): 1,000 GB that leave Archive after 90 days cost 22
/// dollars for the bytes, 0.0006 for the operation, and 6 for 90 days at 0.002. That is 28 in all;
/// the 5.40 in the line of the 90 days is an older price. The test uses the article's prices.
#[test]
fn a_blob_leaves_azure_archive_early() {
    let book = Book::parse(
        r#"
        base = "azure-eastus"
        name = "the article's"

        [[tier]]
        name = "Archive"
        storage_gb_month = "0.002"

        [tier.restore]
        request_10000 = "5.5"
        retrieval_gb = "0.022"
        "#,
    )
    .unwrap();
    let card = card(&book, "Archive", gb(&book, 1_000));
    let (start, left) = (at("2025-10-03"), at("2026-01-01"));
    assert_eq!(left - start, 90 * DAY_S);
    // January, February and March are 90 days as well.
    let rest = card.storage().times(book.ticks(left, start + card.min_duration_s));
    assert_eq!(dollars(&book, rest), "6.00");
    let back = card.restore.as_ref().unwrap().retrieval;
    assert_eq!(dollars(&book, back), "22.00055");
    assert_eq!(dollars(&book, rest + back), "28.00055");
}

/// The Retail Prices API: 10,000 blobs of 1,000 GB in all are written, kept for a month and read.
#[test]
fn azure_asks_differently_in_each_region_and_for_zones() {
    for (name, tier, costs) in [
        ("azure-eastus", "Cool", ["0.10", "15.20", "10.01"]),
        ("azure-eastus-zrs", "Cool", ["0.10", "19.00", "10.01"]),
        ("azure-eastus-zrs", "Cold", ["0.20", "4.00", "30.10"]),
        ("azure-eastus2", "Hot", ["0.05", "18.40", "0.004"]),
        ("azure-eastus2", "Cool", ["0.10", "10.00", "10.01"]),
        ("azure-eastus2", "Cold", ["0.18", "3.60", "30.10"]),
        ("azure-eastus2", "Archive", ["0.10", "2.00", "0.004"]),
    ] {
        let book = book(name);
        let month = book.ticks(at("2026-10-01"), at("2026-11-01"));
        let all = card(&book, tier, gb(&book, 1_000));
        assert_eq!(all.put, all.transition, "{tier} of {name}");
        let read = all.get.times(10_000) + all.retrieval(gb(&book, 1_000));
        let found = [all.put.times(10_000), all.storage().times(month), read];
        assert_eq!(found.map(|part| dollars(&book, part)), costs, "{tier} of {name}");
    }
    let book = book("azure-eastus2");
    let back = ["standard", "high"].map(|speed| restored(&book, "Archive", speed, 10_000, 1_000));
    assert_eq!(back, ["25.05", "150.05"]);
}

/// "Optimize Azure Blob Storage costs with smart tier" (Microsoft): 0.04 dollars for 10,000 blobs
/// that are monitored, none below 128 KiB; Cool after 30 days, Cold after 90. The fee is asked from
/// May 2026 on.
#[test]
fn the_smart_tier_of_azure_steps_down() {
    let book = book("azure-eastus-zrs");
    let month = book.ticks(at("2026-05-01"), at("2026-06-01"));
    let large = card(&book, "Smart", 1 << 20);
    assert_eq!(dollars(&book, large.monitoring.times(month).times(10_000)), "0.04");
    let cool_and_cold = ["Cool", "Cold"].map(|tier| card(&book, tier, 1 << 20).storage());
    let later: Vec<ExactAmount> = large.phases[1..].iter().map(|phase| phase.storage).collect();
    assert_eq!(later, cool_and_cold);
    assert_eq!(card(&book, "Smart", 1_000).phases.len(), 1);
}

/// Backblaze: egress is free up to three times what is stored. "provider-backblaze-b2" in a survey
/// of software by modelcitizendeveloper (2025) has the figures: with 100 TB stored, 300 TB a month
/// are free, and more costs 10 dollars a TB.
#[test]
fn b2_sends_three_times_what_it_keeps() {
    let book = book("backblaze-b2");
    let (stored, used) = (gb(&book, 100_000), gb(&book, 310_000));
    let thirty_days = book.ticks(at("2026-05-01"), at("2026-05-31"));
    let card = card(&book, "STANDARD", stored);
    assert_eq!(dollars(&book, card.storage().times(thirty_days)), "695.00");
    let egress = book.free.iter().find(|free| free.is_egress()).unwrap();
    assert_eq!(egress.to_string(), "3 times what is stored, sent each month");
    let beyond = egress.beyond(book.gigabyte, used, stored);
    assert_eq!(dollars(&book, sent(&book, "internet", beyond)), "100.00");
    assert_eq!(egress.beyond(book.gigabyte, gb(&book, 299_999), stored), 0);
    let storage = book.free.iter().find(|free| !free.is_egress()).unwrap();
    assert_eq!(storage.beyond(book.gigabyte, stored, stored), gb(&book, 99_990));
}

/// "R2 billing examples" of Cloudflare's price page. 1,000 GB in Infrequent Access that are deleted
/// after five days cost 10 dollars, as for 30 days, and 10 to read; a million writes 9 dollars, a
/// million reads 0.90. 1,000 GB in Standard cost 14.85 a month, since 10 GB are free, and 10 million
/// reads a day 104.40, since 10 million a month are.
#[test]
fn r2_counts_thirty_days_and_leaves_some_free() {
    let book = book("cloudflare-r2");
    let infrequent = card(&book, "STANDARD_IA", gb(&book, 1_000));
    let (start, gone) = (at("2026-06-01"), at("2026-06-06"));
    let kept = infrequent.storage().times(book.ticks(start, gone));
    let rest = infrequent.storage().times(book.ticks(gone, start + infrequent.min_duration_s));
    assert_eq!(dollars(&book, kept + rest), "10.00");
    assert_eq!(dollars(&book, infrequent.retrieval(gb(&book, 1_000))), "10.00");
    let million = [infrequent.put, infrequent.get].map(|request| request.times(1_000_000));
    assert_eq!(million.map(|part| dollars(&book, part)), ["9.00", "0.90"]);
    let beyond = |what: &str, used| {
        let free = book.free.iter().find(|free| free.to_string().contains(what)).unwrap();
        free.beyond(book.gigabyte, used, 0)
    };
    let thirty_days = book.ticks(start, start + 30 * DAY_S);
    let standard = card(&book, "STANDARD", beyond("GB stored", gb(&book, 1_000)));
    assert_eq!(dollars(&book, standard.storage().times(thirty_days)), "14.85");
    let reads = i128::from(beyond("as GET", 300_000_000));
    assert_eq!(dollars(&book, standard.get.times(reads)), "104.40");
}

/// "How does Wasabi's minimum storage duration policy work?": an object that is deleted after 15
/// days is paid for 75 days more. A terabyte is 7.99 dollars for 30 days, except for the rounding of
/// a gigabyte to nine decimal places.
#[test]
fn wasabi_is_paid_for_ninety_days() {
    let book = book("wasabi");
    let card = card(&book, "STANDARD", gb(&book, 1_024));
    let (start, gone) = (at("2026-08-01"), at("2026-08-16"));
    let kept = card.storage().times(book.ticks(start, gone));
    let rest = card.storage().times(book.ticks(gone, start + card.min_duration_s));
    assert_eq!(rest, kept.times(5));
    assert_eq!(dollars(&book, kept.times(2)), "7.989999616");
}

/// The example in the first lines of the template for an own book.
#[test]
fn owners_work_out_their_own_price() {
    let book = book("self-hosted");
    let month = book.ticks(at("2026-02-01"), at("2026-03-01"));
    let kept = card(&book, "fast", gb(&book, 480_000)).storage().times(month);
    // 2,500 dollars a month, except for the rounding to two decimal places.
    assert_eq!(dollars(&book, kept), "2496.00");
}

/// The example in the first lines of the template for flash beside disks.
#[test]
fn what_is_read_often_stays_on_flash() {
    let book = book("self-hosted-flash");
    let month = book.ticks(at("2026-02-01"), at("2026-03-01"));
    let kept = |tier: &str, gigabytes| card(&book, tier, gb(&book, gigabytes)).storage();
    // 3,620 and 2,500 dollars a month, except for the rounding to four decimal places.
    assert_eq!(dollars(&book, kept("flash", 360_000).times(month)), "3636.00");
    assert_eq!(dollars(&book, kept("disk", 480_000).times(month)), "2496.00");
    // 10 MB, read a few times in a month.
    let cost = |tier: &str, reads| {
        let card = card(&book, tier, 10_000_000);
        card.storage().times(month) + card.get.times(reads)
    };
    assert!(cost("disk", 1) < cost("flash", 1));
    assert!(cost("disk", 10) > cost("flash", 10));
}
