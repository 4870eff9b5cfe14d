//! Reads the output of `aws s3 ls --recursive`: a time, a size and a key on each line. The times are in the unknown
//! local zone of the machine that listed. They are read as UTC, and so are half a day off at most.

use crate::error::Error;
use crate::logs::input::Input;
use crate::logs::inventory::columns::possible_size;
use crate::logs::inventory::tally::Tally;
use crate::logs::lines::{self, Line};
use crate::logs::listings::{Listing, Listings};
use crate::logs::{TIME_MAX_S, tables, times};

/// The length of `2024-03-04 05:06:07`.
const TIME_BYTES: usize = 19;

/// A size is filled up to this length with blanks before it, and with its unit if it has one.
const SIZE_BYTES: usize = 10;

/// The units of `--human-readable`, each with its power of two.
const UNITS: [(&str, i32); 7] =
    [("Byte", 0), ("Bytes", 0), ("KiB", 10), ("MiB", 20), ("GiB", 30), ("TiB", 40), ("PiB", 50)];

/// How the lines begin that `--summarize` adds.
const SUMS: [&str; 2] = ["Total Objects:", "Total Size:"];

const NO_LINE: &str = "it lacks a time, a size or a key";

struct Entry<'a> {
    written_s: u64,
    size_bytes: u64,
    is_rounded: bool,
    key: &'a str,
}

pub fn is_one(beginning: &str) -> bool {
    let first = beginning.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    is_folder(first) || is_sum(first) || Entry::of(first).is_ok()
}

pub fn read(input: Input, bucket: &str, log: &mut dyn Listings) -> Result<(), Error> {
    let Input { origin, mut reader, .. } = input;
    log.begin_table(None);
    log.stats().note(
        "`aws s3 ls` shows neither storage classes nor noncurrent versions: if the bucket has \
         any, give the output of `aws s3api list-object-versions` instead",
    );
    let (mut buffer, mut tally, mut is_any_rounded) = (Vec::new(), Tally::default(), false);
    loop {
        let kind = lines::next(&mut reader, &mut buffer).map_err(|source| origin.failed(source))?;
        let entry = match (kind, std::str::from_utf8(&buffer)) {
            (Line::End, _) => break,
            (Line::TooLong, _) => Err("it is too long"),
            (Line::Text, Err(_)) => Err(tables::NO_TEXT),
            (Line::Text, Ok(line)) if line.trim().is_empty() || is_sum(line) => continue,
            (Line::Text, Ok(line)) if is_folder(line) => {
                let remedy = "list again with `aws s3 ls --recursive s3://BUCKET`";
                return Err(Error::ListingFolders { path: origin.path, remedy });
            }
            (Line::Text, Ok(line)) => Entry::of(line),
        };
        match entry {
            Ok(Entry { written_s, size_bytes, is_rounded, key }) => {
                let (written_s, class, moved_s) = (Some(written_s), None, None);
                log.add_current(Listing {
                    bucket,
                    key,
                    size_bytes,
                    written_s,
                    class,
                    moved_s,
                    idle_days_max: None,
                    version: None,
                });
                tally.count_row(log);
                is_any_rounded |= is_rounded;
            }
            Err(why) => tally.count_garbage(&String::from_utf8_lossy(&buffer), why, log),
        }
        log.check_room()?;
    }
    if is_any_rounded {
        log.stats().note(
            "the sizes of the listing are rounded, each by up to 5 %: list again without --human-readable for exact figures",
        );
    }
    tally.finish(origin.path, "`aws s3 ls`".to_owned())
}

/// Without `--recursive`, such a line stands for all that is in a folder.
fn is_folder(line: &str) -> bool {
    line.trim_start().starts_with("PRE ") && line.ends_with('/')
}

fn is_sum(line: &str) -> bool {
    SUMS.iter().any(|sum| line.trim_start().starts_with(sum))
}

impl<'a> Entry<'a> {
    fn of(line: &'a str) -> Result<Self, &'static str> {
        let (time, rest) = line.split_at_checked(TIME_BYTES).ok_or(NO_LINE)?;
        let written_s = times::of_iso_8601(time).filter(|at_s| *at_s <= TIME_MAX_S);
        let (written_s, rest) = written_s.zip(rest.strip_prefix(' ')).ok_or(NO_LINE)?;
        let (number, after) = rest.trim_start_matches(' ').split_once(' ').ok_or(NO_LINE)?;
        // A key may begin with the name of a unit too, but only behind the room for the size.
        let with_unit =
            after.split_once(' ').filter(|(_, key)| rest.len() - key.len() <= SIZE_BYTES + 1);
        let with_unit = with_unit.and_then(|(unit, key)| {
            UNITS.iter().find(|(name, _)| *name == unit).map(|(_, power)| (*power, key))
        });
        let (size_bytes, key) = match with_unit {
            Some((power, key)) => {
                let count = number.parse::<f64>().ok().filter(|count| *count >= 0.0);
                (count.map(|count| (count * 2_f64.powi(power)).round() as u64), key)
            }
            None => (number.parse().ok(), after),
        };
        let size_bytes = possible_size(size_bytes.filter(|_| !key.is_empty()).ok_or(NO_LINE)?)?;
        let is_rounded = with_unit.is_some_and(|(power, _)| power > 0);
        Ok(Self { written_s, size_bytes, is_rounded, key })
    }
}
