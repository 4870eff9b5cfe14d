//! The `vaultaire backend` subcommands that change a backend's state, such as draining and removing it.

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BACKENDS;

use crate::client::operations;
use crate::client::{Client, Target};
use crate::output::backends::{state, to_json};
use crate::output::{Output, bare, bytes};

/// How a change is to be carried out.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ChangeOptions {
    /// Validate the request without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Wait until the backend is empty.
    #[arg(long, conflicts_with = "dry_run")]
    pub wait: bool,
}

pub fn request(name: &str, to: admin::BackendChange) -> admin::ChangeBackendRequest {
    admin::ChangeBackendRequest {
        name: format!("{BACKENDS}{name}"),
        change: to.into(),
        ..admin::ChangeBackendRequest::default()
    }
}

pub async fn change(
    target: &Target,
    output: Output,
    mut request: admin::ChangeBackendRequest,
    options: ChangeOptions,
) -> Result<(), Error> {
    request.validate_only = options.dry_run;
    let to = request.change();
    let client = target.connect().await?;
    let changed = output.while_showing("checking the backend", client.call(request)).await?;
    let admin::ChangeBackendResponse { backend, operation } = changed;
    let mut backend = backend.unwrap_or_default();
    if options.wait {
        backend = wait_until_empty(&client, output, (backend, operation)).await?;
    }
    output.print(&to_json(&backend), || summary(&backend, to, options))
}

/// A section with a list of paths has other disks too, so only this disk's path must be removed.
fn removal_from_configuration(backend: &admin::Backend) -> String {
    if backend.path.is_empty() {
        return "delete its section from the configuration".to_owned();
    }

    let tier = bare(&backend.tier);
    format!("take {} out of [backends.{tier}] and restart its node", backend.path)
}

fn summary(backend: &admin::Backend, to: admin::BackendChange, options: ChangeOptions) -> String {
    let name = bare(&backend.name);
    let holds = format!("{} blob(s), {}", backend.live_blobs, bytes(backend.live_bytes));
    if options.dry_run {
        return format!(
            "dry run succeeded; backend {name} is {} and holds {holds}",
            state(backend)
        );
    }
    match to {
        admin::BackendChange::Drain if backend.live_blobs == 0 => format!(
            "backend {name} is empty. Keep it configured until `vaultaire backend remove {name} \
             --dry-run` succeeds, because backups or a recovery may still need it. Then {}, and run \
             `vaultaire backend remove {name}`",
            removal_from_configuration(backend)
        ),
        admin::BackendChange::Drain => format!(
            "backend {name} is draining: {holds} are being moved to other backends; \
             `vaultaire backend list` shows what remains"
        ),
        admin::BackendChange::Activate => format!("backend {name} accepts new objects again"),
        admin::BackendChange::Lose if backend.kind != "disk" => format!(
            "backend {name} is marked as lost: {holds} are being rebuilt from other copies or \
             regions; `vaultaire backend losses {name}` lists objects without an intact copy. Do \
             not delete what remains of its data. For a replacement, configure an empty bucket or \
             prefix, and restart the nodes"
        ),
        admin::BackendChange::Lose => format!(
            "backend {name} is marked as lost: {holds} are being rebuilt from other copies or \
             regions; `vaultaire backend losses {name}` lists objects without an intact copy. The \
             other copies may not all have been checked: before you erase a disk that can be read \
             again, run `vaultaire backend recover {name} --from DIRECTORY`. An empty replacement \
             disk becomes a new backend when its node restarts"
        ),
        admin::BackendChange::Remove => format!("backend {name} is removed"),
        admin::BackendChange::Unspecified => String::new(),
    }
}

/// Waits until the backend is empty, and returns its final state.
async fn wait_until_empty(
    client: &Client,
    output: Output,
    (backend, operation): (admin::Backend, String),
) -> Result<admin::Backend, Error> {
    operations::wait(client.clone(), output, &operation).await?;
    let request = admin::ListBackendsRequest::default();
    let listed = client.call(request).await?.backends;
    let now = listed.into_iter().find(|listed| listed.backend_id == backend.backend_id);
    // A lost backend is removed once it is empty.
    Ok(now.unwrap_or(admin::Backend { live_blobs: 0, live_bytes: 0, ..backend }))
}
