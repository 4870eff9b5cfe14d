//! Changes of a backend's state, and the list of what would be lost with it.

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_server::admin;
use vaultaire_server::grpc::names::BACKENDS;

use super::fields::{state, to_json};
use crate::client::{Client, Target, refused};
use crate::operations;
use crate::output::{Output, bare, bytes, table};

/// How many losses are listed; all are counted.
const LOSSES_MAX: usize = 1000;

/// How a change is to be carried out.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ChangeOptions {
    /// Check whether it can be done, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Wait until nothing is left there.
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
    let changed = client.call(request).await?;
    let admin::ChangeBackendResponse { backend, operation } = changed;
    let mut backend = backend.unwrap_or_default();
    if options.wait {
        backend = wait_until_empty(&client, output, (backend, operation)).await?;
    }
    output.print(&to_json(&backend), || summary(&backend, to, options))
}

fn summary(backend: &admin::Backend, to: admin::BackendChange, options: ChangeOptions) -> String {
    let name = bare(&backend.name);
    let holds = format!("{} blob(s), {}", backend.live_blobs, bytes(backend.live_bytes));
    if options.dry_run {
        return format!("this can be done; backend {name} is {} and holds {holds}", state(backend));
    }
    match to {
        admin::BackendChange::Drain if backend.live_blobs == 0 => format!(
            "backend {name} is empty: `vaultaire backend remove {name}` forgets it, after its section is out of the configuration"
        ),
        admin::BackendChange::Drain => format!(
            "backend {name} takes nothing new, and {holds} are moved elsewhere; `vaultaire backend list` shows what is left"
        ),
        admin::BackendChange::Activate => format!("backend {name} takes new objects again"),
        admin::BackendChange::Lose => format!(
            "backend {name} is lost: {holds} are copied again from other copies; `vaultaire backend losses {name}` lists what has none"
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

pub async fn losses(client: Client, output: Output, name: &str) -> Result<(), Error> {
    let request = admin::ListLossesRequest { name: format!("{BACKENDS}{name}") };
    let mut stream = client.call(request).await?;
    let (mut listed, mut count, mut size_bytes) = (Vec::new(), 0_u64, 0_u64);
    while let Some(loss) = stream.message().await.map_err(refused)? {
        count += 1;
        size_bytes = size_bytes.saturating_add(loss.size_bytes);
        if listed.len() < LOSSES_MAX {
            listed.push(loss);
        }
    }
    let value = json!({
        "backend": name,
        "count": count,
        "size_bytes": size_bytes,
        "losses": listed.iter().map(|loss| json!({
            "bucket": loss.bucket,
            "key": loss.object_key,
            "version_id": loss.version_id,
            "upload_id": loss.upload_id,
            "size_bytes": loss.size_bytes,
        })).collect::<Vec<_>>(),
    });
    output.print(&value, || {
        if count == 0 {
            return format!("everything on backend {name} has a copy elsewhere");
        }
        let rows = listed.iter().map(|loss| {
            let of = match loss.upload_id.is_empty() {
                true => loss.version_id.clone(),
                false => format!("upload {}", loss.upload_id),
            };
            vec![loss.bucket.clone(), loss.object_key.clone(), of, bytes(loss.size_bytes)]
        });
        let list = table(&["BUCKET", "KEY", "VERSION", "SIZE"], rows);
        let more = match usize::try_from(count).unwrap_or(usize::MAX) - listed.len() {
            0 => String::new(),
            more => format!("\nand {more} more"),
        };
        format!("{list}{more}\n{count} blob(s), {}, have no copy elsewhere", bytes(size_bytes))
    })
}
