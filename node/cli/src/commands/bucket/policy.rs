//! `vaultaire bucket policy`: evaluates a bucket policy for a request locally, before it is sent to a cluster.

use std::path::PathBuf;

use clap::Subcommand;
use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::clock::SystemClock;
use vaultaire_proto::Clock;
use vaultaire_proto::policy::condition::{KMS_KEY_ID, SIGNER_ID_KEYS};
use vaultaire_proto::policy::{Decision, Facts, Policy, Principal, Request};
use vaultaire_proto::row::named_key;
use vaultaire_router::access::facts::user_arn;
use vaultaire_router::access::policy_text::with_one_account;
use vaultaire_router::http_date;

use crate::arguments::policy_file::{print_warnings, read_text};
use crate::output::{Output, print_note};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Evaluate a request against a bucket policy, and show the deciding statement.
    Check(Check),
}

#[derive(Debug, clap::Args)]
struct Check {
    /// The JSON policy file, or `-` for stdin.
    file: PathBuf,
    /// The bucket that the policy applies to.
    #[arg(long)]
    bucket: String,
    /// The action, such as s3:GetObject.
    #[arg(long)]
    action: String,
    /// The object's key, for actions on objects.
    #[arg(long)]
    key: Option<String>,
    /// The user who signs the request [default: anonymous].
    #[arg(long)]
    user: Option<String>,
    /// A condition key and its value, such as aws:SourceIp=192.0.2.1 (repeatable).
    #[arg(long = "context", alias = "with", value_name = "KEY=VALUE", value_parser = fact)]
    facts: Vec<(String, String)>,
}

#[derive(Serialize)]
struct Verdict<'a> {
    decision: &'static str,
    statement: Option<&'a str>,
    public: bool,
}

pub fn run(args: &Args, output: Output) -> Result<(), Error> {
    let Command::Check(check) = &args.command;
    let policy = Policy::parse(&with_one_account(&read_text(&check.file)?), &check.bucket)
        .map_err(|error| Error::Usage(error.to_string()))?;
    if let Err(error) = policy.check_new(true) {
        print_note(&format!("warning: a bucket would reject this policy: {error}"));
    }
    print_warnings(&policy);

    let principal = match &check.user {
        Some(name) => Principal::User { id: 0, name },
        None => Principal::Anonymous,
    };
    let resource = match &check.key {
        Some(key) => format!("arn:aws:s3:::{}/{key}", check.bucket),
        None => format!("arn:aws:s3:::{}", check.bucket),
    };
    let facts = facts_of(check, &policy);
    let request = Request { principal, action: &check.action, resource: &resource, facts: &facts };
    let (decision, statement) = match policy.decide(&request) {
        Decision::Allowed(name) => ("allow", Some(name)),
        Decision::Denied(name) => ("deny", Some(name)),
        Decision::Silent => ("none", None),
    };
    let verdict = Verdict { decision, statement, public: policy.is_public() };
    output.print(&verdict, || {
        let mut text = match (decision, statement) {
            ("allow", Some(name)) => format!("allowed by {name}"),
            (_, Some(name)) => format!("denied by {name}, even for the bucket owner"),
            (_, None) => "no statement matches, so the request needs an identity policy, an ACL or the ownership of the bucket".to_owned(),
        };
        if verdict.public {
            text += "\nthe policy is public: a bucket accepts it only if its Block Public Access settings allow that";
        }
        text
    })
}

/// The condition keys of the request. Warns about the keys of the policy that it lacks.
fn facts_of(check: &Check, policy: &Policy) -> Facts {
    let mut facts = Facts::new();
    for (key, value) in &check.facts {
        let values = facts.entry(key.to_ascii_lowercase()).or_default();
        values.push(value.clone());
        values.extend(key.eq_ignore_ascii_case(KMS_KEY_ID).then(|| named_key::arn_of(value)));
    }

    let now = SystemClock.now();
    let principal_type = if check.user.is_some() { "User" } else { "Anonymous" };
    let defaults = [
        ("aws:currenttime", Some(http_date::iso8601(now))),
        ("aws:epochtime", Some((now.0 / 1000).to_string())),
        ("aws:principaltype", Some(principal_type.to_owned())),
        ("aws:principalarn", check.user.as_deref().map(user_arn)),
        ("aws:username", check.user.clone()),
    ];
    for (key, value) in defaults {
        if let Some(value) = value {
            facts.entry(key.to_owned()).or_insert_with(|| vec![value]);
        }
    }

    let absent: Vec<&str> = policy.keys().filter(|key| !facts.contains_key(*key)).collect();
    if !absent.is_empty() {
        let keys = absent.join(", ");
        print_note(&format!(
            "note: the request has no {keys}; add values with --context KEY=VALUE"
        ));
    }

    // Without an ID, the user would count as anonymous.
    for key in SIGNER_ID_KEYS.into_iter().filter(|_| check.user.is_some()) {
        facts.entry(key.to_owned()).or_insert_with(|| vec!["0".to_owned()]);
    }
    facts
}

fn fact(text: &str) -> Result<(String, String), String> {
    let (key, value) =
        text.split_once('=').ok_or("write KEY=VALUE, such as aws:SourceIp=192.0.2.1")?;
    Ok((key.to_owned(), value.to_owned()))
}
