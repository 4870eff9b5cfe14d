//! `vaultaire user export` and `import`: copy users, keys and policies to another cluster. The nodes encrypt and
//! decrypt the file, so no user's secret passes through this command in plaintext.

use std::io::Read;
use std::path::{Path, PathBuf};

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_identity::users::export::{ExportFile, FILE_BYTES_MAX};
use vaultaire_runtime::admin;
use vaultaire_runtime::admin::import_users_response::{Difference, Outcome};

use crate::applied;
use crate::arguments::files::read_secret;
use crate::client::Client;
use crate::output::{Output, STDOUT, table, time};
use crate::output_files::write_new;

#[derive(Debug, clap::Args)]
pub struct ExportArgs {
    /// The new file, or `-` for stdout.
    file: PathBuf,
    /// A file containing the passphrase that encrypts the export.
    #[arg(long)]
    passphrase_file: PathBuf,
}

#[derive(Debug, clap::Args)]
pub struct ImportArgs {
    /// A file from `vaultaire user export`, or `-` for stdin.
    file: PathBuf,
    /// A file containing the passphrase of the export.
    #[arg(long)]
    passphrase_file: PathBuf,
    /// Show the changes without applying them.
    #[arg(long)]
    dry_run: bool,
    /// Also restore the keys and permissions that were deleted or changed here after the export.
    /// Deleted users are never restored.
    #[arg(long)]
    restore_deleted: bool,
    /// Delete the users, keys, groups, policies and memberships that the export records as deleted.
    #[arg(long)]
    prune: bool,
}

pub async fn export(client: &Client, args: &ExportArgs, output: Output) -> Result<(), Error> {
    let passphrase = read_secret(&args.passphrase_file)?.expose().to_owned();
    let admin::ExportUsersResponse { file, users, keys, groups } =
        client.call(admin::ExportUsersRequest { passphrase }).await?;
    write_new(&args.file, &file)?;
    if args.file == Path::new(STDOUT) {
        return Ok(());
    }
    let value = json!({ "file": args.file, "users": users, "keys": keys, "groups": groups });
    output.print(&value, || {
        format!(
            "{} contains {users} user(s), {keys} access key(s) with their secrets, {groups} \
             group(s), and bucket settings.\nImport it into another cluster with \
             `vaultaire user import`.",
            args.file.display()
        )
    })
}

pub async fn import(client: &Client, args: &ImportArgs, output: Output) -> Result<(), Error> {
    if args.prune {
        client.refuse_older_release().await?;
    }

    let request = admin::ImportUsersRequest {
        file: read(&args.file)?,
        passphrase: read_secret(&args.passphrase_file)?.expose().to_owned(),
        validate_only: args.dry_run,
        restore_deleted: args.restore_deleted,
        prune: args.prune,
    };
    let answer = client.call(request).await?;
    let to_json = |one: &Difference| {
        let outcome = word(one.outcome()).replace(' ', "_");
        json!({ "subject": one.subject, "outcome": outcome, "note": one.note, "needs_action": one.needs_action })
    };
    let value = json!({
        "cluster_id": answer.cluster_id,
        "taken_at_ms": answer.taken_at_ms,
        "dry_run": args.dry_run,
        "differences": answer.differences.iter().map(to_json).collect::<Vec<_>>(),
    });
    output.print(&value, || text(&answer, args))?;
    // The output lists each change.
    applied::clear();

    if answer.differences.iter().any(|one| one.needs_action) {
        let verb = if args.dry_run { "would be" } else { "is" };
        return Err(Error::Unmet(format!(
            "the import {verb} incomplete; follow the notes of the entries that are left out, and import again"
        )));
    }
    Ok(())
}

/// Reads an export. Any other file may have secrets in the clear, and is not sent to the node.
fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let fail = |source| Error::file("read", path, source);
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(fail)?),
    };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes).map_err(fail)?;
    ExportFile::parse(&bytes).map_err(|why| Error::Usage(format!("{}: {why}", path.display())))?;
    Ok(bytes)
}

fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Added => "added",
        Outcome::Replaced => "replaced",
        Outcome::Deleted => "deleted",
        Outcome::LeftOut => "left out",
        Outcome::OnlyHere => "only here",
        Outcome::Unspecified => "differs",
    }
}

fn text(answer: &admin::ImportUsersResponse, args: &ImportArgs) -> String {
    let mut differences: Vec<&Difference> = answer.differences.iter().collect();
    // Entries that need a decision are printed last, where they are most visible.
    differences
        .sort_by_key(|one| (one.outcome() != Outcome::Deleted, one.outcome, one.needs_action));
    let count = |outcome| differences.iter().filter(|one| one.outcome() == outcome).count();
    let taken = time(answer.taken_at_ms);
    let mut paragraphs = vec![format!("export of cluster {}, made {taken}", answer.cluster_id)];
    if !differences.is_empty() {
        let rows = differences
            .iter()
            .map(|one| vec![word(one.outcome()).to_owned(), one.subject.clone(), one.note.clone()]);
        paragraphs.push(table(&["OUTCOME", "RESOURCE", "NOTE"], rows));
    }
    paragraphs.push(
        match count(Outcome::Added) + count(Outcome::Replaced) + count(Outcome::Deleted) {
            0 => "nothing to change".to_owned(),
            changes if args.dry_run => {
                format!("{changes} change(s) would be made; nothing was changed")
            }
            changes => format!("{changes} change(s) were made"),
        },
    );
    if count(Outcome::OnlyHere) > 0 {
        let advice = "Entries marked `only here` remain in effect. If a key was revoked in the other cluster, revoke it here too:\n  vaultaire access-key delete ACCESS_KEY";
        paragraphs.push(advice.to_owned());
    }
    paragraphs.join("\n\n")
}
