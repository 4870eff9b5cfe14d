//! The options and implementation that `vaultaire bucket quota` and `vaultaire user quota` share.

use bytesize::ByteSize;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_identity::quotas::Usage;
use vaultaire_proto::row::quota::Quota;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::output::{Output, bare, bytes};

/// What to change. Nothing: the quota is only shown.
#[derive(Debug, clap::Args)]
pub struct Args {
    pub name: String,
    /// The maximum total size of all versions, such as 500GiB.
    #[arg(long)]
    size: Option<ByteSize>,
    /// The maximum number of objects.
    #[arg(long)]
    objects: Option<u64>,
    /// Remove the quota.
    #[arg(long, conflicts_with_all = ["size", "objects"])]
    none: bool,
}

/// Shows or replaces the quota of something in a collection of the admin API.
pub async fn run(
    args: Args,
    collection: &str,
    target: &Target,
    output: Output,
) -> Result<(), Error> {
    let client = target.connect().await?;
    let name = format!("{collection}{}", args.name);
    let changes = args.none || args.size.is_some() || args.objects.is_some();
    let quota = match changes {
        true => {
            let size_bytes_max = args.size.map(|size| size.as_u64());
            let request =
                admin::SetQuotaRequest { name, size_bytes_max, objects_max: args.objects };
            client.call(request).await?.quota
        }
        false => {
            let request = admin::GetQuotaRequest { name };
            client.call(request).await?.quota
        }
    };
    let quota = quota.unwrap_or_default();
    let limits = Quota { size_bytes: quota.size_bytes_max, objects: quota.objects_max };
    let usage = Usage { size_bytes: quota.size_bytes, objects: quota.objects };
    let percent = usage.percent_of(limits);
    let value = json!({
        "name": bare(&quota.name),
        "size_bytes": quota.size_bytes,
        "size_bytes_max": quota.size_bytes_max,
        "objects": quota.objects,
        "objects_max": quota.objects_max,
        "used_percent": percent,
    });
    output.print(&value, || {
        let of = |limit: Option<String>| match limit {
            Some(limit) => format!(" of {limit}"),
            None => ", no limit".to_owned(),
        };
        let used = percent.map(|percent| format!("\nused     {percent} %")).unwrap_or_default();
        format!(
            "size     {}{}\nobjects  {}{}{used}",
            bytes(quota.size_bytes),
            of(quota.size_bytes_max.map(bytes)),
            quota.objects,
            of(quota.objects_max.map(|limit| limit.to_string())),
        )
    })
}
