//! The clients' bucket is an adopted one. The cluster takes it over, moves its objects away, and gives
//! it back. Meanwhile somebody writes at the store directly, and must lose nothing.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::DisplayErrorContext;
use serde_json::Value;

use crate::checker::{Violation, ViolationKind};
use crate::client;
use crate::cluster::Cluster;
use crate::cluster::copies::POOL;
use crate::cluster::site::{Layout, Site};
use crate::error::Error;
use crate::network::addresses::SOURCE_PORT;
use crate::process::Program;
use crate::workload::script::{PLAIN_BUCKET, Workload};

/// A migrating bucket has no versions, and does not go home while uploads are open.
pub const WORKLOADS: [Workload; 5] =
    [Workload::Register, Workload::Lock, Workload::Set, Workload::List, Workload::Append];

const MOVES_MAX: Duration = Duration::from_secs(15);

/// Direct writes are spread over the time in which their keys are moved and deleted.
const DIRECT_KEYS: usize = 40;
const DIRECT_PAUSE: Duration = Duration::from_millis(100);
const DIRECT_BODY: &[u8] = b"written directly";

/// The store of the adopted bucket: a node of its own, which no fault hits.
#[derive(Debug)]
pub struct SourceBucket {
    _node: Cluster,
    direct: Client,
    /// Of the cluster that has adopted the bucket.
    site: Arc<Site>,
}

impl SourceBucket {
    /// Starts the store, whose bucket takes the place of the cluster's plain one.
    pub async fn adopt(binary: &Path, site: Arc<Site>) -> Result<Self, Error> {
        let no_network = || Error::command("adopting a bucket", "`custody` needs namespaces");
        site.network.as_ref().ok_or_else(no_network)?.lead_to_source().await?;
        let dir = site.scratch_file("origin");
        std::fs::create_dir(&dir).map_err(Error::file("create", &dir))?;
        let layout = Layout { storage_nodes: 1, is_source: true, ..Layout::default() };
        let program = Program { binary: binary.to_owned(), planted: None };
        let node = Cluster::start(program, &dir, layout).await?;
        let ready = node.site.endpoints().swap_remove(0);
        let plain = site.run_cli_on_any(&["bucket", "info", PLAIN_BUCKET]).await?;
        site.run_cli_on_any(&["bucket", "delete", PLAIN_BUCKET]).await?;
        let adopt = [
            "adopt",
            &format!("s3://{PLAIN_BUCKET}"),
            "--mode=shared",
            &format!("--owner={}", plain["owner"].as_str().unwrap_or_default()),
            &format!("--endpoint=http://127.0.0.1:{SOURCE_PORT}"),
            &format!("--access-key={}", ready.access_key),
            &format!("--secret-key-file={}", node.site.scratch_file("secret").display()),
        ];
        let direct = client::connect(&ready, client::ATTEMPTS, client::connections());
        let source_bucket = Self { _node: node, direct, site };
        source_bucket.insist(&adopt).await.map(|()| source_bucket)
    }

    /// Returns once the bucket is owned, and its objects are told to leave the store.
    pub async fn take_over(&self) -> Result<(), Error> {
        for key in direct_keys() {
            self.write(&key, b"an original").await?;
        }
        self.insist(&["adopt", PLAIN_BUCKET, "--mode=own"]).await?;
        self.wait_until("owning the bucket", |told| told["custody"]["stage"] == "owned").await?;
        let all = format!("s3://{PLAIN_BUCKET}/");
        self.insist(&["transition", &all, "--prefix", "--to", POOL]).await
    }

    /// Writes at the store, sends the bucket home, and returns which of these writes are lost then.
    pub async fn give_back(&self) -> Result<Vec<Violation>, Error> {
        // The first direct write that is noticed stops all moves.
        let moved = self.wait_until("the moves", |told| told["custody"]["originals"] == 0);
        let _ = tokio::time::timeout(MOVES_MAX, moved).await;
        for key in direct_keys() {
            self.write(&key, DIRECT_BODY).await?;
            tokio::time::sleep(DIRECT_PAUSE).await;
        }
        self.insist(&["adopt", PLAIN_BUCKET, "--mode=shared"]).await?;
        self.wait_until("the way home", |told| told["mode"] == "shared").await?;
        let mut lost = Vec::new();
        for key in direct_keys() {
            let detail = match self.take(&key).await {
                Ok(bytes) if bytes == DIRECT_BODY => continue,
                Ok(_) => "the store has the bytes from before a direct write".to_owned(),
                Err(error) => error.to_string(),
            };
            lost.push(Violation::new(ViolationKind::Lost, &key, detail));
        }
        Ok(lost)
    }

    /// Meanwhile, an operator keeps what was written directly. No other key should be in conflict.
    async fn wait_until(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<(), Error> {
        let look = || async {
            // It is refused while the bucket is not owned.
            let resolve = ["adopt", "resolve", PLAIN_BUCKET, "--keep=store", "--prefix=direct/"];
            let _ = self.site.run_cli_on_any(&resolve).await;
            let status = self.site.run_cli_on_any(&["adopt", "status", PLAIN_BUCKET]).await?;
            match holds(&status["buckets"][0]) {
                true => Ok(true),
                false => Err(Error::command("waiting", status)),
            }
        };
        self.site.retry_until(what, look).await
    }

    async fn insist(&self, args: &[&str]) -> Result<(), Error> {
        let run = || async { self.site.run_cli_on_any(args).await.map(|_| true) };
        self.site.retry_until("an order about the adopted bucket", run).await
    }

    async fn write(&self, key: &str, body: &[u8]) -> Result<(), Error> {
        let put = self.direct.put_object().bucket(PLAIN_BUCKET).key(key);
        put.body(body.to_vec().into()).send().await.map(drop).map_err(at_store)
    }

    /// Reads an object and deletes it, since the history does not know its key.
    async fn take(&self, key: &str) -> Result<Vec<u8>, Error> {
        let found = self.direct.get_object().bucket(PLAIN_BUCKET).key(key).send().await;
        let bytes = found.map_err(at_store)?.body.collect().await.map_err(at_store)?;
        self.direct.delete_object().bucket(PLAIN_BUCKET).key(key).send().await.map_err(at_store)?;
        Ok(bytes.to_vec())
    }
}

fn direct_keys() -> impl Iterator<Item = String> {
    (0..DIRECT_KEYS).map(|number| format!("direct/{number}"))
}

fn at_store(error: impl std::error::Error) -> Error {
    Error::command("a direct request to the store", DisplayErrorContext(error))
}
