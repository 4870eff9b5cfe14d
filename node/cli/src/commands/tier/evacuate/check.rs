//! `vaultaire tier verify-manifest`: checks the manifest of a tier evacuation, and the stored blobs that it lists,
//! without the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt, stream};
use ring::digest::{Context, SHA256};
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_proto::{BackendId, BackendKey};
use vaultaire_runtime::config::file::Config;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::identity::{ANY_GENERATION, ExpectedIdentity};
use vaultaire_storage::pack::members::PackMembers;
use vaultaire_storage::pipeline::verify::{ExpectedBlob, verified};
use vaultaire_storage::registry::{self, OpenOptions};

use super::manifest::{Line, Lines, ManifestHeader, PartRecord, Place, Record, Total, parse};
use crate::output::{Output, bytes, line};

const READS_IN_FLIGHT: usize = 16;

/// How many problems are shown.
const SHOWN_MAX: usize = 20;

/// Verify stored objects against an evacuation manifest.
///
/// Reads every object from the location recorded in the manifest. No running node is required. The
/// disks of a running node cannot be read, so stop that node first.
#[derive(Debug, clap::Args)]
pub struct Args {
    manifest: PathBuf,
    /// A node configuration file that defines the backends. Repeat for each node whose disks appear
    /// in the manifest.
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// Check only the integrity of the manifest, without reading objects.
    #[arg(long, conflicts_with = "config")]
    record_only: bool,
}

/// The results of the check.
#[derive(Default)]
struct Found {
    versions: u64,
    size_bytes: u64,
    problems: Vec<String>,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let path = &args.manifest;
    let (header, total) = check_record(path)?;
    let mut found = Found::default();
    if !args.record_only {
        if args.config.is_empty() {
            return Err(Error::Usage(
                "pass the backend configuration with --config, or check only the manifest with \
                 --record-only"
                    .to_owned(),
            ));
        }
        let configs = args.config.iter().map(|path| Config::read(path));
        let configs = configs.collect::<Result<_, _>>()?;
        let mut backends = Backends { configs, header, open: BTreeMap::new() };
        check_bytes(path, &mut backends, &mut found).await?;
    }
    let value = json!({
        "manifest": path,
        "versions": total.versions,
        "size_bytes": total.size_bytes,
        "read_versions": found.versions,
        "read_bytes": found.size_bytes,
        "problems": found.problems.len(),
    });
    output.print(&value, || {
        format!(
            "the manifest of {} version(s) is intact; {} of them were read, {}",
            total.versions,
            found.versions,
            bytes(found.size_bytes)
        )
    })?;
    if found.problems.is_empty() {
        return Ok(());
    }
    if output == Output::People {
        for problem in found.problems.iter().take(SHOWN_MAX) {
            line(problem)?;
        }
    }
    Err(Error::Problem(format!("{} version(s) do not match the manifest", found.problems.len())))
}

fn open(path: &Path) -> Result<Lines, Error> {
    let file = File::open(path).map_err(|source| Error::file("open", path, source))?;
    Ok(Lines::new(path, file))
}

/// Compares the digest at the end of the manifest with the lines before it.
fn check_record(path: &Path) -> Result<(ManifestHeader, Total), Error> {
    let broken = |why: String| Error::Problem(format!("{}: {why}", path.display()));
    let mut lines = open(path)?;
    let (mut digest, mut header, mut number, mut end) = (Context::new(&SHA256), None, 0_u64, None);
    let mut leaving = BTreeSet::new();
    while let Some(text) = lines.next_line()? {
        number += 1;
        match parse(&text) {
            Some(Line::Evacuation(first)) if number == 1 => header = Some(first),
            Some(Line::End(total)) => {
                if total.sha256 != hex::encode(digest.clone().finish()) {
                    return Err(broken(format!("line {number} or one before it was changed")));
                }
                end = Some(total);
            }
            Some(Line::Leaving(record)) => {
                leaving.insert(record.name);
                end = None;
            }
            Some(Line::Arrived(Record { name, .. }) | Line::Gone(name)) => {
                if !leaving.remove(&name) {
                    let name = format!("s3://{}/{} {}", name.bucket, name.key, name.version);
                    return Err(broken(format!(
                        "line {number} counts {name} again, so the totals are wrong: run \
                         `vaultaire tier evacuate` with a new manifest"
                    )));
                }
                end = None;
            }
            Some(Line::Evacuation(_)) => end = None,
            None => return Err(broken(format!("line {number} cannot be read"))),
        }
        digest.update(&text);
    }
    match (header, end) {
        (Some(header), Some(total)) => Ok((header, total)),
        (None, _) => Err(broken("this is not an evacuation manifest".to_owned())),
        (_, None) => Err(broken(
            "the manifest is incomplete: run `vaultaire tier evacuate` again to finish it"
                .to_owned(),
        )),
    }
}

/// The backends that the manifest names, opened on first use.
struct Backends {
    configs: Vec<Config>,
    header: ManifestHeader,
    open: BTreeMap<u32, Arc<dyn Backend>>,
}

impl Backends {
    async fn get(&mut self, place: &Place) -> Result<Arc<dyn Backend>, Error> {
        if let Some(open) = self.open.get(&place.backend_id) {
            return Ok(Arc::clone(open));
        }
        let mut problem =
            Error::Usage(format!("no configuration has the section [backends.{}]", place.backend));
        // Disks of several nodes may have the same name. Each disk's identity says which node it belongs to.
        let sections = self.configs.iter().filter_map(|file| file.backends.get(&place.backend));
        let mut configs = Vec::new();
        for section in sections {
            configs.extend(section.split().map_err(|(setting, why)| {
                Error::setting(format!("backends.{}.{setting}", place.backend), why)
            })?);
        }

        for config in &configs {
            let opening = OpenOptions {
                id: BackendId(place.backend_id),
                name: place.backend.clone(),
                cluster: self.header.cluster.clone(),
                generation: ANY_GENERATION,
                expect: ExpectedIdentity::Ours,
            };
            match registry::open(config, opening).await {
                Ok(backend) => {
                    let backend: Arc<dyn Backend> = Arc::new(PackMembers(backend));
                    self.open.insert(place.backend_id, Arc::clone(&backend));
                    return Ok(backend);
                }
                Err(error) => problem = error.into(),
            }
        }
        Err(problem)
    }
}

async fn check_bytes(path: &Path, backends: &mut Backends, found: &mut Found) -> Result<(), Error> {
    let mut lines = open(path)?;
    let mut batch = Vec::new();
    loop {
        let text = lines.next_line()?;
        let is_last = text.is_none();
        if let Some(Line::Arrived(record)) = text.and_then(|text| parse(&text)) {
            let mut copies = Vec::new();
            for part in &record.parts {
                for place in &part.new {
                    copies.push((backends.get(place).await?, part.clone(), place.key.clone()));
                }
            }
            batch.push((record, copies));
        }
        if batch.len() >= READS_IN_FLIGHT || is_last {
            let reads = batch.drain(..).map(|(record, copies)| check_version(record, copies));
            let reads: Vec<_> = reads.collect();
            let mut reads = stream::iter(reads).buffered(READS_IN_FLIGHT);
            while let Some((record, problem)) = reads.next().await {
                found.versions += 1;
                found.size_bytes = found.size_bytes.saturating_add(record.size_bytes);
                found.problems.extend(problem);
            }
        }
        if is_last {
            return Ok(());
        }
    }
}

/// Reads every copy of a version. Returns what is wrong with it.
async fn check_version(
    record: Record,
    copies: Vec<(Arc<dyn Backend>, PartRecord, String)>,
) -> (Record, Option<String>) {
    for (backend, part, key) in copies {
        if let Err(error) = read(backend.as_ref(), &part, &key).await {
            let name = &record.name;
            let what = match error.is_not_found() {
                true => {
                    "no longer exists: it was deleted, overwritten or moved after the evacuation"
                        .to_owned()
                }
                false => error.to_string(),
            };
            let problem = format!("s3://{}/{} {}: {what}", name.bucket, name.key, name.version);
            return (record, Some(problem));
        }
    }
    (record, None)
}

async fn read(backend: &dyn Backend, part: &PartRecord, key: &str) -> Result<(), StorageError> {
    let subject = format!("{key} on {}", backend.name());
    let key = BackendKey::parse(key).map_err(|invalid| StorageError::Corrupt {
        subject: subject.clone(),
        reason: invalid.to_string(),
    })?;
    let blob = backend.get(&key, None).await?;
    let PartRecord { size_bytes, crc64nvme, .. } = *part;
    let mut stream = verified(blob.stream, ExpectedBlob { crc64nvme, size_bytes, subject });
    while let Some(chunk) = stream.next().await {
        chunk?;
    }
    Ok(())
}
