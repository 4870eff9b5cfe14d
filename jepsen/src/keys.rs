//! Changes the keys that objects are encrypted with, while clients write and read. A key that was lost or
//! mixed up shows as an object that cannot be read.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::error::DisplayErrorContext;
use aws_sdk_s3::types::{
    ServerSideEncryption, ServerSideEncryptionByDefault, ServerSideEncryptionConfiguration,
    ServerSideEncryptionRule,
};

use crate::cluster::site::Site;
use crate::error::Error;
use crate::workload::script::VERSIONED_BUCKET;

const PAUSE: Duration = Duration::from_secs(4);
const POLL: Duration = Duration::from_millis(100);

/// Until `stop` is set, makes new keys: one of the ring, and a named one for the versioned bucket. It tries
/// to delete the named key before, which must do no harm to the versions that it encrypts. Returns how many
/// named keys the bucket has had.
pub async fn rotate(site: &Site, owners: &[Client], stop: &AtomicBool) -> usize {
    let mut named = 0;
    for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        match next_keys(site, &owners[number % owners.len()], number).await {
            Ok(()) => named += 1,
            // Nodes that are down are left for the next time.
            Err(error) => eprintln!("keys are rotated later: {error}"),
        }
        let began = Instant::now();
        while began.elapsed() < PAUSE && !stop.load(Ordering::Relaxed) {
            tokio::time::sleep(POLL).await;
        }
    }
    named
}

async fn next_keys(site: &Site, owner: &Client, number: usize) -> Result<(), Error> {
    let (name, file) = (key_name(number), site.scratch_file(&format!("keys-{number}.json")));
    site.run_cli_on_any(&["encryption", "rotate"]).await?;
    site.run_cli_on_any(&["encryption", "key", "create", &name]).await?;
    site.run_cli_on_any(&["encryption", "export", &file.to_string_lossy()]).await?;
    encrypt_by(owner, name).await?;
    if let Some(former) = number.checked_sub(1) {
        // It is refused, unless no version has it yet.
        let _ = site.run_cli_on_any(&["encryption", "key", "delete", &key_name(former)]).await;
    }
    Ok(())
}

fn key_name(number: usize) -> String {
    format!("versions-{number}")
}

async fn encrypt_by(owner: &Client, name: String) -> Result<(), Error> {
    const WHAT: &str = "giving a bucket a named key";
    let unbuilt = |error| Error::command(WHAT, error);
    let key = ServerSideEncryptionByDefault::builder().sse_algorithm(ServerSideEncryption::AwsKms);
    let key = key.kms_master_key_id(name).build().map_err(unbuilt)?;
    let rule = ServerSideEncryptionRule::builder().apply_server_side_encryption_by_default(key);
    let rules = ServerSideEncryptionConfiguration::builder().rules(rule.build());
    let request = owner.put_bucket_encryption().bucket(VERSIONED_BUCKET);
    let sent = request.server_side_encryption_configuration(rules.build().map_err(unbuilt)?).send();
    sent.await.map(drop).map_err(|error| Error::command(WHAT, DisplayErrorContext(error)))
}
