//! The part of the text output of `vaultaire simulate` with the current cost, and the recommended actions.

use vaultaire_learner::advice::Advice;
use vaultaire_learner::advice::actions::Action;
use vaultaire_learner::report::per_month;
use vaultaire_learner::text::{days, grouped};
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::commands::simulate::action::action;
use crate::commands::simulate::table::{dollars, places};
use crate::output::table;

/// The most rules that are shown. The file has all.
const RULES_MAX: usize = 20;

pub fn text(advice: &Advice) -> String {
    let better_option = advice.about_better_option().unwrap_or_default();
    let parts =
        [paid(advice), better_option, actions(advice), rules(advice), unread(advice), bill(advice)];
    let parts = parts.iter().map(|part| part.trim_end()).filter(|part| !part.is_empty());
    parts.map(printable).collect::<Vec<_>>().join("\n\n")
}

/// Names come from logs, and must not send escape sequences to a terminal.
pub fn printable(text: &str) -> String {
    text.replace(|letter: char| letter.is_control() && letter != '\n', "\u{fffd}")
}

fn money(amount: i128) -> String {
    dollars(amount, places(amount.abs()))
}

/// The current cost, against which all savings are measured, and the other charges.
fn paid(advice: &Advice) -> String {
    let (month, day) = (money(advice.paid.month_nanousd), |at_s: u64| Date::of_day(at_s / DAY_S));
    let mut text =
        format!("{} objects, priced by {}\n", grouped(advice.objects.into()), advice.book);
    text += &match &advice.logged {
        Some(logged) => format!(
            "current cost: {} from {} until {} ({}), {month} a month",
            money(logged.today.total_nanousd),
            day(logged.charge_from),
            day(logged.until.saturating_sub(1)),
            days(logged.days()),
        ),
        None => format!("current cost: {month} a month for storage"),
    };
    text.extend(advice.assumed_classes().map(|assumed| format!("; {assumed}")));
    for beside in &advice.besides {
        let total = advice
            .logged
            .as_ref()
            .map(|_| format!(", {} in that time", money(beside.total_nanousd)));
        text += &format!(
            "\nadditional cost: {}: {} a month{}",
            beside.in_words(),
            money(beside.month_nanousd),
            total.unwrap_or_default()
        );
    }
    text
}

fn actions(advice: &Advice) -> String {
    let (of_cluster, own): (Vec<_>, Vec<_>) =
        advice.actions.iter().partition(|action| action.needs_vaultaire);
    let numbered = |actions: &[&Action], before: usize| {
        let lines =
            (before + 1..).zip(actions).map(|(number, one)| action(one, &format!("{number}. ")));
        lines.collect::<Vec<_>>().join("\n")
    };
    let mut text = match own.is_empty() {
        true => advice
            .rules_provider
            .map_or(String::new(), |_| format!("{}\n\n", advice.nothing_to_do())),
        false => format!(
            "Recommendations at the current provider, largest saving first. None of them requires Vaultaire:\n\n{}\n",
            numbered(&own, 0)
        ),
    };
    if !of_cluster.is_empty() {
        text += &format!(
            "With Vaultaire, each compared with the current cost:\n\n{}",
            numbered(&of_cluster, own.len())
        );
    }
    text
}

/// The new rules of the file.
fn rules(advice: &Advice) -> String {
    let shown: Vec<_> = advice.notable_rules().take(RULES_MAX).collect();
    if shown.is_empty() {
        return String::new();
    }
    let rows = shown.iter().map(|row| {
        let folder = format!("{}/{}", row.rule.bucket, row.rule.prefix);
        vec![
            folder,
            money(row.coming_cost_nanousd),
            money(row.coming_saving_nanousd),
            row.rule.in_words(),
        ]
    });
    let mut text = format!(
        "Recommended lifecycle rules, per month over the next year:\n{}\n",
        table(&["PREFIX", "COST", "SAVING", "RULE"], rows)
    );
    if advice.rules.len() > shown.len() {
        text +=
            &format!("and {} more: --rules writes them all\n", advice.rules.len() - shown.len());
    }
    if let Some(logged) = &advice.logged {
        let month = per_month(logged.rules_saving_nanousd, logged.days());
        text += &format!(
            "Over the period of the log, these rules would have saved {} a month.",
            money(month)
        );
    }
    text
}

/// The estimate that needs only an inventory: the saving if all objects were moved and never read.
fn unread(advice: &Advice) -> String {
    let rows = advice.unread.iter().map(|tier| {
        let (saving, fee) = (money(tier.saving_month_nanousd), money(tier.fee_nanousd));
        vec![tier.storage_class.clone(), saving, fee, tier.limit_in_words()]
    });
    let mut text = String::new();
    if !advice.unread.is_empty() {
        let table =
            table(&["STORAGE CLASS", "MONTHLY SAVING", "ONE-TIME COST", "BREAK-EVEN"], rows);
        text += &format!("If all objects were moved and never read:\n{table}\n\n");
    }
    text.extend(advice.log_command().map(|command| {
        format!("An access log shows which objects are read. This command enables logging to LOGS; after a month, run the simulation again with --log:\n     {command}")
    }));
    text
}

/// The real bill beside the computed one, and why their lines differ.
fn bill(advice: &Advice) -> String {
    let Some(bill) = &advice.bill else { return String::new() };
    let row = |what: &str, billed, computed| vec![what.to_owned(), money(billed), money(computed)];
    let rows =
        bill.lines.iter().map(|line| row(&line.what, line.billed_nanousd, line.computed_nanousd));
    let rows = rows.chain([row("total", bill.billed_nanousd, bill.computed_nanousd)]);
    let causes =
        bill.lines.iter().filter_map(|line| Some(format!("{}: {}", line.what, line.why.as_ref()?)));
    format!(
        "Compared with the actual bill, from {} until {}:\n{}\n{}",
        Date::of_day(bill.from / DAY_S),
        Date::of_day(bill.until.saturating_sub(1) / DAY_S),
        table(&["ITEM", "BILLED", "CALCULATED"], rows),
        causes.chain(bill.notes.iter().cloned()).collect::<Vec<_>>().join("\n")
    )
}
