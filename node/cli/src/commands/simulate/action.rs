//! Formats one action that `vaultaire simulate` recommends.

use vaultaire_learner::advice::actions::Action;

pub fn action(action: &Action, number: &str) -> String {
    let commands: String =
        action.commands.iter().map(|command| format!("     {command}\n")).collect();
    format!(
        "{number}{} a month: {}\n   {}\n{commands}",
        action.amount_in_words(),
        action.title,
        action.details
    )
}
