//! Tests of logs with many files, with and without an inventory.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod azure;
mod bounds;
mod folders;
mod formats;
mod inventories;
mod reads;
mod room;

use std::io::Write;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use tempfile::TempDir;

use super::*;
use crate::error::Error;
use crate::logs::access::{Access, LoggedOperation};

/// A temporary folder, deleted when it is dropped.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Writes a file and creates its folders.
    fn file(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, content).unwrap();
        path
    }
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

/// A line of a server access log at a second of 2026.
fn line(second: u64, operation: &str, key: &str, sent: u64, size: u64) -> String {
    let (day, of_day) = (second / 86_400 + 1, second % 86_400);
    let (hour, minute, second) = (of_day / 3_600, of_day / 60 % 60, of_day % 60);
    format!(
        "owner photos [{day:02}/Jan/2026:{hour:02}:{minute:02}:{second:02} +0000] 192.0.2.3 requester ID {operation} {key} \"GET /{key} HTTP/1.1\" 200 - {sent} {size} 7 5 \"-\" \"agent\" - host\n"
    )
}

/// 2026-01-01.
const START_S: u64 = 1_767_225_600;

fn read(path: &Path) -> Result<Log, Error> {
    files::read(path, None, |_| {})
}

fn told(path: &Path) -> String {
    read(path).unwrap_err().to_string()
}

/// Bucket, key, time, operation, size and bytes sent.
type Content<'a> = (&'a str, &'a str, u64, LoggedOperation, Option<u64>, Option<u64>);

/// The accesses without their lines, which depend on the files.
fn content(log: &Log) -> Vec<Content<'_>> {
    let mut all: Vec<_> = log
        .accesses
        .to_vec()
        .into_iter()
        .map(|one| {
            let (bucket, key) = (log.names.bucket(one.object), log.names.key(one.object));
            (bucket, key, one.at_s(), one.operation, one.size_bytes(), one.sent_bytes())
        })
        .collect();
    // Objects are numbered in the order in which they appear.
    all.sort_by_key(|one| (one.1, one.2));
    all
}

#[test]
fn an_access_is_small() {
    assert_eq!(size_of::<Access>(), 32);
}

#[test]
fn files_that_overlap_are_one_log() {
    let lines: Vec<String> = (0..200)
        .map(|number| {
            let operation = ["REST.PUT.OBJECT", "REST.GET.OBJECT", "REST.GET.OBJECT"][number % 3];
            line(number as u64 * 700, operation, &format!("k{}", number % 7), 9, 9)
        })
        .collect();
    let folder = Folder::new();
    let whole = folder.file("whole", lines.concat().as_bytes());
    for name in ["parts/2026/b", "parts/2026/a.gz", "parts/c", "parts/.hidden"] {
        let own =
            |number: usize| ["parts/2026/b", "parts/2026/a.gz", "parts/c"][number % 3] == name;
        let numbered = lines.iter().enumerate().rev();
        let part: String =
            numbered.filter(|(number, _)| own(*number)).map(|(_, line)| line.as_str()).collect();
        match name.ends_with(".gz") {
            true => {
                // Some programs write several gzip members one after the other.
                let (first, second) = part.split_at(part.len() / 2);
                folder.file(name, &[gzip(first.as_bytes()), gzip(second.as_bytes())].concat())
            }
            false => folder.file(name, part.as_bytes()),
        };
    }
    folder.file("parts/empty", b"");
    folder.file("parts/empty.gz", &gzip(b""));
    let (whole, parts) = (read(&whole).unwrap(), read(&folder.path().join("parts")).unwrap());
    assert_eq!(content(&whole), content(&parts));
    assert_eq!(whole.stats, parts.stats);
    assert_eq!(whole.stats.lines, 200);
    assert_eq!((whole.first_s, whole.last_s), (parts.first_s, parts.last_s));
    assert_eq!(parts.sources.len(), 3);
    assert_eq!(
        parts.place(parts.sources[1].lines_before + 4),
        format!("line 4 of {}", parts.sources[1].path)
    );
    assert_eq!(whole.place(4), "line 4");
}

#[test]
fn tables_may_be_compressed_and_in_a_folder() {
    let folder = Folder::new();
    let table = |lines: &str| format!("\u{feff}{}\n{lines}", csv::HEADER);
    folder.file("b.csv", table("100,b,k,PUT,5,\n300,b,k,GET,,2\n300,b,k,GET,,1\n").as_bytes());
    folder.file("a.csv.gz", &gzip(table("200,b,k,GET,,\n190,b,k,GET,,\n").as_bytes()));
    let log = read(folder.path()).unwrap();
    let own: Vec<_> =
        log.accesses.to_vec().into_iter().map(|one| (one.at_s(), one.sent_bytes())).collect();
    // Lines of our own format are never joined into one read.
    assert_eq!(own, [(100, None), (190, None), (200, None), (300, Some(2)), (300, Some(1))]);
    assert_eq!(log.stats.backwards, 1);
}

#[test]
fn thousands_separators_give_the_result_of_the_clean_log() {
    // The first size can be read only with the help of later lines.
    let sizes = ["12_000", "3_786", "155", "1_000", "1_234_567"];
    let folder = Folder::new();
    let write = |name: &str, separator: &str| {
        let lines = sizes.iter().enumerate().map(|(number, size)| {
            let size = size.replace('_', separator);
            format!("{},b,k{number},GET,\"{size}\",\"{size}\"\n", START_S + number as u64)
        });
        let text = format!("{}\n{}", csv::HEADER, lines.collect::<String>());
        read(&folder.file(name, text.as_bytes())).unwrap()
    };

    let clean = write("clean.csv", "");
    assert_eq!(clean.accesses.len(), 5);

    for log in [write("commas.csv", ","), write("points.csv", "."), write("blanks.csv", " ")] {
        assert_eq!(content(&log), content(&clean));
        assert_eq!(log.stats, clean.stats);
    }
}

#[test]
fn a_log_whose_numbers_stay_ambiguous_is_refused() {
    let lines = "100,b,a,PUT,155,\n101,b,b,PUT,3200000.000,\n102,b,c,PUT,12.000,\n";
    let folder = Folder::new();
    let path = folder.file("mixed.csv", format!("{}\n{lines}", csv::HEADER).as_bytes());

    assert!(matches!(read(&path), Err(Error::AmbiguousNumbers { lines: 1, .. })));
}

#[test]
fn separators_without_quotes_are_refused_and_a_comma_in_a_key_is_not() {
    let folder = Folder::new();
    let read_with = |name: &str, line: &str| {
        let clean = "100,b,a,PUT,155,\n101,b,a,GET,155,155\n102,b,a,GET,155,155";
        read(&folder.file(name, format!("{}\n{clean}\n{line}\n", csv::HEADER).as_bytes()))
    };

    let grouped = read_with("grouped.csv", "103,b,c,PUT,5,368,709,120,");
    assert!(matches!(grouped, Err(Error::AmbiguousNumbers { lines: 1, .. })));

    let of_key = read_with("key.csv", "103,b,c,d,GET,155,155");
    assert_eq!(of_key.unwrap().stats.garbage, 1);
}

#[test]
fn integers_in_another_column_do_not_make_a_fraction_thousands() {
    let folder = Folder::new();
    let read_lines = |name: &str, lines: &str| {
        read(&folder.file(name, format!("{}\n{lines}", csv::HEADER).as_bytes()))
    };

    let undecided = read_lines("undecided.csv", "100,b,a,GET,12.000,12\n101,b,b,GET,7.000,7\n");
    assert!(matches!(undecided, Err(Error::AmbiguousNumbers { lines: 2, .. })));

    let fractions = read_lines("fractions.csv", "100,b,a,GET,12.000,12\n101,b,b,GET,7000.000,7\n");
    let clean = read_lines("clean.csv", "100,b,a,GET,12,12\n101,b,b,GET,7000,7\n");
    assert_eq!(content(&fractions.unwrap()), content(&clean.unwrap()));
}

#[test]
fn progress_is_told_in_bytes_as_they_are_stored() {
    let folder = Folder::new();
    let lines: String = (0..50).map(|second| line(second, "REST.GET.OBJECT", "k", 9, 9)).collect();
    folder.file("a", lines.as_bytes());
    folder.file("b.gz", &gzip(lines.as_bytes()));
    let mut last = 0;
    files::read(folder.path(), None, |read| {
        assert!(read >= last);
        last = read;
    })
    .unwrap();
    assert_eq!(last, files::size_bytes(folder.path()).unwrap());
    assert_eq!(last, (lines.len() + gzip(lines.as_bytes()).len()) as u64);
}

#[test]
fn what_is_no_log_is_refused_with_the_name_of_the_file() {
    let folder = Folder::new();
    assert!(told(folder.path()).contains("there is no file in this folder"));
    let good = line(0, "REST.GET.OBJECT", "k", 9, 9);
    folder.file("a", good.as_bytes());
    let table = folder.file("b", format!("{}\n9,b,k,PUT,1,\n", csv::HEADER).as_bytes());
    let mixed = told(folder.path());
    assert!(mixed.contains("b is a table of accesses, but"), "{mixed}");
    assert!(mixed.contains("a is an S3 server access log"), "{mixed}");
    let unknown = told(&folder.file("b", b"once upon a time\nthere was a log\n"));
    assert!(unknown.contains("b begins with \"once upon a time\""), "{unknown}");
    let cut = gzip(good.repeat(2_000).as_bytes());
    std::fs::write(&table, &cut[..cut.len() / 2]).unwrap();
    let broken = told(folder.path());
    assert!(broken.contains("b is truncated or not gzip"), "{broken}");
    assert!(told(&folder.path().join("nothing")).contains("nothing"));
    std::fs::write(&table, b"").unwrap();
    assert!(told(&table).contains("is empty"));
}

#[test]
fn a_log_of_no_accesses_says_what_it_is_of() {
    let folder = Folder::new();
    let heads = line(0, "REST.HEAD.OBJECT", "k", 0, 9) + &line(0, "REST.GET.NEW", "k", 0, 9);
    let found = told(&folder.file("heads", heads.as_bytes()));
    assert!(found.contains("none of 2 lines reads, writes or deletes an object"), "{found}");
    assert!(found.contains("one is \"REST.GET.NEW\""), "{found}");
    let no_key = line(0, "REST.GET.OBJECT", "-", 9, 9).repeat(3);
    let found = told(&folder.file("keys", no_key.as_bytes()));
    let wanted = "is not a log line (it names no key), nor is any other of 3";
    assert!(found.contains(wanted), "{found}");
}

#[test]
fn the_source_of_a_copy_is_read() {
    let azure = |name: &str, key: &str, bytes: u64| {
        format!(
            r#"{{"time":"2025-02-10T05:04:00Z","category":"StorageWrite","operationName":"{name}","statusCode":200,"properties":{{"objectKey":"/a/b/{key}","requestBodySize":{bytes}}}}}"#
        ) + "\n"
    };
    let azure = azure("PutBlob", "base/image", 70) + &azure("CopyBlobSource", "base/image", 0);

    let google = "time_micros,cs_method,cs_uri,sc_status,cs_bytes,sc_bytes,cs_bucket,cs_object\n\
        1739163840000000,PUT,/b/base/image,200,70,0,b,base/image\n\
        1739163841000000,POST,/storage/v1/b/b/o/base%2Fimage/rewriteTo/b/other/o/copy,200,2,300,b,base/image\n";

    for text in [&*azure, google] {
        let log = crate::tests::read_text(text);
        let accesses = log.accesses.to_vec();
        let last = accesses.last().unwrap();

        assert_eq!(log.names.buckets, ["b"]);
        assert_eq!((accesses.len(), log.names.key(last.object)), (2, "base/image"));
        assert_eq!((last.operation, last.size_bytes()), (LoggedOperation::Get, Some(70)));
    }
}
