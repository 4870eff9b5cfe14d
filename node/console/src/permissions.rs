//! Predicts what a user may do in a bucket, so that pages offer only controls that work.
//!
//! The router's access check gives the answers. It runs again when a control is used.

use futures::future::try_join_all;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::row::Bucket;
use vaultaire_router::operation::S3Operation;
use vaultaire_runtime::grpc::names::{self, BUCKETS};

use crate::html::words::folder_of;
use crate::problem::{PageResult, Problem};
use crate::request::PageRequest;
use crate::s3::S3;
use crate::s3::lists::{Listed, SHOWN_MAX};
use crate::visit::Visit;

const CHECKS_AT_ONCE: usize = 32;

pub struct Permissions<'a> {
    s3: &'a S3,
    pub bucket: Bucket,
}

impl<'a> Permissions<'a> {
    /// For the user and the bucket of a page.
    pub async fn of(visit: &'a Visit<'_>) -> PageResult<Self> {
        Self::on(visit, &visit.s3, visit.bucket()).await
    }

    pub async fn on(request: &PageRequest, s3: &'a S3, bucket: &str) -> PageResult<Self> {
        let bucket =
            names::find_any_bucket(&request.console.admin.proposer, &format!("{BUCKETS}{bucket}"))
                .await?;
        Ok(Self { s3, bucket })
    }

    pub async fn on_bucket(&self, operation: S3Operation) -> PageResult<bool> {
        Ok(self.s3.0.refusal(operation, &self.bucket, None).await?.is_none())
    }

    /// Whether the versions in a folder may be listed.
    pub async fn lists_versions(&self, prefix: &str) -> PageResult<bool> {
        let max_keys = SHOWN_MAX.to_string();
        let query = [("prefix", prefix), ("delimiter", "/"), ("max-keys", max_keys.as_str())];
        let refusal = self
            .s3
            .0
            .listing_refusal(S3Operation::ListObjectVersions, &self.bucket, &query)
            .await?;
        Ok(refusal.is_none())
    }

    pub async fn on_object(&self, actions: &'static [&'static str], key: &str) -> PageResult<bool> {
        let Ok(key) = ObjectKey::parse(key) else { return Ok(false) };
        Ok(self.s3.0.permits(actions, &self.bucket, Some(&key)).await?)
    }

    /// Whether the actions are allowed on at least one of these objects and folders.
    pub async fn on_any(
        &self,
        actions: &'static [&'static str],
        keys: &[&str],
    ) -> PageResult<bool> {
        for key in keys {
            // An arbitrary name stands for the objects in a folder.
            let name = if folder_of(key) == *key { "_" } else { "" };
            if self.on_object(actions, &format!("{key}{name}")).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Those of the objects that may be read.
    pub async fn readable(&self, objects: Vec<Listed>) -> PageResult<Vec<Listed>> {
        let mut allowed = Vec::new();
        for batch in objects.chunks(CHECKS_AT_ONCE) {
            let checks: Vec<_> =
                batch.iter().map(|object| self.on_object(&["s3:GetObject"], &object.key)).collect();
            allowed.extend(try_join_all(checks).await?);
        }

        Ok(objects
            .into_iter()
            .zip(allowed)
            .filter_map(|(object, is_allowed)| is_allowed.then_some(object))
            .collect())
    }

    pub async fn require_readable(&self, objects: &[Listed]) -> PageResult<()> {
        for batch in objects.chunks(CHECKS_AT_ONCE) {
            let checks: Vec<_> =
                batch.iter().map(|object| self.on_object(&["s3:GetObject"], &object.key)).collect();

            if let Some(index) =
                try_join_all(checks).await?.iter().position(|is_allowed| !is_allowed)
            {
                return Err(Problem::forbidden(format!(
                    "Access to {:?} is denied, so nothing was downloaded. Select only objects that you can read.",
                    batch[index].key
                )));
            }
        }
        Ok(())
    }
}
