//! Sends S3's test event to the webhooks that a bucket's new rules name.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_router::interfaces::Webhooks;

use crate::webhooks::{message, sender};

/// The client that sets the notification rules waits for this request.
const WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Greeter {
    pub proposer: Proposer,
    pub cipher: Arc<SecretCipher>,
}

impl Greeter {
    async fn send(&self, names: &BTreeSet<&str>, body: Vec<u8>) -> Result<(), Error> {
        let mut webhooks = queries::webhooks(self.proposer.catalog(), Consistency::Stale).await?;
        webhooks
            .retain(|webhook| webhook.database.is_none() && names.contains(webhook.name.as_str()));
        // MinIO sends no test event, so its consumers cannot parse one.
        webhooks.retain(|webhook| !webhook.has_minio_format);
        if webhooks.is_empty() {
            return Ok(());
        }
        let clients = sender::WebhookClients::default();
        let posts = webhooks
            .iter()
            .map(|webhook| sender::post(&clients, &self.cipher, webhook, body.clone()));
        join_all(posts).await.into_iter().try_for_each(|sent| sent.map_err(Error::from))
    }
}

#[async_trait]
impl Webhooks for Greeter {
    async fn greet(&self, names: BTreeSet<&str>, bucket: &Bucket, request: &str) {
        let body = message::greeting(&bucket.name, self.proposer.clock().now(), request);
        let why = match tokio::time::timeout(WAIT_MAX, self.send(&names, body)).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(bucket = %bucket.name, why, "a webhook did not accept the test event");
    }
}
