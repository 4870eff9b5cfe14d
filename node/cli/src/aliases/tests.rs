//! The names of earlier releases stay as hidden aliases, and mean the same as the standard names.

use clap::{ArgMatches, CommandFactory, ValueEnum};

use crate::Cli;
use crate::commands::adopt::migration::Side;

/// A command line with a released name, and the same with the standard name.
const RENAMED: &[(&str, &str)] = &[
    ("key create --name alice", "access-key create --name alice"),
    ("keys export f", "encryption export f"),
    ("keys open b --keys k --output o", "encryption decrypt b --keys k --output o"),
    ("catalog take-back s3://b/ --dry-run", "cluster salvage s3://b/ --dry-run"),
    (
        "catalog reconcile --let-go 7 --accept-loss 1",
        "cluster reconcile --discard 7 --accept-loss 1",
    ),
    ("cluster recover --config f --give-up 2,3", "cluster recover --config f --abandon 2,3"),
    ("cluster token --many", "cluster token --reusable"),
    ("backend release hot", "backend allow-deletions hot"),
    ("replication release b", "replication allow-deletions b"),
    (
        "replication hand-over b --to us --stay",
        "replication switchover b --to us --hold-until-cancel",
    ),
    ("adopt release-brake b", "adopt allow-deletions b"),
    ("adopt finish b --store-is-gone", "adopt finish b --source-lost"),
    ("inventory now b", "analytics inventory run b"),
    ("inventory accesses --to s3://b/a", "analytics inventory access-log --to s3://b/a"),
    ("bucket copies b 3 --spread zone", "bucket copies b 3 --failure-domain zone"),
    (
        "policy check f --bucket b --action a --with k=v",
        "bucket policy check f --bucket b --action a --context k=v",
    ),
    ("transition s3://b/a --to cold --data-dir d", "tier move s3://b/a --to cold --data-dir d"),
    (
        "restore s3://b/a --speed bulk --data-dir d",
        "tier archive restore s3://b/a --speed bulk --data-dir d",
    ),
    ("learner run --compare --data-dir d", "tier plan --compare --data-dir d"),
    ("bucket tiering b --live --data-dir d", "tier bucket b --live --data-dir d"),
    ("bucket archive b --allow --data-dir d", "tier archive rules b --allow --data-dir d"),
    ("status --data-dir d", "node status --data-dir d"),
    ("gc --data-dir d pause", "cluster --data-dir d gc pause"),
    ("group delete g --if-revision 3", "user --if-revision 3 group delete g"),
    ("share delete ann s --request-id r", "bucket share delete ann s --request-id r"),
    ("remote list --admin a --token-file t", "replication --admin a --token-file t remote list"),
    ("evacuate a --to b --data-dir d", "tier evacuate a --to b --data-dir d"),
    ("savings --stores --data-dir d", "costs --data-dir d savings --stores"),
    ("generate-trace --output f", "simulate generate-trace --output f"),
];

/// The arguments that the innermost command receives.
fn parsed(line: &str) -> Vec<String> {
    let words = Vec::from_iter(["vaultaire"].into_iter().chain(line.split(' ')));
    crate::parse(words.iter().map(Into::into).collect())
        .unwrap_or_else(|error| panic!("{line}: {error}"));

    let all = Cli::command().get_matches_from(words);
    let mut matches: &ArgMatches = &all;
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }

    // The names of groups begin with a capital letter.
    let names = matches.ids().map(|id| id.as_str()).filter(|id| id.starts_with(char::is_lowercase));
    let values = |id| format!("{id}: {:?}", Vec::from_iter(matches.get_raw(id).unwrap()));

    let mut arguments = Vec::from_iter(names.map(values));
    arguments.sort();
    arguments
}

#[test]
fn released_names_take_the_same_arguments_as_standard_names() {
    for (released, standard) in RENAMED {
        assert_eq!(parsed(released), parsed(standard), "{released}");
    }
}

#[test]
fn a_released_value_selects_the_same_side() {
    assert!(matches!(Side::from_str("store", false), Ok(Side::Source)));
}
