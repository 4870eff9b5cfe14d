//! Tests of inventories.

use vaultaire_proto::prices::books;

use crate::bill::present::Present;
use crate::lifecycle::file::LifecycleFile;
use crate::logs::access::Access;
use std::collections::HashMap;

use super::*;
use crate::objects::gaps::Gaps;
use crate::objects::history::{self, Life, Window};
use crate::objects::prefixes::PrefixGroups;
use crate::objects::source::LoggedObjects;

/// As S3 delivers it (Amazon S3 User Guide, "Locating your inventory list").
const MANIFEST: &str = r#"{
  "sourceBucket": "photos",
  "destinationBucket": "arn:aws:s3:::inventories",
  "version": "2016-11-30",
  "creationTimestamp": "1767312000000",
  "fileFormat": "CSV",
  "fileSchema": "Bucket, Key, VersionId, IsLatest, IsDeleteMarker, Size, LastModifiedDate, ETag, StorageClass",
  "files": [{ "key": "lists/photos/daily/data/one.csv.gz", "size": 1, "MD5checksum": "f11166069f1990abeb9c97ace9cdfabc" }]
}"#;

/// A row with the columns of `MANIFEST`.
fn row(key: &str, size: u64, written: &str) -> String {
    format!(
        "\"photos\",\"{key}\",\"v\",\"true\",\"false\",\"{size}\",\"{written}\",\"e\",\"STANDARD\"\n"
    )
}

/// Reads a log with an inventory that has a manifest.
fn both(lines: &str, rows: &str) -> Result<Log, Error> {
    let folder = Folder::new();
    let log = folder.file("log", lines.as_bytes());
    let manifest =
        folder.file("lists/photos/daily/2026-01-02T00-00Z/manifest.json", MANIFEST.as_bytes());
    folder.file("lists/photos/daily/data/one.csv.gz", &gzip(rows.as_bytes()));
    let of_folder = files::read(&log, manifest.parent(), |_| {})?;
    let of_file = files::read(&log, Some(&manifest), |_| {})?;
    assert_eq!(content(&of_folder), content(&of_file));
    Ok(of_file)
}

fn lives(log: &Log) -> Vec<(&str, Life)> {
    let all = crate::tests::lives(log, None).into_iter();
    let mut all: Vec<_> = all.map(|life| (log.names.key(life.object), life)).collect();
    all.sort_by_key(|(key, _)| *key);
    all
}

/// A log from the first second of 2026 to the second day.
fn log() -> String {
    line(0, "REST.GET.OBJECT", "read", 5, 5) + &line(90_000, "REST.PUT.OBJECT", "written", 0, 6)
}

#[test]
fn what_nobody_read_lives_from_when_it_was_written() {
    let rows = [
        row("old+one/%C3%BC", 7, "2025-06-01T00:00:00.000Z"),
        row("new", 8, "2026-01-01T12:00:00.000Z"),
        row("read", 5, "2025-06-01T00:00:00.000Z"),
        row("written", 6, "2026-01-02T01:00:00.000Z"),
        row("after", 9, "2026-03-01T00:00:00.000Z"),
        row("former", 9, "2025-06-01T00:00:00.000Z").replace("\"true\"", "\"false\""),
        "photos,gone,v,true,true,,2025-06-01T00:00:00.000Z,,\n".to_owned(),
    ];
    let log = both(&log(), &rows.concat()).unwrap();
    let june = 1_748_736_000;
    let found: Vec<_> = lives(&log)
        .into_iter()
        .map(|(key, life)| (key, life.size_bytes, life.from_s, life.is_new, life.idle_since_s))
        .collect();
    let noon = START_S + 43_200;
    assert_eq!(
        found,
        [
            ("new", 8, noon, true, noon),
            ("old one/ü", 7, START_S, false, june),
            ("read", 5, START_S, false, june),
            ("written", 6, START_S + 90_000, true, START_S + 90_000),
        ]
    );
    assert_eq!(log.stats.listed, 3);
    // Objects of the inventory do not extend the time of the log.
    assert_eq!((log.first_s, log.last_s), (START_S, START_S + 90_000));
    let window = Window::of(&log, None).unwrap();
    let gaps =
        Gaps::new(&LoggedObjects::new(&log, 1), window, &PrefixGroups::new(&log.names)).unwrap();
    let known = |group| gaps.known(group, 0).into_values().map(|sum| sum.seconds).sum::<u128>();
    let of_all = gaps.groups().map(known).max().unwrap();
    assert_eq!(of_all, 2 * u128::from(START_S - june), "both gaps have lasted since June");
}

#[test]
fn sizes_that_a_log_does_not_tell_come_from_the_inventory() {
    let unknown = |second, operation: &str, key: &str| {
        line(second, operation, key, 4, 0).replace(" 4 0 7", " 4 - 7")
    };
    let lines = [
        log(),
        unknown(10, "REST.COPY.OBJECT", "copied"),
        unknown(20, "REST.GET.OBJECT", "ranged"),
        unknown(30, "REST.DELETE.OBJECT", "deleted"),
        unknown(40, "REST.DELETE.OBJECT", "nowhere"),
        unknown(50, "REST.GET.OBJECT", "guessed"),
    ];
    let rows = ["ranged", "deleted"].map(|key| row(key, 70, "2025-06-01T00:00:00.000Z")).concat()
        + &row("copied", 70, "2026-01-01T00:00:10.000Z");
    let log = both(&lines.concat(), &rows).unwrap();
    let found = lives(&log).into_iter().map(|(key, life)| (key, life.size_bytes));
    let (keys, sizes): (Vec<_>, Vec<_>) = found.unzip();
    assert_eq!(keys, ["copied", "deleted", "guessed", "ranged", "read", "written"]);
    assert_eq!(sizes, [70, 70, 4, 70, 5, 6]);
    assert_eq!((log.stats.guessed, log.stats.sizeless), (1, 1));
    assert_eq!(log.stats.warnings().len(), 2);
}

#[test]
fn what_was_read_before_it_was_written_was_there_before() {
    let lines = log() + &line(50, "REST.GET.OBJECT", "k", 5, 5);
    let log = both(&lines, &row("k", 5, "2026-01-01T12:00:00.000Z")).unwrap();
    let lives = lives(&log);
    assert_eq!((lives[0].1.from_s, lives[0].1.is_new, lives[0].1.reads.len()), (START_S, false, 1));
}

#[test]
fn one_file_has_bucket_key_and_size_or_says_what_it_has() {
    let folder = Folder::new();
    let log = folder.file("log", log().as_bytes());
    let with =
        |rows: &str| files::read(&log, Some(&folder.file("list.csv", rows.as_bytes())), |_| {});
    let keys = |log: Log| {
        lives(&log).iter().map(|(key, life)| (key.to_string(), life.size_bytes)).collect::<Vec<_>>()
    };
    let expected =
        [("cold", 3), ("read", 5), ("written", 6)].map(|(key, size)| (key.to_owned(), size));
    assert_eq!(keys(with("photos,cold,3\n").unwrap()), expected);
    assert_eq!(keys(with("Size,ETag,Bucket,Key\n3,e,photos,cold\n").unwrap()), expected);
    let told = |rows: &str| with(rows).unwrap_err().to_string();
    let without = told("Bucket,Key\nphotos,cold\n");
    assert!(without.contains("has no column \"Size\" (it has Bucket, Key)"));
    let garbage = told("photos,cold,3,STANDARD\n");
    let wanted = "is not a row of Bucket, Key, Size (its column count is wrong)";
    assert!(garbage.contains(wanted), "{garbage}");
}

#[test]
fn a_manifest_that_cannot_be_followed_says_what_to_do() {
    let folder = Folder::new();
    let log = folder.file("log", log().as_bytes());
    let told = |manifest: &str| {
        let path = folder.file("manifest.json", manifest.as_bytes());
        files::read(&log, Some(&path), |_| {}).unwrap_err().to_string()
    };
    let missing = "names the file lists/photos/daily/data/one.csv.gz, which is neither";
    assert!(told(MANIFEST).contains(missing));
    assert!(told(&MANIFEST.replace("\"CSV\"", "\"ORC\"")).contains("set its format to CSV"));
    assert!(told(&MANIFEST.replace("Size,", "")).contains("has no column \"Size\""));
    assert!(told("{\"files\": []}").contains("is not valid as the manifest of an inventory"));
    let away = MANIFEST.replace("lists/photos/daily/data/one.csv.gz", "../../etc/..");
    assert!(told(&away).contains("names the file"));
}

/// A DELETE after an earlier version needs no size, unless that version was left out.
#[test]
fn what_is_left_out_leaves_no_delete_behind() {
    let delete = line(20, "REST.DELETE.OBJECT", "k", 0, 9).replace(" 0 9 7 ", " - - 7 ");
    let parts = line(10, "REST.COPY.PART_GET", "k", 0, 9).replace(" 0 9 7 ", " - - 7 ");
    let other = line(0, "REST.PUT.OBJECT", "other", 0, 9);
    let folder = Folder::new();
    let lines = other + &parts + &delete + &delete;
    let log = read(&folder.file("log", lines.as_bytes())).unwrap();
    assert_eq!((log.accesses.len(), log.stats.sizeless), (1, 3));
    assert_eq!(lives(&log).len(), 1);
}

#[test]
fn a_table_of_the_contract_takes_sizes_of_an_inventory_too() {
    let folder = Folder::new();
    let table = format!("{}\n100,photos,k,GET,,\n200,photos,k,GET,,\n", csv::HEADER);
    let table = folder.file("log.csv", table.as_bytes());
    let list = folder.file("list.csv", b"photos,k,9\nphotos,cold,3\n");
    let log = files::read(&table, Some(&list), |_| {}).unwrap();
    let sizes: Vec<_> =
        lives(&log).iter().map(|(_, life)| (life.size_bytes, life.reads.len())).collect();
    assert_eq!(sizes, [(3, 0), (9, 2)]);
    let log = read(&table).unwrap();
    let window = Window::of(&log, None).unwrap();
    let error =
        history::lives(&log, window.until_s, &log.accesses.to_vec()).unwrap_err().to_string();
    assert!(error.contains("provide an inventory"), "{error}");
}

#[test]
fn objects_are_in_the_storage_class_that_the_inventory_tells() {
    let rows = [
        row("film", 7, "2023-03-01T10:00:00.000Z").replace("STANDARD", "DEEP_ARCHIVE"),
        row("read", 5, "2025-06-01T00:00:00.000Z"),
        row("odd", 5, "2025-06-01T00:00:00.000Z").replace("STANDARD", "SHELF"),
        row("untold", 5, "2025-06-01T00:00:00.000Z").replace("STANDARD", ""),
    ];
    let log = both(&log(), &rows.concat()).unwrap();
    let classes: HashMap<&str, _> =
        (0..5).map(|object| (log.names.key(object), log.storage_class(object))).collect();
    let told = ["film", "read", "odd", "untold", "written"].map(|key| classes[key]);
    assert_eq!(told, [Some("DEEP_ARCHIVE"), Some("STANDARD"), Some("SHELF"), None, None]);
    let warnings = log.stats.warnings();
    assert!(warnings[0].contains("the first is \"SHELF\": does your own book"), "{warnings:?}");
    assert_eq!((warnings.len(), log.stats.unknown_classes), (1, 1));
}

/// A transition as a server access log tells it, at a second of 2026.
fn transition(second: u64, class: &str, key: &str) -> String {
    line(second, &format!("S3.TRANSITION{class}.OBJECT"), key, 0, 9)
}

/// The class that an object is written to, and each later one with its second of 2026.
fn classes(log: &Log, key: &str, version: usize) -> Vec<(u64, String)> {
    let book = books::builtin();
    let of_key = |access: &Access| log.names.key(access.object) == key;
    let accesses: Vec<Access> = log.accesses.to_vec().into_iter().filter(of_key).collect();
    let mut lives = history::lives(log, START_S + 900_000, &accesses).unwrap();
    let courses = Present::new(log, &book, &LifecycleFile::default()).place(
        &log.facts(accesses[0].object),
        &mut lives,
        log.first_s,
    );
    let (life, course) = (&lives[version], &courses[version]);
    let moves = course.itinerary(life).steps.into_iter().skip(usize::from(life.is_new));
    let all = [(0, course.uploaded)]
        .into_iter()
        .chain(moves.map(|step| (step.at_s - START_S, step.tier)));
    all.map(|(second, tier)| (second, book.tiers[tier].name.clone())).collect()
}

#[test]
fn a_move_in_the_second_of_the_upload_is_not_an_upload_to_its_tier() {
    let lines = [line(9, "REST.PUT.OBJECT", "quick", 0, 6), transition(9, "_SIA", "quick")];
    let listed = row("quick", 6, "2026-01-01T00:00:09.000Z").replace("STANDARD", "STANDARD_IA");
    let log = both(&lines.concat(), &listed).unwrap();
    assert_eq!(classes(&log, "quick", 0), [(0, "STANDARD".into()), (9, "STANDARD_IA".into())]);
}

#[test]
fn objects_change_their_class_as_the_rules_of_the_bucket_moved_them() {
    let lines = [
        log(),
        transition(86_400, "_SIA", "read"),
        transition(500_000, "", "read"),
        transition(500_000, "_GDA", "nobody-knows-it"),
        transition(200_000, "_INT", "written"),
        line(300_000, "REST.PUT.OBJECT", "written", 0, 6),
        line(600_000, "REST.GET.OBJECT", "direct", 5, 5),
    ];
    let listed = |key, class| row(key, 5, "2025-06-01T00:00:00.000Z").replace("STANDARD", class);
    let rows = [listed("read", "GLACIER"), listed("direct", "GLACIER_IR"), listed("written", "X")];
    let log = both(&lines.concat(), &rows.concat()).unwrap();
    assert_eq!((log.names.objects.len(), log.stats.transitions), (3, 4));
    let at = |second: u64, class: &str| (second, class.to_owned());
    // The inventory is from after the last change, so that it does not tell the first class.
    assert_eq!(
        classes(&log, "read", 0),
        [at(0, "STANDARD"), at(86_400, "STANDARD_IA"), at(500_000, "GLACIER")]
    );
    assert_eq!(classes(&log, "direct", 0), [at(0, "GLACIER_IR")]);
    // The listed version comes first. A new upload is in the class of uploads again.
    assert_eq!(
        classes(&log, "written", 1),
        [at(0, "STANDARD"), at(200_000, "INTELLIGENT_TIERING")]
    );
    assert_eq!(classes(&log, "written", 2), [at(0, "STANDARD")]);
}
