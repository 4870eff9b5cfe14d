//! The second half of `vaultaire cluster restore`: runs the node without clients, to relink copies that have moved,
//! salvage objects from *unknown* blobs (those that the restored metadata does not refer to), and check all
//! objects.

use std::net::{Ipv4Addr, SocketAddr};

use serde::Serialize;
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::error::Error;
use vaultaire_data::recovery::restored::Restored;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::settings::{Settings, Tls};
use vaultaire_server::start::node::Node;

use crate::client::reconcile::{self, Found};
use crate::client::{Client, Target, refused};
use crate::output::{Output, bare};

/// Data is stored before its commit. An older unknown blob belongs to an upload that was never acknowledged.
const COMMIT_DELAY_MAX_MS: u64 = 60 * 1000;

/// A node renews its log mirror every minute. A later blob shows that the node continued without one.
const MIRROR_PAUSE_MAX_MS: u64 = 75 * 1000;

const NOTES_MAX: usize = 20;
const NAMED_OBJECTS_MAX: usize = 1000;

#[derive(Debug, Default, Serialize)]
pub struct ObjectReport {
    pub relinked: u64,
    pub salvaged: u64,
    /// The first salvaged objects, as S3 URLs.
    pub salvaged_objects: Vec<String>,
    /// Objects whose newest content needs a decision.
    pub not_salvaged: u64,
    /// Copies that the metadata refers to, but that were not found.
    pub missing: u64,
    pub unreadable: u64,
    /// Versions without their master key, or with contradictory metadata.
    pub inconsistent: u64,
    pub unlisted_backends: u64,
    /// Blobs that the metadata does not refer to.
    pub unknown: u64,
    /// The unknown blobs that may hold acknowledged objects.
    pub unrecovered: u64,
    /// Open multipart uploads that may have been completed after the restored time. There can be more.
    pub open_uploads: u64,
    /// The bytes that would have to be read from cloud backends to relink more copies.
    pub unread_bytes: u64,
    pub deletions_paused: bool,
    /// Buckets whose lifecycle rules need confirmation.
    pub held_buckets: u64,
    /// The first reasons why an object may be missing.
    pub notes: Vec<String>,
}

pub async fn recover(
    mut settings: Settings,
    restored: &Restored,
    args: reconcile::Args,
) -> Result<ObjectReport, Error> {
    let private = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    settings.s3_addr = private;
    settings.admin_addr = private;
    settings.http_addr = private;
    settings.tls = Tls::Off;
    settings.is_restoring = true;

    let target = Target::local(&settings.data_dir);
    let node =
        Node::start(DataDir::lock(&settings.data_dir)?, settings, vaultaire_console::start).await?;
    let report = reconcile_and_salvage(&target, restored, args).await;
    node.stop().await?;
    report
}

async fn reconcile_and_salvage(
    target: &Target,
    restored: &Restored,
    args: reconcile::Args,
) -> Result<ObjectReport, Error> {
    let client = target.connect().await?;
    let mut found = Found::list(target, args, Output::Programs).await?;
    let mut report = ObjectReport { relinked: found.again, ..ObjectReport::default() };

    // While the mirror was written, no unknown blob belonged to an acknowledged object.
    let mirror_end = restored.replay.complete_until.plus_ms(MIRROR_PAUSE_MAX_MS);
    let is_mirrored = restored.replay.from_log_mirror && found.newest_unknown_ms <= mirror_end.0;

    // Uploads to a cloud also succeed while no disk can record the failure of the mirror.
    let has_unknown_in_cloud = restored.backends.iter().any(|one| one.is_cloud && one.unknown > 0);
    if found.unknown > 0 && (!is_mirrored || has_unknown_in_cloud) {
        let since_ms = restored.replay.complete_until.0.saturating_sub(COMMIT_DELAY_MAX_MS);
        for bucket in buckets(&client).await? {
            if let Err(error) = report.salvage(&client, &bucket, since_ms).await {
                report.note(format!("s3://{}: {error}", bare(&bucket.name)));
            }
        }

        found = Found::list(target, args, Output::Programs).await?;
        report.unrecovered = found.unrecovered + found.unexamined;
    }

    // The completion of an upload stores no blob, so nothing but the open upload hints at its object.
    if !is_mirrored {
        for bucket in buckets(&client).await? {
            report.count_open_uploads(&client, &bucket).await?;
        }
    }

    report.missing = found.missing;
    report.unreadable = found.unreadable;
    report.inconsistent = found.inconsistent;
    report.unlisted_backends = found.unlisted;
    report.unknown = found.unknown;
    report.unread_bytes = found.unread_bytes;

    let is_settled = report.is_complete()
        && report.unknown == 0
        && restored.doubts.is_empty()
        && !restored.has_new_keys;
    if is_settled {
        let request = admin::LetUnknownGoRequest {
            unknown_max: Some(0),
            has_all_changes: is_mirrored,
            ..Default::default()
        };
        report.held_buckets = client.call(request).await?.held_buckets;
    }
    report.deletions_paused = !is_settled;
    Ok(report)
}

impl ObjectReport {
    pub fn is_complete(&self) -> bool {
        [
            self.not_salvaged,
            self.missing,
            self.unreadable,
            self.inconsistent,
            self.unlisted_backends,
            self.unrecovered,
            self.open_uploads,
        ] == [0; 7]
    }

    async fn count_open_uploads(
        &mut self,
        client: &Client,
        bucket: &admin::Bucket,
    ) -> Result<(), Error> {
        let request = admin::ListOpenUploadsRequest { bucket: bucket.name.clone() };
        let admin::ListOpenUploadsResponse { keys, is_truncated } = client.call(request).await?;

        if is_truncated {
            // The unlisted uploads count as one, so that the report is never complete without them.
            self.open_uploads += 1;
            self.note(format!(
                "s3://{}: more multipart uploads are open than this report counts; list them with \
                 `aws s3api list-multipart-uploads`",
                bare(&bucket.name)
            ));
        }
        for key in keys {
            let url = format!("s3://{}/{key}", bare(&bucket.name));
            self.open_uploads += 1;
            self.note(format!("{}: a multipart upload is open", url.escape_debug()));
        }
        Ok(())
    }

    async fn salvage(
        &mut self,
        client: &Client,
        bucket: &admin::Bucket,
        since_ms: u64,
    ) -> Result<(), Error> {
        let request = admin::SalvageRequest {
            bucket: bucket.name.clone(),
            // A blob's label does not show whether its upload was acknowledged, so ambiguous keys are left to the
            // operator.
            unambiguous_only: true,
            written_since_ms: since_ms,
            ..Default::default()
        };

        let mut objects = client.call(request).await?;
        while let Some(object) = objects.message().await.map_err(refused)? {
            let url = format!("s3://{}/{}", bare(&bucket.name), object.key);
            if object.refusal.is_empty() {
                self.salvaged += 1;
                if self.salvaged_objects.len() < NAMED_OBJECTS_MAX {
                    self.salvaged_objects.push(url.clone());
                }
            }
            if object.is_unrecovered {
                self.not_salvaged += 1;
                self.note(format!("{}: {}", url.escape_debug(), object.refusal));
            }
        }
        Ok(())
    }

    fn note(&mut self, text: String) {
        if self.notes.len() < NOTES_MAX {
            self.notes.push(text);
        }
    }
}

/// The buckets whose objects the cluster stores itself.
async fn buckets(client: &Client) -> Result<Vec<admin::Bucket>, Error> {
    let mut buckets = Vec::new();
    let mut page_token = String::new();

    loop {
        let page =
            client.call(admin::ListBucketsRequest { page_token, ..Default::default() }).await?;
        buckets.extend(
            page.buckets.into_iter().filter(|bucket| bucket.is_owned || !bucket.is_adopted),
        );
        if page.next_page_token.is_empty() {
            return Ok(buckets);
        }
        page_token = page.next_page_token;
    }
}
