//! The text table in which `vaultaire simulate` compares tiering policies: what each would have cost and saved.

use vaultaire_learner::advice::Advice;
use vaultaire_learner::advice::actions::ActionKind;
use vaultaire_learner::policies;
use vaultaire_learner::report::{Bill, Report};
use vaultaire_learner::simulator::simulate;
use vaultaire_learner::text::days;

use crate::commands::simulate::action;
use crate::output::table;

const DOLLAR: i128 = 1_000_000_000;

/// The most buckets in the text output. The JSON output has all.
const BUCKETS_MAX: usize = 20;

pub fn text(advice: &Advice, report: &Report) -> String {
    let of_all = |bill: &Bill| bill.total_nanousd;
    let mut text = format!(
        "\nOther policies, on {} versions in {}:\n{}\n\n{}",
        report.versions,
        report.tiers.join(", "),
        report.in_words().join("\n"),
        compared(report, of_all, Columns::All),
    );
    let buckets: Vec<&String> = report.all_hot.by_bucket.keys().collect();
    if buckets.len() > 1 {
        for bucket in buckets.iter().take(BUCKETS_MAX) {
            let of_one = |bill: &Bill| bill.by_bucket.get(*bucket).copied().unwrap_or(0);
            text += &format!("\n\n{bucket}\n{}", compared(report, of_one, Columns::Costs));
        }
        if buckets.len() > BUCKETS_MAX {
            text += &format!(
                "\n\nand {} more buckets: --json lists them all",
                buckets.len() - BUCKETS_MAX
            );
        }
    }
    for action in advice.actions.iter().filter(|action| action.what == ActionKind::Vaultaire) {
        text += &format!("\n\nOne more recommendation:\n{}", action::action(action, "").trim_end());
    }
    text
}

/// Which columns a table has. Moves and restores are only known of all buckets together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Columns {
    All,
    Costs,
}

/// A table of what each policy costs, and saves of what is paid today.
fn compared(report: &Report, amount: impl Fn(&Bill) -> i128, columns: Columns) -> String {
    let (today, optimum) = (amount(&report.today), amount(&report.optimum));
    let places = places(today.min(report.in_a_year(today) / 12));
    let row = |name: &str, bill: &Bill| {
        let cost = amount(bill);
        let year = report.in_a_year(today - cost);
        let mut cells = vec![
            name.to_owned(),
            dollars(cost, places),
            share(today - cost, today).map_or("-".to_owned(), |share| format!("{share:.1} %")),
            dollars(year / 12, places),
            dollars(year, places),
            share(cost, optimum).map_or("-".to_owned(), |share| format!("{:.3}", share / 100.0)),
        ];
        if columns == Columns::All {
            let paid_back = match report.saving(bill).pays_back_after_days {
                _ if cost == today => "-".to_owned(),
                Some(0) => "immediately".to_owned(),
                Some(after) => format!("after {}", days(after)),
                None => "not yet".to_owned(),
            };
            cells.extend([paid_back, bill.transitions.to_string(), bill.restores.to_string()]);
        }
        cells
    };
    let policies = policies::reported().filter_map(|name| Some((name, report.policies.get(name)?)));
    let rows = [("today", &report.today), ("all hot", &report.all_hot)]
        .into_iter()
        .chain(policies)
        .chain([(simulate::OPTIMUM, &report.optimum)])
        .map(|(name, bill)| row(name, bill));
    let cost = format!("COST OF {} DAYS", report.days());
    let mut header = vec!["POLICY", cost.as_str(), "SAVING", "PER MONTH", "PER YEAR", "OF OPTIMUM"];
    if columns == Columns::All {
        header.extend(["PAYBACK", "MOVES", "RESTORES"]);
    }
    table(&header, rows)
}

/// If everything costs cents, differences need more digits.
pub fn places(amount: i128) -> usize {
    if amount < DOLLAR { 6 } else { 2 }
}

pub fn dollars(nanos: i128, places: usize) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    format!("{sign}${:.places$}", nanos.unsigned_abs() as f64 / DOLLAR as f64)
}

/// In percent; `None` if the whole is zero.
fn share(part: i128, whole: i128) -> Option<f64> {
    (whole != 0).then(|| part as f64 / whole as f64 * 100.0)
}
