//! Renders the first part of the HTML report of a simulation: the recommended actions, their savings, and the figures
//! behind them.

use maud::{Html, html};
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::advice::Advice;
use crate::advice::actions::{Action, ActionKind};
use crate::hosting::Hosting;
use crate::invoice::Comparison;
use crate::page::hosting;
use crate::text::{grouped, money, rounded};

/// The most rules in the table. The file has all.
const RULES_MAX: usize = 25;

/// `hosting` is the comparison of hosting options, which comes first.
pub fn html(advice: &Advice, hosting: Option<&Hosting>) -> Html {
    html! {
        (header(advice, hosting))
        @if let Some(hosting) = hosting { (hosting::html(hosting)) }
        section {
            h2 { "Recommendations" }
            @if hosting.is_some() { p { "These apply while the data stays at " (advice.provider) "." } }
            @if let Some(message) = advice.about_better_option() { p { (message) } }
            @if advice.actions.is_empty() { p { (advice.nothing_to_do()) } }
            ol.actions {
                @for (place, one) in advice.actions.iter().enumerate() { (action(advice, one, place)) }
            }
        }
        (rules(advice))
        (unread(advice))
        (paid(advice))
        @if let Some(comparison) = &advice.bill { (bill(comparison)) }
    }
}

fn header(advice: &Advice, hosting: Option<&Hosting>) -> Html {
    let buckets = &advice.change.buckets;
    let saving = advice.saving_month_nanousd();
    let is_uncertain_rule = |action: &&Action| {
        action.is_at_most
            && matches!(action.what, ActionKind::Rules | ActionKind::NoncurrentVersions)
    };
    let uncertain: i128 =
        advice.actions.iter().filter(is_uncertain_rule).map(|action| action.month_nanousd).sum();

    html! {
        header {
            @if let Some(hosting) = hosting {
                (hosting::headline(hosting))
            } @else if saving + uncertain > 0 {
                h1.headline {
                    @if uncertain > 0 { "Up to " }
                    b { (rounded(saving + uncertain)) } " estimated monthly savings over the next 12 months, at the current provider"
                    @if advice.logged.is_none() { ", assuming no reads" }
                }
            } @else {
                h1 { "Savings estimate" }
            }
            p.lead {
                (grouped(advice.objects.into())) " objects in "
                @match &buckets[..] { [only] => { bdi { (only) } }, _ => { (buckets.len()) " buckets" } }
                " cost " (money(advice.paid.month_nanousd)) " per month at " (advice.provider)
                @if let Some(logged) = &advice.logged {
                    ", on average from " (Date::of_day(logged.charge_from / DAY_S))
                    " until " (Date::of_day(logged.until.saturating_sub(1) / DAY_S))
                }
                "."
                @let besides: i128 = advice.besides.iter().map(|beside| beside.month_nanousd).sum();
                @if besides > 0 { " Up to " (money(besides)) " per month is spent on other charges." }
            }
        }
    }
}

/// Renders an action. Only the first action shows its commands expanded.
fn action(advice: &Advice, action: &Action, place: usize) -> Html {
    html! {
        li {
            h3 {
                span {
                    (place + 1) ". " bdi { (action.title) }
                    small { @if action.needs_vaultaire { "Requires Vaultaire" } @else { "Requires only " (advice.provider) } }
                }
                b { (action.amount_in_words()) small { "per month" } }
            }
            p { (action.details) }
            details open[place == 0] {
                summary { "Commands" }
                pre { code { (action.commands.join("\n")) } }
            }
        }
    }
}

fn rules(advice: &Advice) -> Html {
    let Some(file) = advice.rules_json() else { return html! {} };
    let shown: Vec<_> = advice.notable_rules().take(RULES_MAX).collect();
    if shown.is_empty() && !advice.rules.is_empty() {
        return html! {};
    }

    html! {
        section {
            h2 { "Recommended lifecycle rules" }
            p { "The provider applies them automatically. Amounts are monthly averages over the next 12 months." }
            @if !advice.rules.is_empty() {
                table.named.folded.worded {
                    tr { th { "Prefix" } th { "New rule" } th { "Cost" } th { "Savings" } }
                    @for row in &shown {
                        tr {
                            th { bdi { (row.rule.bucket) "/" (row.rule.prefix) } }
                            td { (row.rule.in_words()) }
                            td { (money(row.coming_cost_nanousd)) }
                            td { (money(row.coming_saving_nanousd)) }
                        }
                    }
                }
            }
            @if advice.rules.len() > shown.len() { p { "And " (advice.rules.len() - shown.len()) " more." } }
            details {
                summary { "Lifecycle configuration (the output of --rules)" }
                @if !advice.change.present.is_given { p { "This file replaces the existing rules. Pass those with --lifecycle to keep them." } }
                pre { code { (file) } }
            }
        }
    }
}

fn unread(advice: &Advice) -> Html {
    html! {
        @if !advice.unread.is_empty() {
            section {
                h2 { "Savings assuming no reads" }
                p { "An inventory does not show reads. The table shows the savings from transitioning \
                    all objects, and the read volume at which retrieval fees cancel those savings." }
                table.named.folded.worded {
                    tr { th { "Storage class" } th { "Break-even at" } th { "Monthly savings" } th { "One-time cost" } }
                    @for tier in &advice.unread {
                        tr {
                            th { (tier.storage_class) }
                            td { (tier.limit_in_words()) }
                            td { (money(tier.saving_month_nanousd)) }
                            td { (money(tier.fee_nanousd)) }
                        }
                    }
                }
            }
        }
        @if let Some(command) = advice.log_command() {
            section {
                h2 { "Enable access logging" }
                p { "This command enables server access logging to the bucket LOGS, which must allow log delivery. After a month, repeat the estimate with --log." }
                pre { code { (command) } }
            }
        }
    }
}

fn paid(advice: &Advice) -> Html {
    html! {
        section {
            h2 { "Current costs" }
            table.named {
                tr { th { "Charge type" } th { "Monthly cost" } }
                tr {
                    th {
                        @if advice.logged.is_some() { "Storage, requests, retrievals and transitions" } @else { "Storage" }
                        @if let Some(assumed) = advice.assumed_classes() { small { (assumed) } }
                    }
                    td { (money(advice.paid.month_nanousd)) }
                }
                @for beside in &advice.besides {
                    tr { th { (beside.in_words()) } td { (money(beside.month_nanousd)) } }
                }
            }
        }
    }
}

fn bill(comparison: &Comparison) -> Html {
    html! {
        section {
            h2 { "Comparison with the actual bill" }
            p { "From " (Date::of_day(comparison.from / DAY_S)) " until " (Date::of_day(comparison.until.saturating_sub(1) / DAY_S)) ", with the largest difference first." }
            table.named {
                tr { th { "Charge type" } th { "Billed" } th { "Estimated" } }
                @for line in &comparison.lines {
                    tr {
                        th { bdi { (line.what) } @if let Some(why) = &line.why { small { (why) } } }
                        td { (money(line.billed_nanousd)) }
                        td { (money(line.computed_nanousd)) }
                    }
                }
                tr { th { "Total" } td { (money(comparison.billed_nanousd)) } td { (money(comparison.computed_nanousd)) } }
            }
            @for note in &comparison.notes { p { (note) } }
        }
    }
}
