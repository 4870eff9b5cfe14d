//! `vaultaire backend unpack`: extracts the blobs from a pack (a file of many small blobs), without a cluster.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use serde_json::json;
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::error::Error;
use vaultaire_storage::backend::BlobDescription;
use vaultaire_storage::backends::disk::pack::{self, Member};
use vaultaire_storage::pack::index::{PackIndex, STORED_BYTES_MAX};

use crate::applied;
use crate::output::{Output, bytes, table};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The pack: a file on a disk backend whose name starts with %, or a blob whose name ends with
    /// .pack.
    pack: PathBuf,
    /// Extract each blob to a file in this new directory [default: only list the blobs].
    #[arg(long)]
    output: Option<PathBuf>,
}

pub fn run(Args { pack, output: folder }: Args, output: Output) -> Result<(), Error> {
    let read = File::open(&pack).and_then(|file| members(&file));
    let (members, damaged) = read.map_err(|source| Error::file("read", &pack, source))?;
    let pack = pack.display();
    if members.is_empty() {
        return Err(Error::Usage(format!(
            "{pack} contains no intact blob; pack names start with % or end with .pack"
        )));
    }
    if let Some(folder) = &folder {
        fs::create_dir(folder).map_err(|source| Error::file("create", folder, source))?;
        applied::record(format!("create {}", folder.display()));

        write_members(folder, &members).inspect_err(|_| {
            let step = "write the remaining blobs".to_owned();
            applied::stopped_before([step], "delete the directory before you repeat the command");
        })?;
    }
    let value =
        json!({ "blobs": members.iter().map(to_json).collect::<Vec<_>>(), "damaged": damaged });
    output.print(&value, || table(&["FILE", "SIZE", "OBJECT"], members.iter().map(row)))?;
    // The output lists each file.
    applied::clear();

    match damaged {
        0 => Ok(()),
        _ => Err(Error::Problem(format!(
            "{damaged} more blob(s) of {pack} are corrupt or truncated; other disks may have copies"
        ))),
    }
}

fn write_members(folder: &Path, members: &[Member]) -> Result<(), Error> {
    for member in members {
        let path = folder.join(member.number.to_string());
        let written = files::create_private(&path)?.write_all(&member.bytes);
        written.map_err(|source| Error::file("write", &path, source))?;
    }
    Ok(())
}

/// The intact blobs of the pack, and the number of damaged ones.
fn members(file: &File) -> io::Result<(Vec<Member>, usize)> {
    let mut bytes = Vec::new();
    file.take(STORED_BYTES_MAX).read_to_end(&mut bytes)?;
    let PackIndex { entries, is_complete } = PackIndex::of(&bytes);
    if !is_complete {
        let (whole, damaged) = pack::unpack(file)?;
        if whole.len() >= entries.len() {
            return Ok((whole, damaged));
        }
    }

    let whole = (0..).zip(&entries).filter_map(|(number, entry)| {
        let (bytes, attributes) = entry.extract(&bytes, 0)?;
        Some(Member { number, bytes, description: BlobDescription { attributes, written: None } })
    });
    let whole: Vec<Member> = whole.collect();
    let damaged = entries.len() - whole.len() + usize::from(!is_complete);
    Ok((whole, damaged))
}

/// `None`: the blob has no name, or an encrypted one.
fn url(member: &Member) -> Option<String> {
    let names = &member.description.attributes;
    (!names.key.is_empty()).then(|| format!("s3://{}/{}", names.bucket, names.key))
}

fn to_json(member: &Member) -> serde_json::Value {
    json!({ "file": member.number.to_string(), "size_bytes": member.bytes.len(), "object": url(member) })
}

fn row(member: &Member) -> Vec<String> {
    let object = url(member).map_or("-".to_owned(), |url| url.escape_debug().to_string());
    vec![member.number.to_string(), bytes(member.bytes.len() as u64), object]
}
