//! Tests of each format of inventories, by the rows that are handed on.

use std::fs;

use super::*;
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::listings::Listing;

/// 2024-03-04T05:06:07Z and 2024-06-01.
const MARCH_S: u64 = 1_709_528_767;
const JUNE_S: u64 = 1_717_200_000;

const AMAZON: &[u8] = include_bytes!("samples/amazon-ms.parquet");
const AMAZON_ROWS: [&str; 2] =
    ["photos|a+b%20ü|300000000000|March|GLACIER_IR|-", "former photos|gone|7|March|STANDARD|-"];

/// Keeps each row as `bucket|key|size|written|class|moved`.
#[derive(Debug, Default)]
struct Taken {
    stats: InventoryStats,
    days: Vec<Option<u64>>,
    rows: Vec<String>,
}

impl Listings for Taken {
    fn stats(&mut self) -> &mut InventoryStats {
        &mut self.stats
    }

    fn begin_table(&mut self, listed_s: Option<u64>) {
        self.stats.tables += 1;
        self.days.push(listed_s);
    }

    fn add_current(&mut self, listing: Listing<'_>) {
        self.rows.push(shown(listing));
    }

    fn add_noncurrent(&mut self, listing: Listing<'_>) {
        self.rows.push(format!("former {}", shown(listing)));
    }

    fn check_room(&mut self) -> Result<(), Error> {
        Ok(())
    }
}

fn shown(listing: Listing<'_>) -> String {
    let time = |at_s| match at_s {
        None => "-".to_owned(),
        Some(MARCH_S) => "March".to_owned(),
        Some(JUNE_S) => "June".to_owned(),
        Some(at_s) => at_s.to_string(),
    };
    let Listing { bucket, key, size_bytes, written_s, class, moved_s, .. } = listing;
    let (written, class, moved) = (time(written_s), class.unwrap_or("-"), time(moved_s));
    format!("{bucket}|{key}|{size_bytes}|{written}|{class}|{moved}")
}

/// Writes files into a folder, and reads one of them or, with an empty name, the folder.
fn read_of(files: &[(&str, &[u8])], name: &str, bucket: Option<&str>) -> Result<Taken, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    let mut taken = Taken::default();
    read(&folder.path().join(name), bucket, &mut taken).map_err(|error| error.to_string())?;
    Ok(taken)
}

fn file(content: impl AsRef<[u8]>) -> Result<Taken, String> {
    read_of(&[("list", content.as_ref())], "list", None)
}

fn folder(files: &[(&str, &[u8])]) -> Result<Taken, String> {
    read_of(files, "", None)
}

#[track_caller]
fn assert_refused(result: Result<Taken, String>, wanted: &str) {
    let told = result.unwrap_err();
    assert!(told.contains(wanted), "{told}");
}

fn amazon_manifest(format: &str, at_s: u64, table: &str) -> Vec<u8> {
    format!(
        r#"{{"sourceBucket": "photos", "creationTimestamp": "{at_s}000", "fileFormat": "{format}",
        "fileSchema": "message s3.inventory {{ required binary bucket (UTF8); required binary key (UTF8); }}",
        "files": [{{"key": "photos/daily/data/{table}", "size": 1}}]}}"#
    )
    .into_bytes()
}

#[test]
fn parquet_is_read_whatever_its_times_and_codec() {
    let samples: [&[u8]; 4] = [
        AMAZON,
        include_bytes!("samples/amazon-us.parquet"),
        include_bytes!("samples/amazon-ns.parquet"),
        include_bytes!("samples/amazon-int96.parquet"),
    ];
    for sample in samples {
        let taken = file(sample).unwrap();
        assert_eq!(taken.rows, AMAZON_ROWS);
        assert_eq!((taken.stats.rows, taken.stats.provider.as_deref()), (3, Some("Amazon S3")));
    }
    assert_refused(file(include_bytes!("samples/amazon-zstd.parquet")), "compressed with ZSTD");
}

#[test]
fn columns_stay_in_step_over_batches_and_groups() {
    let rows = file(include_bytes!("samples/many.parquet")).unwrap().rows;
    let class = |rest| if rest == 3 { "-" } else { "GLACIER" };
    let row = |row: u32| format!("b|k{0}|{0}|-|{1}|-", row % 7, class(row % 7));
    assert_eq!(rows, (0..10_000).map(row).collect::<Vec<_>>());
}

#[test]
fn a_damaged_parquet_file_is_an_error_and_no_panic() {
    for length in (4..AMAZON.len()).step_by(37) {
        assert_refused(file(&AMAZON[..length]), "is not a complete Parquet file");
    }
    let plain = include_bytes!("samples/amazon-ns.parquet");
    for (place, mask) in (0..plain.len()).flat_map(|place| [(place, 0x01), (place, 0xff)]) {
        let mut damaged = plain.to_vec();
        damaged[place] ^= mask;
        assert!(file(damaged).map_or(0, |taken| taken.rows.len()) <= 3);
    }
}

#[test]
fn the_newest_manifest_that_can_be_read_tells_the_day() {
    let taken = folder(&[
        ("daily/1/manifest.json", &amazon_manifest("Parquet", MARCH_S, "removed.parquet")),
        ("daily/2/manifest.json", &amazon_manifest("Parquet", JUNE_S, "x.parquet")),
        ("daily/3/manifest.json", &amazon_manifest("ORC", JUNE_S + 1, "x.orc")),
        ("daily/data/x.parquet", AMAZON),
    ]);
    let taken = taken.unwrap();
    assert_eq!(taken.rows, AMAZON_ROWS);
    assert_eq!(taken.days, [Some(JUNE_S)]);
}

#[test]
fn tables_without_a_manifest_are_all_read_and_that_is_told() {
    let taken = folder(&[("a.parquet", AMAZON), ("b.parquet", AMAZON)]).unwrap();
    assert_eq!(taken.rows.len(), 4);
    assert!(taken.stats.warnings()[0].contains("several tables and no manifest"));
}

#[test]
fn orc_is_refused_with_what_helps() {
    let advice = "written as \"ORC\", which cannot be read; set its format to CSV or Parquet";
    assert_refused(file(b"ORC\x11\x00\x00\x0a\x06"), advice);
    assert_refused(file(amazon_manifest("ORC", JUNE_S, "x.orc")), advice);
    assert_eq!(file("ORCHARD,k,3\n").unwrap().rows, ["ORCHARD|k|3|-|-|-"]);
}

const AZURE: &str = "\
Name,Last-Modified,Content-Length,BlobType,AccessTier,AccessTierInferred,AccessTierChangeTime,VersionId,IsCurrentVersion,Snapshot,Deleted,hdi_isfolder
photos/raw,2024-03-04T05:06:07.0000000Z,0,BlockBlob,,,,,,,,true
photos/raw/a+b%20,2024-03-04T05:06:07.1234567Z,1,BlockBlob,Cool,,2024-06-01T00:00:00Z,v2,true,,,
photos/old,\"Mon, 04 Mar 2024 05:06:07 GMT\",2,BlockBlob,Hot,true,2024-06-01T00:00:00Z,,,,false,
photos/version,2024-03-04T05:06:07Z,3,BlockBlob,Hot,,,v1,,,,
photos/snapshot,2024-03-04T05:06:07Z,4,BlockBlob,Hot,,,,,2024-06-01T00:00:00Z,,
photos/deleted,2024-03-04T05:06:07Z,5,BlockBlob,Hot,,,,,,True,
logs/today,2024-03-04T05:06:07Z,6,AppendBlob,,,,,,,,
";

fn azure_manifest(rule: &str, day: &str, kind: &str, status: &str) -> Vec<u8> {
    format!(
        r#"{{"endpoint": "https://account.blob.core.windows.net", "ruleName": "{rule}",
        "files": [{{"blob": "2024/{day}/{rule}/{rule}.csv", "size": 1}}], "status": "{status}",
        "inventoryStartTime": "2024-{day}T00:00:00Z",
        "ruleDefinition": {{"format": "csv", "objectType": "{kind}"}}}}"#
    )
    .into_bytes()
}

#[test]
fn azure_names_containers_and_three_kinds_of_noncurrent_versions() {
    let taken = file(AZURE).unwrap();
    let wanted = [
        "photos|raw/a+b%20|1|March|Cool|June",
        "photos|old|2|March|Hot|-",
        "former photos|version|3|March|Hot|-",
    ];
    assert_eq!(taken.rows, wanted);
    assert_eq!(taken.stats.provider.as_deref(), Some("Azure Blob Storage"));
    assert!(taken.stats.warnings()[0].starts_with("snapshots are not counted"));
    assert!(taken.stats.warnings()[1].starts_with("soft-deleted blobs are not counted"));
    assert!(taken.stats.warnings()[2].starts_with("1 blobs (6 B) are append or page blobs"));
    let rows = file(include_bytes!("samples/azure.parquet")).unwrap().rows;
    assert_eq!(rows, ["photos|raw/a|5|March|Hot|-", "photos|raw/b|6|March|Cool|June"]);
    let saved = file("\u{feff}My blobs\r\nNAME;content-length\r\nphotos/a;1\r\n").unwrap();
    assert_eq!(saved.rows, ["photos|a|1|-|-|-"]);
    assert_refused(file("Name,AccessTier\nphotos/a,Hot\n"), "no column \"Content-Length\"");
}

#[test]
fn of_the_runs_of_a_rule_the_last_that_succeeded_counts() {
    let pending = azure_manifest("all", "06-02", "blob", "Pending");
    let containers = azure_manifest("boxes", "06-01", "container", "Succeeded");
    let taken = folder(&[
        ("05-31/all/all-manifest.json", &azure_manifest("all", "05-31", "blob", "Succeeded")),
        ("06-01/all/all-manifest.json", &azure_manifest("all", "06-01", "blob", "Succeeded")),
        ("06-01/all/all.csv", AZURE.as_bytes()),
        ("06-01/boxes/boxes-manifest.json", &containers),
        ("06-02/all/all-manifest.json", &pending),
    ]);
    let taken = taken.unwrap();
    assert_eq!((taken.rows.len(), taken.days), (3, vec![Some(JUNE_S)]));
    assert_refused(file(pending), "is \"Pending\"");
    assert_refused(file(containers), "lists containers");
}

#[test]
fn google_tells_noncurrent_versions_by_their_deletion() {
    let wanted = ["photos|a|5|March|NEARLINE|June", "former photos|a|6|March|STANDARD|March"];
    assert_eq!(file(include_bytes!("samples/google.parquet")).unwrap().rows, wanted);
    let header =
        "project;bucket;name;size;timeCreated;timeDeleted;storageClass;timeStorageClassUpdated";
    let rows = "1;photos;a;5;2024-03-04T05:06:07Z;;NEARLINE;2024-06-01T00:00:00Z
1;photos;a;6;2024-03-04T05:06:07Z;2024-06-01T00:00:00Z;MULTI_REGIONAL;2024-03-04T05:06:07Z\n";
    let with_header = format!("{header}\n{rows}");
    assert_eq!(file(&with_header).unwrap().rows, wanted);
    let manifest = format!(
        r#"{{"report_config": {{"csvOptions": {{"delimiter": ";"}}, "objectMetadataReportOptions":
        {{"metadataFields": {:?}, "storageFilters": {{"bucket": "photos"}}}}}},
        "snapshot_time": "2024-06-01T00:00:00Z", "report_shards_file_names": ["id_0.csv"]}}"#,
        header.split(';').collect::<Vec<_>>()
    );
    let older = manifest.replace("06-01", "05-01").replace("id_0", "removed");
    for shard in [rows, &with_header] {
        let files = [
            ("id_b_manifest.json", &*older),
            ("id_a_manifest.json", &*manifest),
            ("id_0.csv", shard),
        ];
        let taken = folder(&files.map(|(name, text)| (name, text.as_bytes()))).unwrap();
        assert_eq!(taken.rows, wanted);
        assert_eq!(taken.days, [Some(JUNE_S)]);
        assert_eq!(taken.stats.provider.as_deref(), Some("Google Cloud Storage"));
    }
}

#[test]
fn a_listing_is_read_as_shells_save_it() {
    let text = "2024-03-04 05:06:07 300000000000 raw/a,key,b+%20\n\
                2024-06-01 00:00:00          5 KiB of  text \n\nTotal Objects: 2\n   Total Size: 9\n";
    let wanted =
        ["BUCKET|raw/a,key,b+%20|300000000000|March|-|-", "BUCKET|KiB of  text |5|June|-|-"];
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let wide: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [text.as_bytes(), windows.as_bytes(), &wide] {
        let taken = file(content).unwrap();
        assert_eq!(taken.rows, wanted);
        assert_eq!((taken.stats.garbage, taken.stats.provider), (0, None));
    }
    let named = read_of(&[("ls.txt", text.as_bytes())], "", Some("photos")).unwrap();
    assert!(named.rows[0].starts_with("photos|"));
    assert_refused(file(format!("{:>30} raw/\n{text}", "PRE")), "aws s3 ls --recursive");
}

#[test]
fn rounded_sizes_are_read_with_a_warning() {
    let text = "2024-03-04 05:06:07    2.5 MiB a b\n2024-03-04 05:06:07 1023 Bytes c\n";
    let taken = file(text).unwrap();
    assert_eq!(taken.rows, ["BUCKET|a b|2621440|March|-|-", "BUCKET|c|1023|March|-|-"]);
    assert!(taken.stats.warnings()[1].contains("without --human-readable"));
}

#[test]
fn listings_in_json_are_read_whole_in_pages_or_bare() {
    let one = r#"{"Key": "a\u00fc+", "LastModified": "2024-03-04T05:06:07+00:00", "ETag": "\"e\"",
        "ChecksumAlgorithm": ["CRC32"], "Size": 5, "StorageClass": "GLACIER", "Owner": {"ID": "o"}}"#;
    let row = "BUCKET|aü+|5|March|GLACIER|-";
    let whole = format!(r#"{{"Contents": [{one}], "RequestCharged": null}}"#);
    let page = format!(r#"{{"Contents": [{one}], "NextToken": "t"}}"#);
    assert_eq!(file(&whole).unwrap().rows, [row]);
    assert_eq!(file(format!("[{one}]")).unwrap().rows, [row]);
    let pages = file(format!("{page}\n{whole}")).unwrap();
    assert_eq!((pages.rows.len(), pages.stats.warnings().len()), (2, 0));
    assert!(file(&page).unwrap().stats.warnings()[0].contains("ends before the bucket does"));
    assert!(file(r#"{"RequestCharged": null}"#).unwrap().stats.warnings()[0].contains("is empty"));
    assert_refused(file(&whole[..whole.len() - 30]), "is not valid as a listing of `aws s3api`");
    assert_refused(file(r#"{"CommonPrefixes": [{"Prefix": "a/"}]}"#), "without --delimiter");
}

#[test]
fn a_listing_of_versions_tells_former_ones() {
    let text = r#"{"Versions": [{"Key": "a", "Size": 5, "IsLatest": true, "StorageClass": "GLACIER"},
        {"Key": "b", "Size": 6, "IsLatest": false}], "DeleteMarkers": [{"Key": "b", "IsLatest": true}]}"#;
    assert_eq!(file(text).unwrap().rows, ["BUCKET|a|5|-|GLACIER|-", "former BUCKET|b|6|-|-|-"]);
}
