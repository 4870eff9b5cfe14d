//! The command line: its top-level commands, and the exit codes.
//!
//! The modules are in layers. `commands` has a module for each command. Below it, `process` runs a node,
//! `arguments` parses shared options, `client` calls the admin API, and `output` prints.

pub mod commands;
mod aliases;
pub mod help;

pub mod process;
pub mod arguments;
pub mod client;
pub mod installation;
pub mod dev_directory;
pub mod runtime;
pub mod output_files;
mod applied;
pub mod output;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use vaultaire_cluster::error::{Error, Exit};
use vaultaire_proto::planted::{self, NotBuilt};

use crate::client::Target;
use crate::commands::{
    access_key, adopt, analytics, audit, backend, backup, cluster, completions, config, console,
    costs, dev, encryption, info, man, migrate, node, operations, replication, role, server, setup,
    simulate, site, tier, user, verify,
};
use crate::output::Output;
use crate::output::failure::Failure;
use crate::runtime::{run_command, run_node};

/// The environment variable that names a deliberate bug, for tests that must find it.
const PLANT: &str = "VAULTAIRE_PLANT";

const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  the command failed, or a check found a problem
  2  invalid usage
  3  no node is running at the given address or data directory";

/// An S3 storage router: one endpoint in front of many storage backends.
#[derive(Debug, Parser)]
#[command(name = "vaultaire", version, after_help = EXIT_CODES)]
struct Cli {
    /// Print output as JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a local development server with generated credentials.
    Dev(dev::Args),
    /// Set up and start the installed node, or apply changes of its configuration.
    Setup(Box<setup::Args>),
    /// Start a server node.
    Server(server::Args),
    /// Validate a configuration file.
    Config(config::Args),
    /// Show the health of all nodes in the cluster.
    Info(Target),
    /// Print a one-time sign-in link for the web console.
    Console(console::Args),
    /// Check the integrity of stored data against the metadata.
    Verify(verify::Args),
    /// List, wait for or cancel long-running operations.
    Operations(operations::Args),
    /// Show the audit log of configuration changes and object deletions.
    Audit(audit::Args),
    /// Manage buckets, their rules, share links, webhooks and functions.
    Bucket(aliases::BucketArgs),
    /// Manage users, groups and their permissions.
    User(user::Args),
    /// Manage access keys.
    #[command(alias = "key")]
    AccessKey(access_key::Args),
    /// Manage roles that clients assume through STS, and their sessions.
    Role(role::Args),
    /// Manage server-side encryption keys.
    #[command(alias = "keys")]
    Encryption(encryption::Args),
    /// Estimate savings and compare tiering policies from an access log or inventory.
    Simulate(Box<simulate::CommandLine>),
    /// Manage storage tiers, automatic tiering and archives.
    Tier(tier::Args),
    /// Show monthly storage costs by bucket or prefix, savings and prices.
    Costs(costs::Args),
    /// Export inventories, access logs and costs for SQL.
    #[command(subcommand)]
    Analytics(analytics::Command),
    /// Create a cluster, manage its members, and restore or recover it.
    Cluster(cluster::Args),
    /// Show the status and the background workers of one node.
    #[command(subcommand)]
    Node(node::Command),
    /// List, test, drain and remove storage backends.
    Backend(backend::Args),
    /// Create and list backups of cluster metadata and keys.
    Backup(backup::Args),
    /// Replicate buckets, users and policies between sites.
    Site(site::Args),
    /// Manage the replication of single buckets to other regions.
    Replication(replication::Args),
    /// Migrate the buckets, settings and identities of a MinIO or another S3 server.
    Migrate(Box<migrate::Args>),
    /// Serve an existing bucket of another provider in place, or migrate it.
    Adopt(Box<adopt::Args>),
    /// Stop serving an adopted bucket. Its objects remain in the source bucket.
    Unadopt(adopt::UnadoptArgs),
    /// Print a shell completion script.
    Completions(completions::Args),
    /// Write man pages to a directory.
    Man(man::Args),
    #[command(flatten)]
    Alias(aliases::Command),
}

pub fn main() -> ExitCode {
    vaultaire_cluster::peer::install_tls_provider();
    let mut words = Vec::from_iter(std::env::args_os());
    // MinIO's image also accepts a command that begins with the program's name.
    if matches!(&words[..], [_, program, command, ..] if program == "minio" && command == "server")
    {
        words.remove(1);
    }

    let wants_json = words.iter().any(|word| word == "--json");
    let cli = match parse(words) {
        Ok(cli) => cli,
        Err(error) => return refuse_command_line(&error, Output::new(wants_json)),
    };

    let output = Output::new(cli.json);
    let Err(error) = plant().and_then(|()| dispatch(cli)) else { return ExitCode::SUCCESS };

    let failure = Failure::of(&error);
    failure.print();
    if let Some(report) = applied::report() {
        output::print_note(&report);
    }
    failure.print_json(output);
    ExitCode::from(error.exit() as u8)
}

fn refuse_command_line(error: &clap::Error, output: Output) -> ExitCode {
    // Clap also returns the help and the version as errors.
    if !error.use_stderr() || error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        error.exit();
    }

    // If stderr is closed, the error cannot be reported.
    let _ = error.print();
    Failure::of_command_line(error).print_json(output);
    ExitCode::from(Exit::Usage as u8)
}

fn parse(words: Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut command = help::grouped(Cli::command());
    let matches = command.try_get_matches_from_mut(&words).map_err(|error| {
        let words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into()).collect();
        help::with_tip(error, &command, &words)
    })?;
    Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
}

/// Enables a deliberate bug in this process. Release builds refuse, since they contain none.
fn plant() -> Result<(), Error> {
    let Ok(name) = std::env::var(PLANT) else { return Ok(()) };
    let planted = name.parse().map_err(Error::Usage)?;
    planted::plant(planted).map_err(|NotBuilt| {
        Error::Usage(format!(
            "{PLANT} is set, but this build does not support fault injection; unset it"
        ))
    })
}

fn dispatch(cli: Cli) -> Result<(), Error> {
    let output = Output::new(cli.json);
    match cli.command {
        Command::Dev(args) => run_node(|| dev::run(args, output)),
        Command::Server(args) => run_node(|| server::run(args, output)),
        Command::Setup(args) => run_command(setup::run(*args, output)),
        Command::Config(args) => run_command(config::run(args, output)),
        Command::Info(target) => run_command(info::run(target, output)),
        Command::Console(args) => run_command(console::run(args, output)),
        Command::Verify(args) => run_command(verify::run(args, output)),
        Command::Operations(args) => run_command(operations::run(args, output)),
        Command::Audit(args) => run_command(audit::run(args, output)),
        Command::User(args) => run_command(user::run(args, output)),
        Command::AccessKey(args) => run_command(access_key::run(args, output)),
        Command::Role(args) => run_command(role::run(args, output)),
        Command::Encryption(args) => run_command(encryption::run(args, output)),
        Command::Tier(args) => run_command(tier::run(args, output)),
        Command::Costs(args) => run_command(costs::run(args, output)),
        Command::Analytics(args) => run_command(analytics::run(args, output)),
        Command::Cluster(args) => run_command(cluster::run(args, output)),
        Command::Node(args) => run_command(node::run(args, output)),
        Command::Backend(args) => run_command(backend::run(args, output)),
        Command::Backup(args) => run_command(backup::run(args, output)),
        Command::Site(args) => run_command(site::run(args, output)),
        Command::Replication(args) => run_command(replication::run(args, output)),
        Command::Bucket(args) => run_command(aliases::run_bucket(args, output)),
        Command::Migrate(args) => run_command(migrate::run(*args, output)),
        Command::Adopt(args) => run_command(adopt::run(*args, output)),
        Command::Unadopt(args) => run_command(adopt::unadopt(args, output)),
        Command::Simulate(line) => simulate::run(&line, output),
        Command::Completions(args) => completions::run(&args, Cli::command()),
        Command::Man(args) => man::run(&args, Cli::command()),
        Command::Alias(command) => run_command(aliases::run(command, output)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_well_formed_and_takes_json() {
        let command = Cli::command();
        command.clone().debug_assert();
        for line in [
            "vaultaire dev --json --s3-addr 127.0.0.1:0 --tls",
            "vaultaire server --config f.toml",
            "vaultaire setup --name n2 --disk /a --disk /b --member n1 --token t --json",
            "vaultaire cluster token --replace n2",
            "vaultaire node status --json",
            "vaultaire bucket create photos --owner alice --json",
            "vaultaire access-key create --name alice --json --data-dir d",
            "vaultaire access-key delete VTA --admin http://127.0.0.1:9001 --token-file t",
            "vaultaire encryption export keys.json --json",
            "vaultaire encryption decrypt blob --keys keys.json --output plain",
            "vaultaire user policy alice --file read.json",
            "vaultaire user groups alice readers writers",
            "vaultaire user group delete readers",
            "vaultaire backend check hot",
            "vaultaire backend allow-deletions hot --json",
            "vaultaire cluster init --config f.toml",
            "vaultaire cluster join --config f.toml --member host:9003 --token-file t --learner",
            "vaultaire cluster token --json --data-dir d",
            "vaultaire cluster remove 3 --wait",
            "vaultaire cluster gc pause --json",
            "vaultaire cluster token --reusable --valid 2h",
            "vaultaire cluster recover --config f.toml --abandon 2,3",
            "vaultaire cluster restore b --config f.toml --passphrase-file p --as-node n1",
            "vaultaire backup create b --passphrase-file p",
            "vaultaire backup list --json",
            "vaultaire cluster reconcile --discard 7 --json",
            "vaultaire tier list --json",
            "vaultaire tier price cold GLACIER_IR",
            "vaultaire tier move s3://photos/a.jpg --to cold --wait",
            "vaultaire tier move s3://photos/2023/ --prefix --to cold --dry-run --json",
            "vaultaire tier bucket photos --tiers hot,cold --live --risk 1month",
            "vaultaire costs savings --bucket photos --json",
            "vaultaire costs savings --stores",
            "vaultaire costs savings --bill report.csv --bill-tier cold --bill-bucket acme-cold",
            "vaultaire tier plan --compare",
            "vaultaire tier explain s3://photos/a.jpg",
            "vaultaire simulate --cluster --policies stay",
            "vaultaire tier archive rules photos --allow --auto-restore on --days 3 --wait 5m",
            "vaultaire tier archive restore s3://photos/2013/ --prefix --speed bulk --json",
            "vaultaire tier evacuate hot --to cold --dry-run --json",
            "vaultaire bucket export photos --folder out --json",
            "vaultaire bucket export photos --to away --config away.toml --prefix 2026/",
            "vaultaire tier verify-manifest hot-to-cold.jsonl --config f.toml",
            "vaultaire operations --json",
            "vaultaire operations wait nodes/4",
            "vaultaire verify --json --no-checksums",
            "vaultaire simulate --log f.csv --policies stay,break-even --json",
            "vaultaire simulate --log logs --inventory lists --seed 7",
            "vaultaire simulate generate-trace --class web,iot --objects 9 --output f.csv --json",
            "vaultaire bucket lifecycle preview photos --days 30 --json",
            "vaultaire bucket lifecycle confirm photos",
            "vaultaire bucket quota photos --size 500GiB --objects 1000 --json",
            "vaultaire user quota alice --none",
            "vaultaire bucket webhook set thumbnails --url https://example.com/hook --bearer-file t",
            "vaultaire bucket webhook list --json",
            "vaultaire role set etl --policy p.json --trust-user alice --max-duration 12h",
            "vaultaire role set ci --policy - --trust-issuer https://a.example --audience s3 --subject a:*",
            "vaultaire role session revoke --role etl",
            "vaultaire encryption key create pay --vault-url https://a.example --vault-token-file t",
            "vaultaire tier explain --records f.jsonl --key photos/a --json",
            "vaultaire costs prices diff builtin f.toml",
            "vaultaire config check f.toml",
            "vaultaire completions bash",
            "vaultaire man pages",
            "vaultaire migrate https://a.example --access-key k --secret-key-file s --cut-over --json",
            "vaultaire node workers --json",
        ] {
            let parsed = command.clone().try_get_matches_from(line.split(' '));
            assert!(parsed.is_ok(), "{line}: {:?}", parsed.err());
        }
    }
}
