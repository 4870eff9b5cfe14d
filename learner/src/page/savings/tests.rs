//! Tests the page with an invented cluster, including names that contain HTML.

use std::collections::BTreeMap;

use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::live::savings::{Day, Demonstration, Move, OfBucket, OfTier, Planned, Savings};
use crate::page::savings::{SavingsPage, html};

const CENT: i64 = 10_000_000;
const DOLLAR: i64 = 100 * CENT;
const GIB: u64 = 1 << 30;

/// 2026-10-22.
const FIRST_DAY: u64 = 20_748;

/// Sixty days of three buckets in three tiers. Moves first cost money and then save it.
fn savings() -> Savings {
    let day = |place: u64| Day {
        day: Date::of_day(FIRST_DAY + place).to_string(),
        all_hot: 20 * DOLLAR + place as i64 * 5 * CENT,
        paid: if place < 5 { 31 * DOLLAR } else { 12 * DOLLAR + (place % 7) as i64 * 20 * CENT },
    };
    let bucket = |all_hot: i64, paid: i64, live: bool, risked: i64| OfBucket {
        all_hot: all_hot * DOLLAR,
        paid: paid * DOLLAR,
        live,
        budget: if live { all_hot / 4 * DOLLAR } else { 0 },
        risked: risked * CENT,
        ..OfBucket::default()
    };
    let buckets = [
        ("invoices", bucket(310, 214, true, 611)),
        ("media-originals", bucket(872, 482, true, 3_402)),
        ("telemetry-eu-central", bucket(106, 106, false, 0)),
    ];
    let stored = [
        ("invoices", "hot", 61_204, 1_890, 4_347),
        ("invoices", "cool", 412_877, 5_210, 6_513),
        ("media-originals", "hot", 18_220, 4_105, 9_442),
        ("media-originals", "cool", 70_113, 9_980, 12_475),
        ("media-originals", "cold", 201_954, 31_400, 12_560),
        ("telemetry-eu-central", "hot", 1_204_331, 2_301, 5_292),
    ];
    let tier = |(bucket, tier, objects, gib, cents): (&str, &str, u64, u64, i64)| OfTier {
        bucket: bucket.to_owned(),
        tier: tier.to_owned(),
        objects,
        size_bytes: gib * GIB,
        copies: 1,
        month: cents * CENT,
    };
    Savings {
        rule_failures: Default::default(),
        from: FIRST_DAY * DAY_S,
        until: (FIRST_DAY + 60) * DAY_S,
        decides: (FIRST_DAY + 15) * DAY_S,
        owed: 0,
        unpriced_objects: 0,
        demonstration: None,
        metered_from: None,
        estimates: BTreeMap::new(),
        book: "aws-us-east-1".to_owned(),
        days: (0..60).map(day).collect(),
        buckets: buckets.into_iter().map(|(name, of)| (name.to_owned(), of)).collect(),
        rules: BTreeMap::new(),
        compared: (FIRST_DAY + 60) * DAY_S,
        least: Some(741 * DOLLAR),
        tiers: stored.into_iter().map(tier).collect(),
        moves: (0..40).map(planned).collect(),
        moved: (40..45).map(planned).collect(),
        planned: Planned {
            objects: 18_402,
            size_bytes: 3_977 * GIB,
            saves: 612 * DOLLAR,
            risk: 71 * DOLLAR,
            ..Planned::default()
        },
    }
}

fn planned(place: u64) -> Move {
    let (bucket, key, from, to) = match place % 4 {
        0 => ("media-originals", format!("2026/09/shoot-{place:04}/master.mov"), "cool", "cold"),
        1 => ("telemetry-eu-central", format!("raw/{place:04}.parquet"), "hot", "cold"),
        2 => ("invoices", format!("{}scan-{place}.pdf", "customer/".repeat(24)), "hot", "cool"),
        _ => ("media-originals", format!("{}.bin", "0123456789abcdef".repeat(20)), "hot", "cold"),
    };
    let saves = 4_100 * CENT / (place as i64 * place as i64 + 1);
    Move {
        at: (FIRST_DAY + place) * DAY_S,
        bucket: bucket.to_owned(),
        key,
        from: from.to_owned(),
        to: to.to_owned(),
        size_bytes: 190 * GIB / (place * place + 1),
        saves,
        risk: saves / (4 + place as i64 % 9),
        fee: Some(saves / 50),
    }
}

fn page(savings: &Savings) -> String {
    html(&SavingsPage {
        savings: Some(savings),
        moving_objects: 0,
        moving_bytes: 0,
        paused: false,
        running: None,
    })
}

fn assert_has(page: &str, texts: &[&str]) {
    for text in texts {
        assert!(page.contains(text), "{text} is not in {page}");
    }
}

#[test]
fn the_first_number_is_what_the_last_month_saved() {
    let mut savings = savings();
    savings.days = vec![
        Day { day: "2026-11-30".to_owned(), all_hot: 10 * DOLLAR, paid: 14 * DOLLAR },
        Day { day: "2026-12-01".to_owned(), all_hot: 10 * DOLLAR, paid: 3 * DOLLAR },
        Day { day: "2026-12-02".to_owned(), all_hot: 10 * DOLLAR, paid: 2 * DOLLAR },
    ];
    let gain = page(&savings);
    assert_has(&gain, &["<b>$15.00</b> saved in December 2026", "$11.00 saved since", "36.7 %"]);
    assert!(!gain.contains("Fees exceeded"));
    assert_has(&gain, &["The total includes $4.00 of extra cost in earlier months"]);
    savings.days.truncate(1);
    let loss = page(&savings);
    assert!(!loss.contains("earlier months"));
    let texts = ["<b>$4.00</b> extra cost in November 2026", "Fees exceeded", "$4.00 extra cost"];
    assert_has(&loss, &texts);
}

#[test]
fn every_move_has_its_reason() {
    let mut savings = savings();
    let of = |saves, fee| Move { saves, risk: 200 * DOLLAR, fee: Some(fee), ..planned(0) };
    savings.moves = vec![of(355 * DOLLAR, 10 * DOLLAR), of(DOLLAR, 0), of(-DOLLAR, DOLLAR)];
    savings.planned.objects = 5;
    assert_has(
        &page(&savings),
        &[
            "cool → cold",
            "$355.00",
            "<td>10 days",
            "Immediate",
            "Never",
            "Not shown: 2 more objects.",
        ],
    );
    assert_has(&page(&savings), &["Recent transitions"]);
    savings.moves.clear();
    savings.moved.clear();
    assert!(!page(&savings).contains("Recent transitions"));
    assert_has(&page(&savings), &["The latest plan has no transitions"]);
    savings.decides = savings.until + 1;
    assert_has(&page(&savings), &["being recorded until 2"]);
}

#[test]
fn names_of_users_are_text() {
    let evil = "<script>alert(\"1\")</script>&".to_owned();
    let mut savings = savings();
    let of = OfBucket { live: true, ..OfBucket::default() };
    savings.buckets = BTreeMap::from([(evil.clone(), of)]);
    savings.book.clone_from(&evil);
    savings.tiers[0].bucket.clone_from(&evil);
    savings.tiers[0].tier.clone_from(&evil);
    let first = &mut savings.moves[0];
    for name in [&mut first.bucket, &mut first.key, &mut first.from, &mut first.to] {
        name.clone_from(&evil);
    }
    let page = page(&savings);
    assert!(!page.contains("<script") && !page.contains("\"1\""), "{page}");
    assert_has(&page, &["&lt;script&gt;alert(&quot;1&quot;)&lt;/script&gt;&amp;"]);
}

#[test]
fn a_page_needs_nothing_else() {
    let page = page(&savings());
    for elsewhere in ["http:", "https:", "<script", "src=", "url(", "@import", "NaN"] {
        assert!(!page.contains(elsewhere), "{elsewhere}");
    }
}

#[test]
fn without_figures_it_says_what_to_do() {
    let nothing = SavingsPage {
        savings: None,
        moving_objects: 1,
        moving_bytes: 2 * GIB,
        paused: false,
        running: None,
    };
    let commands = ["vaultaire tier bucket BUCKET ", "--tiers hot,cold", "vaultaire tier plan"];
    assert_has(&html(&nothing), &commands);
    assert_has(&html(&nothing), &["Transitioning 1 object (2.0 GiB)"]);
    let empty = Savings::default();
    let paused = SavingsPage { savings: Some(&empty), paused: true, ..nothing };
    assert_has(&html(&paused), &commands);
    assert_has(&html(&paused), &["1 object (2.0 GiB) pending", "vaultaire tier resume"]);
}

#[test]
fn a_ledger_of_an_older_release_is_shown() {
    let stored = r#"{"days": [{"day": "2026-12-01", "all_hot": 9, "paid": 5}],
        "tiers": [{"bucket": "b", "tier": "cold", "objects": 1, "size_bytes": 2048, "month": 1}],
        "moved": [{"key": "k", "from": "hot", "to": "cold", "saves": 0, "risk": 0}]}"#;
    let savings: Savings = serde_json::from_str(stored).expect("it still opens");
    assert_has(&page(&savings), &["2.0 KiB", "<td>$0.00</td><td>-</td></tr>"]);
}

#[test]
fn what_is_owed_stands_beside_the_headline() {
    let mut savings = savings();
    savings.days =
        vec![Day { day: "2026-12-01".to_owned(), all_hot: 10 * DOLLAR, paid: 6 * DOLLAR }];
    assert!(!page(&savings).contains("early deletion"));
    savings.owed = DOLLAR;
    let page = page(&savings);
    let (header, _) = page.split_once("</header>").expect("a header");
    assert_has(header, &["$1.00 in early deletion fees", "$3.00 saved (30.0 %)"]);
}

#[test]
fn every_copy_is_shown() {
    let mut savings = savings();
    savings.tiers = vec![OfTier { size_bytes: 3 * GIB, copies: 2, ..savings.tiers[0].clone() }];
    assert_has(&page(&savings), &["hot, 2 copies", "<td>6.0 GiB", "include all copies"]);
}

#[test]
fn a_demonstration_says_so_and_reloads_while_it_runs() {
    const RELOADS: &str = "<meta http-equiv=\"refresh\"";
    let running = Some(Demonstration { day: 23, days: 60 });
    let nothing = SavingsPage {
        savings: None,
        moving_objects: 1,
        moving_bytes: 2048,
        paused: false,
        running,
    };
    let said = [RELOADS, "demonstration, day 23 of 60", "are simulated", "1 object (1.9 GiB)"];
    assert_has(&html(&nothing), &said);
    assert!(!html(&nothing).contains("vaultaire tier prices"));
    let days = vec![Day { day: "2026-12-01".to_owned(), all_hot: 9_000, paid: 2_000 }];
    let mut savings = Savings { days, ..Savings::default() };
    assert_has(&html(&SavingsPage { savings: Some(&savings), ..nothing }), &[RELOADS, "<b>$7.00"]);
    assert!(!page(&savings).contains("demonstration") && !page(&savings).contains(RELOADS));
    savings.demonstration = Some(Demonstration { day: 60, days: 60 });
    savings.days.push(Day { day: "2027-01-01".to_owned(), all_hot: 2_000, paid: 1_000 });
    assert_has(&page(&savings), &["day 60 of 60", "<b>$8.00</b> saved in 2 simulated days"]);
    assert!(!page(&savings).contains(RELOADS));
}
