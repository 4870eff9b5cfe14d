//! Caches one S3 client, with its connections, for the source bucket of each adopted bucket. It also records each
//! client's most recent failure, for health reports.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::Response;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_proto::{BucketId, BucketName, Catalog, ClusterId, Consistency};
use vaultaire_storage::outbound::transport::Transport;
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::{AnswerBody, SourceClient, SourceRequest};

use crate::auth::{Secret, Secrets};
use crate::error::Error;
use crate::error::code::Code;
use crate::{limits, source_errors};

/// How long a failure is reported. A node that gets no more requests does not learn that the cause was fixed.
const FAULT_TOLD_FOR: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub struct SourceConnections {
    /// With the generation of the bucket that each was checked against.
    known: Mutex<HashMap<BucketId, (u64, Arc<SourceConnection>)>>,
    /// Otherwise each of the first requests would make a client of its own, with its own limit of requests.
    turn: tokio::sync::Mutex<()>,
    /// Unset: the network.
    pub transport: OnceLock<Arc<dyn Transport>>,
}

#[derive(Debug)]
pub struct SourceConnection {
    pub bucket: BucketName,
    pub client: SourceClient,
    /// How its store normalizes keys, once that was probed.
    pub key_rules: OnceCell<KeyRules>,
    /// When and why the last request failed, unless the request itself was at fault.
    fault: Mutex<Option<(Instant, String)>>,
}

impl SourceConnections {
    pub async fn of(
        &self,
        catalog: &dyn Catalog,
        secrets: &dyn Secrets,
        bucket: &Bucket,
    ) -> Result<Arc<SourceConnection>, Error> {
        let is_current = |(generation, _): &(u64, _)| *generation >= bucket.generation;
        if let Some((_, source_bucket)) = self.find(bucket.id).filter(is_current) {
            return Ok(source_bucket);
        }
        let extras = queries::bucket_extras(catalog, Consistency::Linearizable, bucket.id).await?;
        let row = extras.source_bucket.ok_or_else(|| Error::new(Code::NoSuchBucket))?;
        let _turn = self.turn.lock().await;
        let source_bucket = match self.find(bucket.id) {
            Some(found) if is_current(&found) => return Ok(found.1),
            Some((_, former)) if *former.client.source_bucket() == row => former,
            Some(_) | None => {
                let secret = secrets.decrypt_source_secret_key(&row)?;
                Arc::new(self.connect(catalog.cluster().cluster, bucket, row, secret).await?)
            }
        };
        let mut known = self.known.lock();
        if known.len() >= limits::SOURCES_CACHED_MAX {
            known.clear();
        }
        known.insert(bucket.id, (bucket.generation, Arc::clone(&source_bucket)));
        Ok(source_bucket)
    }

    fn find(&self, bucket: BucketId) -> Option<(u64, Arc<SourceConnection>)> {
        self.known.lock().get(&bucket).cloned()
    }

    /// A line for each bucket whose store has failed its last request.
    pub fn problems(&self) -> Vec<String> {
        let known = self.known.lock();
        let faults =
            known.values().filter_map(|(_, source_bucket)| source_bucket.fault.lock().clone());
        let recent = faults.filter(|(at, _)| at.elapsed() < FAULT_TOLD_FOR);
        let mut problems: Vec<String> = recent.map(|(_, problem)| problem).collect();
        problems.sort();
        problems
    }

    async fn connect(
        &self,
        cluster: ClusterId,
        bucket: &Bucket,
        row: SourceBucket,
        secret: Option<Secret>,
    ) -> Result<SourceConnection, Error> {
        let client = match self.transport.get().cloned() {
            Some(transport) => {
                SourceClient::over(transport, cluster, row, secret.as_ref().map(Secret::expose))
            }
            None => {
                // Parsing a CA bundle would hold up other requests.
                let connect =
                    move || SourceClient::new(cluster, row, secret.as_ref().map(Secret::expose));
                tokio::task::spawn_blocking(connect).await.unwrap_or_else(|error| Err(error.into()))
            }
        };
        let client = client.map_err(|error| {
            tracing::error!(bucket = %bucket.name, %error, "the source of an adopted bucket cannot be used");
            source_errors::unavailable()
        })?;
        Ok(SourceConnection {
            bucket: bucket.name.clone(),
            client,
            key_rules: OnceCell::new(),
            fault: Mutex::default(),
        })
    }
}

impl SourceConnection {
    pub async fn send(&self, request: SourceRequest<'_>) -> Result<Response<AnswerBody>, Error> {
        let key = request.key;
        let answer = self.client.send_once(request).await;
        let (name, url) = (&self.bucket, &self.client.source_bucket().url);
        let fault = match &answer {
            Ok(_)
            | Err(
                SourceError::Refused(_) | SourceError::Unsendable(_) | SourceError::Unsupported(_),
            ) => None,
            Err(error @ SourceError::Unreachable(_)) => {
                Some(format!("bucket {name}: {url} {error}"))
            }
            Err(error @ SourceError::Unfit { .. }) => Some(format!(
                "bucket {name}: {url} {error}; if the key is at fault, set another with `vaultaire adopt {name} --access-key KEY --secret-key-file FILE`"
            )),
        };
        let former = std::mem::replace(
            &mut *self.fault.lock(),
            fault.clone().map(|fault| (Instant::now(), fault)),
        );
        if let (None, Some(fault)) = (former, fault) {
            tracing::warn!(fault, "the source of an adopted bucket is failing");
        }
        answer.map_err(|error| source_errors::error_about(key, error))
    }
}
