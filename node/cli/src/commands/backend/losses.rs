//! `vaultaire backend losses`: lists the objects that have no other copy in the cluster than on one backend.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BACKENDS;

use crate::client::{Client, refused};
use crate::output::{Output, bytes, table};

/// How many blobs are listed; all are counted.
pub const LOSSES_MAX: usize = 1000;

/// A number of blobs, and their size.
#[derive(Clone, Copy, Default)]
struct Sum {
    count: u64,
    size_bytes: u64,
}

/// The blobs that have no copy elsewhere in the cluster.
#[derive(Default)]
struct Losses {
    /// The first blobs that no other region is known to have. `lost` counts all of them.
    listed: Vec<admin::Loss>,
    lost: Sum,
    /// How many of these another region may have. `doubt` says why that is uncertain, for the first one.
    doubtful: u64,
    doubt: String,
    /// The blobs that another region has, by remote.
    in_regions: BTreeMap<String, Sum>,
    /// None: the node's release checks no copies.
    summary: Option<admin::LossSummary>,
}

impl Losses {
    fn add(&mut self, loss: admin::Loss) {
        if loss.summary.is_some() {
            self.summary = loss.summary;
            return;
        }

        let sum = match loss.remote.is_empty() {
            true => &mut self.lost,
            false => self.in_regions.entry(loss.remote.clone()).or_default(),
        };
        sum.count += 1;
        sum.size_bytes = sum.size_bytes.saturating_add(loss.size_bytes);
        self.doubtful += u64::from(!loss.doubt.is_empty());
        if self.doubt.is_empty() {
            self.doubt.clone_from(&loss.doubt);
        }
        if loss.remote.is_empty() && self.listed.len() < LOSSES_MAX {
            self.listed.push(loss);
        }
    }

    fn text(&self, name: &str) -> String {
        let Sum { count, size_bytes } = self.lost;
        let mut lines = vec![match count {
            0 if self.summary == Some(admin::LossSummary::default()) => {
                format!("every existing object on backend {name} has a copy elsewhere")
            }
            0 => format!("no blob on backend {name} is known to lack a copy elsewhere"),
            _ => format!(
                "{}\n{count} blob(s), {}, have no copy elsewhere",
                self.table(),
                bytes(size_bytes)
            ),
        }];
        if self.doubtful > 0 {
            let Self { doubtful, doubt, .. } = self;
            lines.push(format!("do not delete the {doubtful} marked `?`: {doubt}"));
        }
        lines.extend(self.in_regions.iter().map(|(remote, sum)| {
            format!(
                "{remote} has {} blob(s), {}, that have no other copy here; they are recovered \
                 from there once this backend is removed with --lost and another backend accepts writes",
                sum.count,
                bytes(sum.size_bytes)
            )
        }));
        match self.summary.map(|summary| summary.unchecked_blobs) {
            Some(0) => {}
            Some(blobs) => lines.push(format!(
                "the other copies of {blobs} blob(s) were NOT CHECKED; --check-all reads all of them"
            )),
            None => lines.push("this node's release does not check the other copies".to_owned()),
        }
        if let Some(blobs @ 1..) = self.summary.map(|summary| summary.size_only_blobs) {
            lines.push(format!(
                "the other copies of {blobs} blob(s) are in a cloud or an archive, and were checked only by size"
            ));
        }
        if count > 0 && name.contains('#') {
            lines.push(format!(
                "if the backend is a disk that can still be read, run `vaultaire backend recover {name} --from DIRECTORY`"
            ));
        }
        lines.join("\n")
    }

    fn table(&self) -> String {
        let rows = self.listed.iter().map(|loss| {
            let of = version_or_upload(loss);
            let doubt = if loss.doubt.is_empty() { "" } else { "?" }.to_owned();
            vec![loss.bucket.clone(), loss.object_key.clone(), of, bytes(loss.size_bytes), doubt]
        });
        let list = table(&["BUCKET", "KEY", "VERSION", "SIZE", ""], rows);
        match usize::try_from(self.lost.count).unwrap_or(usize::MAX) - self.listed.len() {
            0 => list,
            more => format!("{list}\nand {more} more"),
        }
    }
}

pub fn version_or_upload(loss: &admin::Loss) -> String {
    if loss.upload_id.is_empty() {
        loss.version_id.clone()
    } else {
        format!("upload {}", loss.upload_id)
    }
}

/// `remark` is the name and the value of a further field.
pub fn to_json(loss: &admin::Loss, (field, remark): (&str, &str)) -> Value {
    json!({
        "bucket": loss.bucket,
        "key": loss.object_key,
        "version_id": loss.version_id,
        "upload_id": loss.upload_id,
        "size_bytes": loss.size_bytes,
        field: remark,
    })
}

pub async fn list(
    client: Client,
    output: Output,
    name: &str,
    check_all: bool,
) -> Result<(), Error> {
    let request = admin::ListLossesRequest {
        name: format!("{BACKENDS}{name}"),
        check_all,
        with_summary: true,
    };
    let activity = output.activity("checking copies");
    let mut stream = client.call(request).await?;
    let mut found = Losses::default();

    while let Some(loss) = stream.message().await.map_err(refused)? {
        found.add(loss);
        if !activity.is_hidden() {
            activity.set_message(format!("; {} blob(s) have no other copy", found.lost.count));
        }
    }
    drop(activity);

    let value = json!({
        "backend": name,
        "count": found.lost.count,
        "size_bytes": found.lost.size_bytes,
        "doubtful": found.doubtful,
        "unchecked": found.summary.map(|summary| summary.unchecked_blobs),
        "checked_by_size": found.summary.map(|summary| summary.size_only_blobs),
        "losses": found.listed.iter().map(|loss| to_json(loss, ("doubt", &loss.doubt))).collect::<Vec<_>>(),
        "in_regions": found.in_regions.iter().map(|(remote, sum)| json!({
            "remote": remote,
            "count": sum.count,
            "size_bytes": sum.size_bytes,
        })).collect::<Vec<_>>(),
    });
    output.print(&value, || found.text(name))
}
