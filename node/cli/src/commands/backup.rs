//! `vaultaire backup`: writes the metadata of all Raft groups and the keys to a file, while the cluster serves.

pub mod secret;

use std::fs::File;
use std::io::{PipeWriter, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::data_dir::{discovery, files};
use vaultaire_cluster::error::Error;
use vaultaire_data::backup::file::BackupFile;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::method::Answers;

use crate::client::{NodeArgs, Target, refused};
use crate::output::{Output, STDOUT, bare, bytes, dollars, table, time};

const NO_BACKUPS: &str = "No automatic backup was found on the reachable backends. The first backup \
    starts within a minute, once every node is upgraded. Files from `vaultaire backup create` are not listed.";

const CONFIRM_RELEASE: &str = "no backup could restore the objects that were deleted or overwritten until \
    now. `vaultaire backup list` shows their size; add --yes to erase them";

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write a backup to a new file.
    ///
    /// The backup contains all metadata and the keys that a restored cluster needs. It does not
    /// contain object data, which remains on the backends.
    Create {
        /// The new file, or `-` for stdout.
        file: PathBuf,
        /// A file containing the passphrase that opens the backup.
        #[arg(long)]
        passphrase_file: PathBuf,
    },
    /// List automatic backups, the time that they reach, and the deleted data retained for them.
    List,
    /// Free the space of the deleted and overwritten objects that backups retain.
    ///
    /// The latest changes are backed up first. Older backups can no longer restore those objects.
    Release {
        /// Confirm that the data is to be erased permanently.
        #[arg(long)]
        yes: bool,
    },
    /// Save the recovery secret, which a restore needs, to a new file.
    ///
    /// Run this once, on any node, and keep the file away from the cluster's servers. The secret
    /// never changes. It decrypts all backups, and with them all access keys and encrypted objects.
    Secret {
        /// The new file, or `-` for stdout.
        file: PathBuf,
    },
    /// Choose whether cloud tiers that hold objects also get backups of the metadata.
    Cloud { state: CloudBackups },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum CloudBackups {
    On,
    Off,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Command::Create { file, passphrase_file } => {
            create(&args.target, &file, &passphrase_file, output).await
        }
        Command::List => list(&args.target, output).await,
        Command::Release { yes: true } => release(&args.target, output).await,
        Command::Release { yes: false } => Err(Error::Usage(CONFIRM_RELEASE.to_owned())),
        Command::Secret { file } => secret::save(&args.target, &file, output).await,
        Command::Cloud { state } => set_cloud(&args.target, state, output).await,
    }
}

async fn release(target: &Target, output: Output) -> Result<(), Error> {
    let until_ms =
        target.connect().await?.call(admin::ReleaseRetainedDataRequest {}).await?.until_ms;

    output.print(&json!({ "released_until_ms": until_ms }), || {
        format!(
            "garbage collection erases the objects that were deleted or overwritten up to {}",
            time(until_ms)
        )
    })
}

async fn set_cloud(target: &Target, state: CloudBackups, output: Output) -> Result<(), Error> {
    let enabled = state == CloudBackups::On;
    target.connect().await?.call(admin::SetCloudBackupsRequest { enabled }).await?;

    let text = match state {
        CloudBackups::On => {
            "each cloud tier that holds objects gets encrypted backups of the metadata, unless it is an archive"
        }
        CloudBackups::Off => {
            "only the cloud tiers in `backup.to` get new backups; existing backups are not deleted"
        }
    };
    output.print(&json!({ "cloud_backups": enabled }), || text.to_owned())
}

/// The passphrase in a file.
pub fn passphrase(path: &Path) -> Result<Secret, Error> {
    discovery::read_token(path)?
        .ok_or_else(|| Error::Usage(format!("{} contains no passphrase", path.display())))
}

async fn create(
    target: &Target,
    path: &Path,
    passphrase_file: &Path,
    output: Output,
) -> Result<(), Error> {
    let passphrase = passphrase(passphrase_file)?.expose().to_owned();
    let client = target.connect().await?;

    // A node of an earlier release ends the stream without an error when it stops.
    let is_older = client.refuse_older_release().await.is_err();
    let check = is_older.then(StreamCheck::start).transpose();
    let check = check.map_err(|source| Error::file("verify", path, source))?;

    let request = admin::CreateBackupRequest { passphrase };
    let pieces = client.call(request).await?;
    if path == Path::new(STDOUT) {
        return receive(pieces, &mut std::io::stdout(), path, check, output).await.map(drop);
    }
    let mut file = files::create_private(path)?;
    let received = receive(pieces, &mut file, path, check, output).await.and_then(|written| {
        file.sync_all().map_err(|source| Error::file("write", path, source))?;
        Ok(written)
    });
    let Written { size_bytes, kept_ms } = received.inspect_err(|_| {
        // Half a backup must not be taken for a whole one.
        let _ = std::fs::remove_file(path);
    })?;
    let value = json!({ "file": path, "size_bytes": size_bytes, "kept_ms": kept_ms });
    output.print(&value, || {
        let kept = match kept_ms {
            0 => "This backup cannot restore objects that are deleted or overwritten from now on: set `[backup] keep` on every node to retain their data."
                .to_owned(),
            _ => format!(
                "The data of deleted and overwritten objects is retained for {}: restore this \
                 backup within that time, or take a new one.",
                humantime::format_duration(std::time::Duration::from_millis(kept_ms))
            ),
        };
        format!("{} contains {} of metadata and keys.\n{kept}", path.display(), bytes(size_bytes))
    })
}

/// The summary of a completed backup.
#[derive(Clone, Copy, Debug, Default)]
struct Written {
    size_bytes: u64,
    /// How long the cluster retains deleted data that this backup refers to.
    kept_ms: u64,
}

/// Writes a backup as it is received.
async fn receive(
    mut pieces: Answers<admin::CreateBackupResponse>,
    to: &mut dyn Write,
    path: &Path,
    mut check: Option<StreamCheck>,
    output: Output,
) -> Result<Written, Error> {
    let fail = |source| Error::file("write", path, source);
    let activity = output.activity("writing the backup");
    let mut written = Written::default();

    while let Some(piece) = pieces.message().await.map_err(refused)? {
        to.write_all(&piece.chunk).map_err(fail)?;
        if let Some(check) = &mut check {
            check.pipe.write_all(&piece.chunk).map_err(fail)?;
        }
        written.size_bytes += piece.chunk.len() as u64;
        written.kept_ms = piece.kept_ms;
        activity.set_message(format!(": {}", bytes(written.size_bytes)));
    }

    to.flush().map_err(fail)?;
    check.map_or(Ok(()), StreamCheck::finish)?;
    Ok(written)
}

/// Verifies a backup while it is written, because stdout cannot be read back.
struct StreamCheck {
    pipe: PipeWriter,
    is_complete: JoinHandle<bool>,
}

impl StreamCheck {
    fn start() -> std::io::Result<Self> {
        let (mut rest, pipe) = std::io::pipe()?;
        let file = File::from(OwnedFd::from(rest.try_clone()?));

        let is_complete = std::thread::spawn(move || {
            let verified =
                BackupFile::read(file, Path::new(STDOUT)).and_then(|mut one| one.verify());

            // The writer must not block after an early failure.
            let _ = std::io::copy(&mut rest, &mut std::io::sink());
            verified.is_ok()
        });
        Ok(Self { pipe, is_complete })
    }

    fn finish(self) -> Result<(), Error> {
        drop(self.pipe);
        if self.is_complete.join().unwrap_or(false) {
            return Ok(());
        }
        Err(Error::Problem(
            "the backup is incomplete, because the node has stopped; run the command again"
                .to_owned(),
        ))
    }
}

async fn list(target: &Target, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let listing = client.call(admin::ListBackupsRequest {});
    let found = output.while_showing("counting the data that backups retain", listing).await?;
    let backups = found.backups.iter().map(|backup| {
        json!({
            "backend": bare(&backup.backend),
            "key": backup.key,
            "taken_at_ms": backup.taken_at_ms,
            "size_bytes": backup.size_bytes,
        })
    });
    let destinations = found.destinations.iter().map(|one| {
        json!({
            "backend": bare(&one.backend),
            "restorable_until_ms": one.restorable_until_ms,
            "has_log_mirror": one.has_log_mirror,
            "problem": one.problem,
        })
    });
    let value = json!({
        "destinations": destinations.collect::<Vec<_>>(),
        "backups": backups.collect::<Vec<_>>(),
        "kept_ms": found.kept_ms,
        "released_until_ms": found.released_until_ms,
        "kept_blobs": found.kept_blobs,
        "kept_bytes": found.kept_bytes,
        "kept_nano_usd": found.kept_nano_usd,
    });
    output.print(&value, || {
        let rows = found.backups.iter().map(|backup| {
            let (taken, size) = (time(backup.taken_at_ms), bytes(backup.size_bytes));
            vec![taken, size, bare(&backup.backend).to_owned(), backup.key.clone()]
        });
        let cost = found.kept_nano_usd.map_or_else(String::new, |cost| {
            format!(", for {} a month", dollars(i64::try_from(cost).unwrap_or(i64::MAX)))
        });
        let listed = if found.backups.is_empty() {
            NO_BACKUPS.to_owned()
        } else {
            table(&["CREATED", "SIZE", "BACKEND", "KEY"], rows)
        };
        let released = found.released_until_ms.map_or_else(String::new, |until_ms| {
            format!("\nobjects that were deleted or overwritten up to {} were released, and cannot be restored", time(until_ms))
        });
        let destinations: String = found.destinations.iter().map(destination_line).collect();
        format!(
            "{listed}{destinations}\n{} of deleted and overwritten objects are retained for backups{cost}{released}",
            bytes(found.kept_bytes)
        )
    })
}

fn destination_line(destination: &admin::BackupDestination) -> String {
    let state = match destination.restorable_until_ms {
        0 if destination.problem.is_empty() => "no backup yet".to_owned(),
        0 => "no readable backup".to_owned(),
        _ if destination.has_log_mirror => "has every acknowledged change (log mirror)".to_owned(),
        until_ms => format!("restorable to {}", time(until_ms)),
    };
    let separator = if destination.problem.is_empty() { "" } else { "; failing: " };
    format!("\n{}: {state}{separator}{}", bare(&destination.backend), destination.problem)
}
