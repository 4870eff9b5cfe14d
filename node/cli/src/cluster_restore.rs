//! `vaultaire cluster restore`: a backup becomes a cluster of one node.

use std::path::PathBuf;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_data::recovery::restored::{RestoreRequest, Restored, restore};
use vaultaire_server::start::environment;

use crate::applied;
use crate::backup::passphrase;
use crate::client::Target;
use crate::offline::StoppedNode;
use crate::output::{Output, table, time};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A backup from `vaultaire backup create`, or `-` for stdin.
    backup: PathBuf,
    /// The configuration file of the node to restore. Its data directory must be empty
    /// [default: VAULTAIRE_CONFIG, or a server without a configuration file in --data-dir].
    #[arg(long)]
    config: Option<PathBuf>,
    /// A file containing the passphrase of the backup.
    #[arg(long)]
    passphrase_file: PathBuf,
    /// The name of the original node whose identity and disks this node takes over [default: the
    /// name in the configuration file].
    #[arg(long, value_name = "NAME")]
    as_node: Option<String>,
    /// The cloud backends to take over, such as warm,cold. The original cluster can no longer use
    /// them.
    #[arg(long, value_name = "BACKENDS", value_delimiter = ',')]
    take_over: Vec<String>,
}

pub async fn run(args: Args, target: &Target, output: Output) -> Result<(), Error> {
    let node = StoppedNode::new(args.config, target);
    let settings = node.settings()?;
    let request = RestoreRequest {
        backup: args.backup,
        passphrase: passphrase(&args.passphrase_file)?,
        name: args.as_node,
        taken_over: args.take_over,
    };

    if node.config.is_none() {
        environment::accept_backend_folder(&settings.data_dir)?;
    }
    let restored = restore(&settings, &request).await?;
    applied::record(format!("restore the backup into {}", settings.data_dir.display()));

    if node.config.is_none() {
        environment::allow_no_config(&settings.data_dir)?;
    }

    let backends = restored.backends.iter().map(|backend| {
        json!({
            "backend": backend.name,
            "found": backend.found,
            "missing": backend.missing,
            "unknown": backend.unknown,
            "problem": backend.problem,
        })
    });
    let value = json!({
        "node": restored.node.0,
        "generation": restored.generation,
        "taken_at_ms": restored.taken_at.0,
        "changed_at_ms": restored.changed.0,
        "replayed_entries": restored.replayed,
        "backends": backends.collect::<Vec<_>>(),
    });
    output.print(&value, || text(&restored, &node))
}

fn text(restored: &Restored, node: &StoppedNode) -> String {
    let rows = restored.backends.iter().map(|backend| {
        let counts =
            [backend.found, backend.missing, backend.unknown].map(|count| count.to_string());
        let mut cells = vec![backend.name.clone()];
        cells.extend(counts);
        cells.push(backend.problem.clone());
        cells
    });
    let other_nodes = if node.config.is_some() {
        "Other nodes must join again, each with a new `data_dir`; their disks keep their data. "
    } else {
        ""
    };
    format!(
        "{}\n\nRestored node {} of the cluster as it was at {}. Access keys, policies and locks \
         are also as of that time, including any that were revoked later: review \
         `vaultaire access-key list`. Start the node with\n\n  \
         {}\n\n\
         {other_nodes}Garbage collection is paused on all backends until you have reviewed the unknown \
         blobs:\n\n  vaultaire catalog reconcile",
        table(&["BACKEND", "FOUND", "MISSING", "UNKNOWN", "PROBLEM"], rows),
        restored.node,
        time(restored.changed.0),
        node.start_command(),
    )
}
