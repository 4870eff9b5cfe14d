//! Tests of the page's content.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::advice::actions::{Action, ActionKind};
use crate::advice::{Advice, Logged};
use crate::bill::calibration::{Bin, Calibration};
use crate::page;
use crate::report::series::Series;
use crate::report::{Bill, Report};
use crate::simulator::findings::Findings;
use crate::text::{dollars, money, rounded, size};

/// A bill with these amounts from 2026-01-01 on.
fn bill(days: &[i128]) -> Bill {
    let by_day = days.iter().enumerate();
    let by_day = by_day.map(|(day, cost)| (format!("2026-01-{:02}", day + 1), *cost)).collect();
    let total_nanousd = days.iter().sum();
    let by_bucket = BTreeMap::from([("a<b>&\"c\"".to_owned(), total_nanousd), ("d".to_owned(), 0)]);
    Bill { total_nanousd, by_bucket, by_day, ..Bill::default() }
}

fn report() -> Report {
    let mut calibration = Calibration::default();
    calibration.0[3] = Bin { told: 1_000, chances: 500_000, came: 9 };
    let policies = [("learned", bill(&[50, 2, 2, 2])), ("adaptive-ttl", bill(&[5, 20, 20, 20]))];
    Report {
        charge_from: 20_454 * DAY_S,
        until: 20_458 * DAY_S,
        versions: 23_456,
        model: None,
        tiers: vec!["HOT".to_owned(), "COLD".to_owned()],
        calibration: Some(calibration),
        days_enough: 3,
        today: bill(&[20, 20, 20, 20]),
        optimum: bill(&[3, 2, 2, 2]),
        all_hot: bill(&[20, 20, 20, 20]),
        policies: policies.into_iter().map(|(name, bill)| (name.to_owned(), bill)).collect(),
        guarded_after_migration: None,
        savings: BTreeMap::new(),
        baseline_saving: None,
    }
}

fn html(report: &Report) -> String {
    let action = Action {
        what: ActionKind::Rules,
        title: "Set a rule for a<b>".to_owned(),
        month_nanousd: 42_000_000_000,
        is_at_most: false,
        details: String::new(),
        commands: vec!["get > a<b>".to_owned()],
        needs_vaultaire: false,
    };
    let logged =
        Logged { charge_from: report.charge_from, until: report.until, ..Logged::default() };
    let advice = Advice {
        objects: 12_345,
        logged: Some(logged),
        actions: vec![action],
        ..Advice::default()
    };
    page::html(Findings { advice: &advice, report: Some(report), hosting: None })
}

#[test]
fn moves_have_paid_for_themselves_when_nothing_is_lost_any_more() {
    let report = report();
    let hot = Series::of(&report, &report.all_hot);
    let back = |days: &[i128]| hot.minus(&Series::of(&report, &bill(days))).pays_back_after();
    assert_eq!(back(&[50, 2, 2, 2]), Some(2));
    assert_eq!(back(&[20, 20, 20, 20]), Some(0));
    assert_eq!(back(&[5, 50, 20, 4]), Some(3));
    assert_eq!(back(&[5, 50, 20, 20]), None);
}

#[test]
fn a_page_needs_nothing_else_and_believes_no_name() {
    let page = html(&report());
    for elsewhere in ["http:", "https:", "<script", "src=", "url(", "@import"] {
        assert!(!page.contains(elsewhere), "{elsewhere}");
    }
    assert!(page.contains("a&lt;b&gt;&amp;&quot;c&quot;") && !page.contains("a<b>"));
    for there in [
        "<b>$42.00</b> estimated monthly savings",
        "from 2026-01-01 until 2026-01-04",
        "get &gt; a&lt;b&gt;",
        "Requires Vaultaire.",
        "learned breaks even after 2 days",
        "adaptive-ttl breaks even on the first day",
        "predicted 0.76 %, observed 0.90 %, 1,000 times",
        "prefers-color-scheme: dark",
    ] {
        assert!(page.contains(there), "{there} is not in {page}");
    }
    let unknown = html(&Report { calibration: None, policies: BTreeMap::new(), ..report() });
    assert!(!unknown.contains("Forecast accuracy") && !unknown.contains("NaN"));
}

#[test]
fn dollars_are_rounded_to_cents() {
    assert_eq!(dollars(0), "$0.00");
    assert_eq!(dollars(1_234_567_890_000_000), "$1,234,567.89");
    assert_eq!(dollars(-5_000_000), "-$0.01");
}

#[test]
fn amounts_are_as_exact_as_somebody_wants_them() {
    assert_eq!(money(-4_200_000), "-$0.0042");
    assert_eq!(money(49_999), "$0.00");
    assert_eq!(money(1_234_567_890_000), "$1,234.57");
    assert_eq!(rounded(1_234_567_890_000), "$1,235");
    assert_eq!(rounded(999_990_000_000), "$999.99");
    assert_eq!([size(1_023), size(1_536), size(1 << 60)], ["1023 B", "1.5 KiB", "1024.0 PiB"]);
}
