//! The comparison of hosting options for a terminal: a table, a chart and the recommendation.

use vaultaire_learner::hosting::Hosting;
use vaultaire_learner::hosting::option::HostingOption;
use vaultaire_learner::text::dollars;

use crate::commands::simulate::advice::printable;
use crate::output::table;

const HEADER: [&str; 9] = [
    "OPTION",
    "STORAGE",
    "REQUESTS",
    "EGRESS",
    "SERVERS",
    "TOTAL",
    "EXIT FEE",
    "PAYBACK",
    "REDUNDANCY",
];

/// The length of the longest bar.
const BAR_CHARS: i128 = 24;

pub fn text(hosting: &Hosting) -> String {
    let assumptions = hosting.assumptions.listed().into_iter().map(Vec::from);
    let notes: Vec<String> = hosting.notes.iter().map(|note| format!("- {note}")).collect();

    let parts = [
        "\nWhere to store the data, per month over the period of the log. The exit fee is paid once, and paid back compared with `stay`:".to_owned(),
        table(&HEADER, hosting.options.iter().map(row)),
        chart(&hosting.options),
        table(&["ASSUMPTION", "VALUE", "MEANING"], assumptions),
        notes.join("\n"),
        hosting.verdict.join("\n"),
        "`--setup DIR` writes the configuration and commands of that option, or of another with `--choose`.".to_owned(),
    ];
    printable(&parts.join("\n\n"))
}

fn row(option: &HostingOption) -> Vec<String> {
    let mut cells = vec![option.name.clone()];
    cells.extend(option.costs.monthly().map(dollars));
    cells.extend([
        dollars(option.month_nanousd),
        dollars(option.costs.exit_fee_nanousd),
        option.payback_in_words(),
        option.redundancy.clone(),
    ]);
    cells
}

fn chart(options: &[HostingOption]) -> String {
    let longest = options.iter().map(|option| option.month_nanousd).max().unwrap_or(0).max(1);
    let rows = options.iter().map(|option| {
        let length = (option.month_nanousd * BAR_CHARS + longest - 1) / longest;
        let bar = "#".repeat(usize::try_from(length).unwrap_or(0));
        vec![option.name.clone(), bar, option.description.clone()]
    });
    table(&["OPTION", "MONTHLY TOTAL", "DESCRIPTION"], rows)
}
