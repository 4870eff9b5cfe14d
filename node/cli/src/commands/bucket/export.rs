//! `vaultaire bucket export`: writes the objects of a bucket elsewhere, under their own keys.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use serde_json::json;
use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_proto::TimeMs;
use vaultaire_runtime::admin::{self, ObjectSummary, ReadObjectResponse};
use vaultaire_runtime::config::file::Config;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::names::BUCKETS;
use vaultaire_storage::backends::cloud::exported::PlainObject;
use vaultaire_storage::config::{BackendConfig, DiskConfig};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::export::Destination;

use crate::applied;
use crate::client::{Client, Target, refused};
use crate::output::{Output, bytes, line};

const OBJECTS_IN_FLIGHT: usize = 8;

/// How often an object is tried, while a node restarts or a store is busy.
const ATTEMPTS: u32 = 3;
const PAUSE: Duration = Duration::from_secs(2);

/// How many of the objects that were left out are shown.
const SHOWN_MAX: usize = 20;

/// Copy the objects of a bucket to a directory or another provider, under their original keys.
///
/// Content types and user metadata are copied if the destination supports them. Noncurrent
/// versions, tags and ACLs are not. Nothing is deleted on either side. Run the command again to
/// resume or to copy changes: it skips the versions that it has already written, and replaces
/// anything else under their keys.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("destination").required(true).args(["folder", "to"])))]
pub struct Args {
    bucket: String,
    /// Export to this local directory.
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Export to the bucket defined by [backends.NAME] in the --config file.
    #[arg(long, value_name = "NAME", requires = "config")]
    to: Option<String>,
    /// A file with a [backends.NAME] section. It need not be a complete node configuration.
    #[arg(long, value_name = "FILE", requires = "to")]
    config: Option<PathBuf>,
    /// Only objects with this key prefix.
    #[arg(long, default_value = "")]
    prefix: String,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let (name, config) = destination(&args)?;
    let client = args.target.connect().await?;
    let bucket = format!("{BUCKETS}{}", args.bucket);
    let list = |page_token: String| {
        let prefix = args.prefix.clone();
        client.call(admin::ListObjectsRequest { bucket: bucket.clone(), prefix, page_token })
    };

    // Opening the destination creates its directory, so an unknown bucket must be refused first.
    let mut page = list(String::new()).await?;
    let export = Export {
        bucket: bucket.clone(),
        client: client.clone(),
        destination: Destination::open(&name, &config).await?,
        written: AtomicU64::new(0),
        written_bytes: AtomicU64::new(0),
        gone: AtomicU64::new(0),
    };
    let (mut seen, mut folders, mut left_out) = (0_u64, 0_u64, Vec::new());
    loop {
        seen = seen.saturating_add(page.objects.len() as u64);
        // Consoles keep such empty objects for the folders that they show.
        let is_folder =
            |object: &ObjectSummary| object.size_bytes == 0 && object.key.ends_with('/');
        let (markers, objects): (Vec<_>, Vec<_>) = page.objects.into_iter().partition(is_folder);
        folders = folders.saturating_add(markers.len() as u64);
        let writes = objects.into_iter().map(|object| export.write(object));
        let mut writes = stream::iter(writes).buffer_unordered(OBJECTS_IN_FLIGHT);
        while let Some((key, outcome)) = writes.next().await {
            left_out.extend(outcome.err().map(|error| (key, error.to_string())));
        }
        if page.next_page_token.is_empty() {
            break;
        }

        page = list(page.next_page_token).await.inspect_err(|_| {
            let written = export.written.load(Ordering::Relaxed);
            applied::record(format!("write {written} object(s) to {name}"));

            let step = "export the remaining objects".to_owned();
            applied::stopped_before([step], "repeat the command, which skips the written objects");
        })?;
    }
    let written = export.written.into_inner();
    let written_bytes = export.written_bytes.into_inner();
    let others = written + folders + export.gone.into_inner() + left_out.len() as u64;
    let already = seen.saturating_sub(others);
    let value = json!({
        "bucket": args.bucket,
        "written": written,
        "written_bytes": written_bytes,
        "already_there": already,
        "folder_markers": folders,
        "left_out": left_out.iter().map(|(key, why)| json!({ "key": key, "why": why })).collect::<Vec<_>>(),
    });
    output.print(&value, || {
        format!(
            "{written} object(s) of {} were written to {name}, {}; {already} were already up to date",
            args.bucket,
            bytes(written_bytes)
        )
    })?;
    if left_out.is_empty() {
        return Ok(());
    }
    if output == Output::People {
        for (key, why) in left_out.iter().take(SHOWN_MAX) {
            line(&format!("failed: {key}: {why}"))?;
        }
    }
    Err(Error::Problem(format!(
        "{} object(s) were not exported; fix the causes, and run the command again",
        left_out.len()
    )))
}

/// The name and the configuration of the destination.
fn destination(args: &Args) -> Result<(String, BackendConfig), Error> {
    if let Some(folder) = &args.folder {
        let config = BackendConfig::Disk(DiskConfig::new(folder.clone()));
        return Ok((folder.display().to_string(), config));
    }
    let (Some(name), Some(path)) = (&args.to, &args.config) else {
        return Err(Error::Usage("specify the destination with --folder or --to".to_owned()));
    };
    let mut file = Config::read(path)?;
    let config = file.backends.remove(name).ok_or_else(|| {
        Error::Usage(format!("{} has no section [backends.{name}]", path.display()))
    })?;
    config
        .check()
        .map_err(|(setting, why)| Error::setting(format!("backends.{name}.{setting}"), why))?;
    Ok((name.clone(), config))
}

struct Export {
    bucket: String,
    client: Client,
    destination: Destination,
    written: AtomicU64,
    written_bytes: AtomicU64,
    /// Objects that were deleted meanwhile.
    gone: AtomicU64,
}

impl Export {
    /// Writes an object unless it is there, and returns its key.
    async fn write(&self, object: ObjectSummary) -> (String, Result<(), Error>) {
        let mut outcome = self.try_write(&object).await;
        for _ in 1..ATTEMPTS {
            let may_pass = match &outcome {
                Err(Error::Unmet(_) | Error::Usage(_)) | Ok(()) => false,
                Err(Error::Storage(error)) => !matches!(error, StorageError::Config { .. }),
                Err(_) => true,
            };
            if !may_pass {
                break;
            }
            tokio::time::sleep(PAUSE).await;
            outcome = self.try_write(&object).await;
        }
        (object.key, outcome)
    }

    async fn try_write(&self, object: &ObjectSummary) -> Result<(), Error> {
        let modified = TimeMs(object.modified_at_ms);
        let existing = self.destination.find(&object.key).await?;
        if existing.is_some_and(|copy| copy.is_current(object.size_bytes, &object.etag, modified)) {
            return Ok(());
        }
        let (bucket, key) = (self.bucket.clone(), object.key.clone());
        let opened = self.client.try_call(&admin::ReadObjectRequest { bucket, key }).await;
        let mut answers = match opened {
            Ok(opened) => opened.into_inner(),
            // It was deleted since it was listed.
            Err(status) if status.code() == Code::NotFound => {
                self.gone.fetch_add(1, Ordering::Relaxed);
                return Ok(());
            }
            Err(status) if status.code() == Code::FailedPrecondition => {
                return Err(Error::Unmet(status.message().to_owned()));
            }
            Err(status) => return Err(refused(status)),
        };
        let first = answers.message().await.map_err(refused)?.unwrap_or_default();
        // It may have been overwritten since it was listed.
        let found = first.object.unwrap_or_default();
        let etag = first.headers.iter().find(|header| header.name == "etag");
        let etag = etag.map(|header| header.value.trim_matches('"').to_owned());
        let plain = PlainObject {
            key: object.key.clone(),
            size_bytes: found.size_bytes,
            modified: TimeMs(found.modified_at_ms),
            etag: etag.unwrap_or_default(),
            headers: first.headers.into_iter().map(|one| (one.name, one.value)).collect(),
        };
        self.destination.put(&plain, chunks(answers)).await?;
        self.written.fetch_add(1, Ordering::Relaxed);
        self.written_bytes.fetch_add(plain.size_bytes, Ordering::Relaxed);
        Ok(())
    }
}

fn chunks(answers: Answers<ReadObjectResponse>) -> vaultaire_storage::backend::ByteStream {
    Box::pin(answers.0.map(|answer| {
        let chunk = answer.map(|answer| answer.chunk);
        chunk.map_err(|status| StorageError::Body { source: Box::new(status) })
    }))
}
