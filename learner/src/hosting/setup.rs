//! Generates the setup files for a hosting option: instructions with commands, and a configuration. The steps need
//! waiting and decisions between them, so they are a text and not a script.

pub mod tiering;
mod config;
mod prices;
mod cluster;
mod azure;
mod provider;

use std::collections::BTreeMap;

use crate::advice::warnings::uncertainty_in_words;
use crate::hosting::option::{HostingOption, Kind};
use crate::hosting::{Inputs, providers};
use crate::text::dollars;

pub const STEPS_FILE: &str = "steps.txt";

/// The longest line of an instruction.
const LINE_CHARS_MAX: usize = 100;

/// Collects the steps and files of one option.
struct Setup<'a> {
    inputs: Inputs<'a>,
    steps: Vec<Step>,
    files: BTreeMap<String, String>,
}

struct Step {
    instruction: String,
    commands: Vec<String>,
}

/// The contents of each file by its name. `prices` names the current price book on a command line.
pub fn files(inputs: Inputs<'_>, option: &HostingOption, prices: &str) -> BTreeMap<String, String> {
    let mut setup = Setup { inputs, steps: Vec::new(), files: BTreeMap::new() };
    match &option.kind {
        Kind::Feature(feature) => setup.enable_feature(*feature),
        Kind::Tiering => setup.tiering(prices),
        Kind::Cache { node_bytes, feature } => {
            setup.enable_feature(*feature);
            setup.cache(*node_bytes);
        }
        Kind::Provider => setup.change_provider(option),
        Kind::OwnDisks { peak_bytes } => setup.own_disks(*peak_bytes),
        Kind::OwnDisksAndCloud { peak_bytes, after_days, cloud, is_egress_free } => {
            let list_price = providers::internet_price(&cloud.book).ok();
            let egress = list_price.filter(|_| !is_egress_free).unwrap_or_default();
            setup.own_disks_and_cloud(*peak_bytes, *after_days, cloud, egress);
        }
    }

    let steps = setup.steps_text(option);
    setup.files.insert(STEPS_FILE.to_owned(), steps);
    setup.files
}

impl Setup<'_> {
    fn step(&mut self, instruction: &str, commands: Vec<String>) {
        self.steps.push(Step { instruction: instruction.to_owned(), commands });
    }

    /// One command for each bucket. `command` must quote the name.
    fn for_buckets(&self, command: impl Fn(&str) -> String) -> Vec<String> {
        self.inputs.log.names.buckets.iter().map(|bucket| command(bucket.as_str())).collect()
    }

    fn steps_text(&self, option: &HostingOption) -> String {
        let guidance = if self.steps.is_empty() {
            "There is nothing to change."
        } else {
            "Follow the steps one at a time, in this directory. Do not run this file as a script."
        };
        let mut text = comment(&format!(
            "{}: {}. Estimated cost: {} a month for the average of the log, and {} once. {guidance}",
            option.name,
            option.description,
            dollars(option.month_nanousd),
            dollars(option.costs.exit_fee_nanousd + option.transition_fee_nanousd)
        ));

        let later_costs = option.later_costs_in_words();
        text.extend(later_costs.iter().map(|sentence| comment(sentence)));

        let uncertainty =
            uncertainty_in_words(&option.uncertainties).filter(|_| !self.steps.is_empty());
        text.extend(uncertainty.as_deref().map(comment));

        for (index, step) in self.steps.iter().enumerate() {
            text += "\n";
            text += &comment(&format!("{}. {}", index + 1, step.instruction));
            text.extend(step.commands.iter().map(|command| format!("{command}\n")));
        }
        text
    }
}

/// Wraps a text into comment lines. A line break in a name therefore cannot begin a command.
fn comment(text: &str) -> String {
    let mut lines = String::new();
    let mut line = "#".to_owned();

    for word in text.split(|letter: char| letter.is_whitespace() || letter.is_control()) {
        if line.len() + word.len() >= LINE_CHARS_MAX {
            lines += &std::mem::replace(&mut line, "#".to_owned());
            lines.push('\n');
        }
        line.push(' ');
        line += word;
    }
    format!("{lines}{line}\n")
}
