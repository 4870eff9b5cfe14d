//! Reads a log from one file or a folder of files, plain or compressed with gzip, with inventories
//! if there are some.

use std::fs;
use std::io::Cursor;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::logs::builder::{LogBuilder, excerpt};
use crate::logs::copies::Tables;
use crate::logs::formats::Format;
use crate::logs::input::{FileOpener, Input, Origin};
use crate::logs::read_options::{LogDialect, ReadLimits};
use crate::logs::{Log, csv, folders, inventory};

/// Reads a log, and an inventory if there is one. `report` is called now and then with the number
/// of bytes read, as stored in the files.
pub fn read(path: &Path, inventory: Option<&Path>, report: impl FnMut(u64)) -> Result<Log, Error> {
    read_within(ReadLimits::default(), path, inventory, report)
}

/// Like [`read`], within limits.
pub fn read_within(
    bounds: ReadLimits,
    path: &Path,
    inventory: Option<&Path>,
    progress: impl FnMut(u64),
) -> Result<Log, Error> {
    let inventories = Vec::from_iter(inventory.map(Path::to_owned));
    read_all(
        bounds,
        Sources { log: path, inventories: &inventories, may_have_copies: false },
        [],
        progress,
    )
}

#[derive(Clone, Copy, Debug)]
pub struct Sources<'a> {
    pub log: &'a Path,
    pub inventories: &'a [PathBuf],
    /// Identical files count once. Set it for files that a user gathered, but not for those of nodes, which may be
    /// equal.
    pub may_have_copies: bool,
}

/// Like [`read_within`], with any number of inventories, and with moves that are recorded beside the
/// log, as a cluster does: the second, the bucket and key, and the new storage class.
pub fn read_all<'a>(
    bounds: ReadLimits,
    Sources { log: path, inventories, may_have_copies }: Sources<'_>,
    moves: impl IntoIterator<Item = (u64, (&'a str, &'a str), &'a str)>,
    progress: impl FnMut(u64),
) -> Result<Log, Error> {
    let mut opener = FileOpener::new(progress);
    let mut known: Option<(Format, String, LogBuilder)> = None;
    let (mut foreign_files, mut first_foreign) = (0, None);
    let (files, mut tables) = (folders::files(path)?, Tables::default());
    for file in &files {
        let input = opener.open(file)?;
        // S3 writes no empty files, but copying may leave some.
        if input.beginning.trim_ascii().is_empty() {
            continue;
        }
        let path = input.origin.path.clone();
        let Some(format) = Format::of(&input) else {
            foreign_files += 1;
            first_foreign.get_or_insert_with(|| (path, first_line(&input)));
            continue;
        };
        let (first, first_path, builder) = known.get_or_insert_with(|| {
            (format.clone(), path.clone(), LogBuilder::new(format.dialect(), bounds))
        });
        if first.dialect() != format.dialect() {
            let (kind, other_kind) = (format.name(), first.name());
            return Err(Error::Mixed { path, kind, other_path: first_path.clone(), other_kind });
        }
        if may_have_copies && format.dialect() == LogDialect::Contract && tables.is_copy(file)? {
            builder.stats.copied_files += 1;
            builder.stats.first_copied_file.get_or_insert(path);
            continue;
        }
        format.read_into(input, builder, &mut || opener.report_progress())?;
        builder.check_room()?;
        opener.report_progress();
    }
    let mut builder = match (known, first_foreign) {
        (Some((_, _, mut builder)), foreign) => {
            builder.stats.foreign_files = foreign_files;
            builder.stats.first_foreign_file = foreign.map(|(path, _)| path);
            builder
        }
        (None, Some((path, found))) => {
            return Err(Error::Format { path, found, wanted: csv::HEADER });
        }
        (None, None) => return Err(Error::Empty { path: path.display().to_string() }),
    };
    moves.into_iter().for_each(|(at_s, name, class)| builder.add_transition(at_s, name, class));
    let bucket = builder.only_bucket().map(str::to_owned);
    inventories
        .iter()
        .try_for_each(|inventory| inventory::read(inventory, bucket.as_deref(), &mut builder))?;
    builder.finish(path.display().to_string())
}

/// Reads one file of a log by itself. None: it is empty.
pub fn read_part(file: Vec<u8>) -> Result<Option<LogBuilder>, Error> {
    let origin = Origin { path: "a part of the log".to_owned(), is_compressed: false };
    let input = Input::new(origin, Cursor::new(file))?;
    if input.beginning.trim_ascii().is_empty() {
        return Ok(None);
    }
    let Some(format) = Format::of(&input) else {
        return Err(Error::Format {
            found: first_line(&input),
            path: input.origin.path,
            wanted: csv::HEADER,
        });
    };
    let bounds = ReadLimits { buckets_max: usize::MAX, ..ReadLimits::default() };
    let mut builder = LogBuilder::new(format.dialect(), bounds);
    format.read_into(input, &mut builder, &mut || {})?;
    builder.check_room().map(|()| Some(builder))
}

fn first_line(input: &Input) -> String {
    excerpt(input.first_text().lines().next().unwrap_or_default())
}

/// The total size of all files.
pub fn size_bytes(path: &Path) -> Result<u64, Error> {
    let sizes = folders::files(path)?.into_iter().map(|file| {
        let size = fs::metadata(&file).map(|file| file.len());
        size.map_err(|source| Error::File { path: file.display().to_string(), source })
    });
    sizes.sum()
}
