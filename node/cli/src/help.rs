//! How people find a command: the groups of `vaultaire --help`, and a tip for a word that belongs to
//! another command.

use clap::Command;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue};

/// Every command that is not a hidden alias is in one group. clap has a single heading for all.
pub const GROUPS: [(&str, &[&str]); 7] = [
    ("Server", &["dev", "setup", "server", "config"]),
    ("Monitoring", &["info", "console", "verify", "operations", "audit"]),
    ("Buckets and access", &["bucket", "user", "access-key", "role", "encryption"]),
    ("Tiering and costs", &["simulate", "tier", "costs", "analytics"]),
    ("Cluster administration", &["cluster", "node", "backend", "backup"]),
    ("Replication and migration", &["site", "replication", "migrate", "adopt", "unadopt"]),
    ("Help", &["completions", "man", "help"]),
];

const FIRST_STEP: &str =
    "To try Vaultaire, run `vaultaire dev`. For production, run `vaultaire setup`.";

/// The commands for access keys and encryption keys, under all their names. Users confuse the two kinds.
const KEY_COMMANDS: [&str; 4] = ["access-key", "encryption", "key", "keys"];

/// Makes the help of the top level list its commands in groups.
pub fn grouped(command: Command) -> Command {
    let styles = command.get_styles();
    let (heading, literal) = (styles.get_header(), styles.get_literal());
    let width = command.get_subcommands().map(|one| one.get_name().len()).max().unwrap_or(0);
    let mut template =
        format!("{{about-with-newline}}\n{FIRST_STEP}\n\n{{usage-heading}} {{usage}}\n");
    for (group, names) in GROUPS {
        template += &format!("\n{heading}{group}:{heading:#}\n");
        for name in names {
            // clap adds `help` later.
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about =
                about.map_or("Print the help of a command".to_owned(), StyledStr::to_string);
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

/// Adds the right command to an error such as that of `vaultaire key rotate`.
pub fn with_tip(mut error: clap::Error, command: &Command, words: &[String]) -> clap::Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let has_word = |name: &&&str| {
        command.find_subcommand(name).is_some_and(|one| one.find_subcommand(word).is_some())
    };
    if words.iter().any(|typed| KEY_COMMANDS.contains(&typed.as_str()))
        && let Some(name) = KEY_COMMANDS.iter().find(has_word)
    {
        let tip = format!("access keys and encryption keys differ: try 'vaultaire {name} {word}'");
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::{Cli, parse};

    #[test]
    fn every_command_is_in_one_group() {
        let mut command = Cli::command();
        command.build();
        let shown = command.get_subcommands().filter(|one| !one.is_hide_set());
        let mut all: Vec<&str> = shown.map(Command::get_name).collect();
        let mut listed = GROUPS.map(|(_, names)| names).concat();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn every_command_and_flag_has_a_description() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            let name = command.get_name();
            assert!(command.get_about().is_some(), "{name}");
            for flag in command.get_arguments().filter(|one| !one.is_positional()) {
                assert!(flag.is_hide_set() || flag.get_help().is_some(), "{name} {flag:?}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn a_word_of_the_other_kind_of_key_leads_to_its_command() {
        let error =
            |line: &str| parse(line.split(' ').map(Into::into).collect()).unwrap_err().to_string();
        assert!(error("vaultaire key rotate").contains("'vaultaire encryption rotate'"));
        assert!(error("vaultaire keys list").contains("'vaultaire access-key list'"));
        assert!(!error("vaultaire cluster gc rotate").contains("encryption"));
    }
}
