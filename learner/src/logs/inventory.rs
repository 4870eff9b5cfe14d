//! Reads the list of a bucket's objects, row by row: an S3 Inventory, Azure's blob inventory, an inventory report of
//! Google's Storage Insights, a user's own table, or a listing by the AWS CLI.
//!
//! ```text
//! manifest       which tables make an inventory, and of which day it is
//! table          one table in CSV or Parquet -> its rows
//! columns        a row, in any provider's words -> a version of an object
//! listing_text   the output of `aws s3 ls --recursive`
//! listing_json   the output of `aws s3api list-objects-v2` and `list-object-versions`
//! tally          how many rows of a file could be read, and whether that is enough
//! ```

mod manifest;
mod table;
mod columns;
mod listing_text;
mod listing_json;
mod tally;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::logs::folders;
use crate::logs::input::{FileOpener, Input};
use crate::logs::inventory::manifest::Manifest;
use crate::logs::inventory::table::Context;
use crate::logs::listings::{Listings, UNNAMED_BUCKET};
use crate::logs::parquet::{ParquetRows, is_parquet};

/// The kind of a file, as its first bytes show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Parquet,
    Orc,
    ListingText,
    ListingJson,
    /// JSON that is no listing, and so perhaps a manifest.
    Json,
    Text,
}

/// `path` is a manifest, a single table or listing, or a folder that has some of them at any depth.
/// Of each bucket's manifests in a folder, only the newest is read. `bucket` is for lists that name
/// none.
pub fn read(path: &Path, bucket: Option<&str>, log: &mut dyn Listings) -> Result<(), Error> {
    if path.is_dir() {
        return read_folder(path, bucket, log);
    }
    let input = open(path)?;
    match Format::of(&input) {
        Format::Json => read_manifest(&Manifest::read(path, input)?, log),
        _ => read_file(path, input, &Context { bucket, ..Context::default() }, log),
    }
}

impl Format {
    fn of(input: &Input) -> Self {
        let text = input.first_text();
        // A text may begin with the same three letters, but has no control characters.
        let is_orc = || input.beginning.iter().any(|byte| *byte < b'\t');
        if is_parquet(input) {
            Self::Parquet
        } else if input.beginning.starts_with(b"ORC") && is_orc() {
            Self::Orc
        } else if listing_json::is_one(text) {
            Self::ListingJson
        } else if text.trim_start().starts_with('{') {
            Self::Json
        } else if listing_text::is_one(text) {
            Self::ListingText
        } else {
            Self::Text
        }
    }
}

fn open(path: &Path) -> Result<Input, Error> {
    FileOpener::new(|_| {}).open(path)
}

fn read_folder(path: &Path, bucket: Option<&str>, log: &mut dyn Listings) -> Result<(), Error> {
    let files = folders::files(path)?;
    let manifests = manifest::newest(&files)?;
    if manifests.is_empty() {
        return match read_loose_files(&files, bucket, log)? {
            0 => Err(Error::NoInventory { path: path.display().to_string() }),
            1 => Ok(()),
            _ => {
                log.stats().note(
                    "the folder of the inventory has several tables and no manifest, so that all were read: if they are of different days, give those of one day only",
                );
                Ok(())
            }
        };
    }
    if manifest::count(&files) > manifests.len() {
        log.stats().has_older_manifests = true;
    }
    if manifest::may_overlap(&manifests) {
        log.stats().note(
            "the inventories of several rules of one account were read: if the rules list the same blobs, give the manifest of one only",
        );
    }
    manifests.iter().try_for_each(|manifest| read_manifest(manifest, log))
}

/// Reads the files that need no manifest, and returns their number.
fn read_loose_files(
    files: &[PathBuf],
    bucket: Option<&str>,
    log: &mut dyn Listings,
) -> Result<usize, Error> {
    let mut count = 0;
    for file in files {
        let input = open(file)?;
        let is_inventory = match Format::of(&input) {
            Format::Orc | Format::ListingText | Format::ListingJson => true,
            Format::Parquet => columns::is_whole(ParquetRows::open(file, &input.origin)?.header()),
            Format::Text => {
                columns::header(input.first_text()).is_some_and(|header| columns::is_whole(&header))
            }
            Format::Json => false,
        };
        if is_inventory {
            read_file(file, input, &Context { bucket, ..Context::default() }, log)?;
            count += 1;
        } else {
            let stats = log.stats();
            stats.foreign_files += 1;
            stats.first_foreign_file.get_or_insert(input.origin.path);
        }
    }
    Ok(count)
}

fn read_manifest(manifest: &Manifest, log: &mut dyn Listings) -> Result<(), Error> {
    let context = manifest.context()?;
    let tables = manifest.tables()?;
    log.stats().set_provider(manifest.provider);
    if let Some(account) = manifest.account() {
        log.stats().check_account(account)?;
    }

    if tables.is_empty() {
        // The manifest of an empty bucket names no file, but is still an inventory.
        log.begin_table(context.listed_s);
    }
    for file in tables {
        let input = open(&file)?;
        match manifest.is_parquet() {
            true => table::read_parquet(&file, &input.origin, &context, log)?,
            false => read_file(&file, input, &context, log)?,
        }
    }
    Ok(())
}

fn read_file(
    path: &Path,
    input: Input,
    context: &Context<'_>,
    log: &mut dyn Listings,
) -> Result<(), Error> {
    let bucket = context.bucket.unwrap_or(UNNAMED_BUCKET);
    match Format::of(&input) {
        Format::Parquet => table::read_parquet(path, &input.origin, context, log),
        Format::Orc => {
            Err(Error::InventoryFormat { path: input.origin.path, format: "ORC".to_owned() })
        }
        Format::ListingText => listing_text::read(input, bucket, log),
        Format::ListingJson => listing_json::read(input, bucket, log),
        Format::Json | Format::Text => table::read_text(input, context, log),
    }
}
