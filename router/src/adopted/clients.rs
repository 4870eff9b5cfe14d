//! The clients for origins, which keep their connections, and what went wrong with each of late.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::Response;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::origin::OriginBucket;
use vaultaire_proto::{BucketId, BucketName};
use vaultaire_storage::origin::refusal::OriginError;
use vaultaire_storage::origin::{AnswerBody, OriginClient, OriginRequest};
use vaultaire_storage::outbound::transport::Transport;

use crate::access::rules;
use crate::adopted::errors;
use crate::auth::Secret;
use crate::call::Context;
use crate::error::Error;
use crate::error::code::Code;
use crate::limits;

/// A node that gets no more requests does not learn that a fault was mended.
const FAULT_TOLD_FOR: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub struct Origins {
    /// With the generation of the bucket that each was checked against.
    known: Mutex<HashMap<BucketId, (u64, Arc<Origin>)>>,
    /// Otherwise each of the first requests would make a client of its own, with its own limit of requests.
    turn: tokio::sync::Mutex<()>,
    /// Unset: the network.
    pub transport: OnceLock<Arc<dyn Transport>>,
}

#[derive(Debug)]
pub struct Origin {
    pub bucket: BucketName,
    pub client: OriginClient,
    /// How its store normalizes keys, once that was probed.
    pub key_rules: OnceCell<KeyRules>,
    /// Why the last request has failed, unless that was its own fault.
    fault: Mutex<Option<(Instant, String)>>,
}

impl Origins {
    pub async fn of(&self, ctx: &Context, bucket: &Bucket) -> Result<Arc<Origin>, Error> {
        let is_current = |(generation, _): &(u64, _)| *generation >= bucket.generation;
        if let Some((_, origin)) = self.find(bucket.id).filter(is_current) {
            return Ok(origin);
        }
        let row = rules::extras(ctx, bucket.id).await?.origin;
        let row = row.ok_or_else(|| Error::new(Code::NoSuchBucket))?;
        let _turn = self.turn.lock().await;
        let origin = match self.find(bucket.id) {
            Some(found) if is_current(&found) => return Ok(found.1),
            Some((_, former)) if *former.client.origin() == row => former,
            Some(_) | None => Arc::new(Origin::new(ctx, bucket, row).await?),
        };
        let mut known = self.known.lock();
        if known.len() >= limits::ORIGINS_CACHED_MAX {
            known.clear();
        }
        known.insert(bucket.id, (bucket.generation, Arc::clone(&origin)));
        Ok(origin)
    }

    fn find(&self, bucket: BucketId) -> Option<(u64, Arc<Origin>)> {
        self.known.lock().get(&bucket).cloned()
    }

    /// A line for each bucket whose store has failed its last request.
    pub fn problems(&self) -> Vec<String> {
        let known = self.known.lock();
        let faults = known.values().filter_map(|(_, origin)| origin.fault.lock().clone());
        let recent = faults.filter(|(at, _)| at.elapsed() < FAULT_TOLD_FOR);
        let mut problems: Vec<String> = recent.map(|(_, problem)| problem).collect();
        problems.sort();
        problems
    }
}

impl Origin {
    async fn new(ctx: &Context, bucket: &Bucket, row: OriginBucket) -> Result<Self, Error> {
        let (secret, cluster) = (ctx.secrets.unseal_origin(&row)?, ctx.catalog.cluster().cluster);
        let client = match ctx.origins.transport.get().cloned() {
            Some(transport) => {
                OriginClient::over(transport, cluster, row, secret.as_ref().map(Secret::expose))
            }
            None => {
                // Parsing a CA bundle would hold up other requests.
                let connect =
                    move || OriginClient::new(cluster, row, secret.as_ref().map(Secret::expose));
                tokio::task::spawn_blocking(connect).await.unwrap_or_else(|error| Err(error.into()))
            }
        };
        let client = client.map_err(|error| {
            tracing::error!(bucket = %bucket.name, %error, "the source of an adopted bucket cannot be used");
            errors::unavailable()
        })?;
        Ok(Self {
            bucket: bucket.name.clone(),
            client,
            key_rules: OnceCell::new(),
            fault: Mutex::default(),
        })
    }

    pub async fn send(&self, request: OriginRequest<'_>) -> Result<Response<AnswerBody>, Error> {
        let key = request.key;
        let answer = self.client.send_once(request).await;
        let (name, url) = (&self.bucket, &self.client.origin().url);
        let fault = match &answer {
            Ok(_)
            | Err(
                OriginError::Refused(_) | OriginError::Unsendable(_) | OriginError::Unsupported(_),
            ) => None,
            Err(error @ OriginError::Unreachable(_)) => {
                Some(format!("bucket {name}: {url} {error}"))
            }
            Err(error @ OriginError::Unfit { .. }) => Some(format!(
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
        answer.map_err(|error| errors::error_about(key, error))
    }
}
