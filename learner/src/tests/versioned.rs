//! An S3 bucket whose whole history is known, and the logs and inventories that AWS would write of it.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;

use serde_json::json;
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::logs::Log;
use crate::logs::files::{self, Sources};
use crate::logs::read_options::ReadLimits;

/// 2025-01-01.
const START_S: i64 = 20_089 * DAY_S as i64;

const COLUMNS: &str = "Bucket, Key, VersionId, IsLatest, IsDeleteMarker, Size, LastModifiedDate, \
    StorageClass, ObjectLockRetainUntilDate, IntelligentTieringAccessTier";

/// Times are days since the start of the log. Clients act at noon, and rules at midnight.
#[derive(Clone, Debug, Default)]
pub struct Version {
    pub key: String,
    pub size_bytes: u64,
    pub written: f64,
    /// When a later upload replaces it.
    pub replaced: Option<f64>,
    /// When a rule hides it behind a delete marker.
    pub hidden: Option<f64>,
    pub deleted: Option<f64>,
    pub is_deleted_by_client: bool,
    /// The class of the upload. Empty: `STANDARD`.
    pub class: &'static str,
    /// When a rule moves it to `GLACIER_IR`.
    pub moved: Option<f64>,
    pub locked_until: Option<f64>,
    pub access_tier: &'static str,
}

/// What the owner has of the bucket.
#[derive(Clone, Debug)]
pub struct Inputs {
    pub days: u32,
    pub is_versioned: bool,
    pub has_upload_ids: bool,
    pub has_lifecycle_lines: bool,
    /// The days of the inventories.
    pub inventories: Vec<u32>,
    pub limits: ReadLimits,
}

impl Inputs {
    /// A complete server access log, and an inventory from its end.
    pub fn of_days(days: u32) -> Self {
        Self {
            days,
            is_versioned: true,
            has_upload_ids: true,
            has_lifecycle_lines: true,
            inventories: vec![days],
            limits: ReadLimits::default(),
        }
    }

    pub fn read(&self, versions: &[Version]) -> Log {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: String, text: String| {
            let path = folder.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };

        let manifests = self.inventories.iter().map(|day| {
            write(format!("{day}.csv"), inventory(versions, f64::from(*day), self.is_versioned));
            let manifest = json!({
                "sourceBucket": "b",
                "creationTimestamp": (seconds(f64::from(*day)) * 1_000).to_string(),
                "fileFormat": "CSV",
                "fileSchema": COLUMNS,
                "files": [{ "key": format!("{day}.csv") }],
            });
            write(format!("{day}-manifest.json"), manifest.to_string())
        });
        let inventories: Vec<_> = manifests.collect();

        let log = write("log".to_owned(), self.log(versions));
        let sources = Sources { log: &log, inventories: &inventories, may_have_copies: false };
        files::read_all(self.limits, sources, [], |_| {}).unwrap()
    }

    fn log(&self, versions: &[Version]) -> String {
        let period = 0.0..f64::from(self.days);
        let mut log = String::new();

        // Two reads mark the beginning and the end.
        for day in [period.start, period.end - 0.001] {
            log += &line(day, "REST.COPY.OBJECT_GET edge \"-\" 200", 1, "-");
        }

        for (number, version) in versions.iter().enumerate() {
            let id = if self.is_versioned { format!("v{number}") } else { "-".to_owned() };
            log += &self.lines(version, &id, &period);
        }
        log
    }

    fn lines(&self, version: &Version, id: &str, period: &Range<f64>) -> String {
        let key = &version.key;
        let by_rule = |operation: &str| format!("{operation} {key} \"-\" -");
        let by_client =
            format!("REST.DELETE.OBJECT {key} \"DELETE /{key}?versionId={id} HTTP/1.1\" 204");

        let upload_id = if self.has_upload_ids { id } else { "-" };
        let upload = format!("REST.PUT.OBJECT {key} \"PUT /{key} HTTP/1.1\" 200");
        let mut events = vec![(Some(version.written), upload, upload_id)];

        if version.is_deleted_by_client {
            events.push((version.deleted, by_client, id));
        } else if self.has_lifecycle_lines {
            events.push((version.deleted, by_rule("S3.EXPIRE.OBJECT"), id));
        }
        if self.has_lifecycle_lines {
            events.push((version.hidden, by_rule("S3.CREATE.DELETEMARKER"), id));
            events.push((version.moved, by_rule("S3.TRANSITION_GIR.OBJECT"), id));
        }

        let lines = events.into_iter().filter_map(|(day, request, id)| {
            day.filter(|day| period.contains(day))
                .map(|day| line(day, &request, version.size_bytes, id))
        });
        lines.collect()
    }
}

impl Version {
    fn class_on(&self, day: f64) -> &'static str {
        match self.class {
            _ if self.moved.is_some_and(|moved| moved <= day) => "GLACIER_IR",
            "" => "STANDARD",
            class => class,
        }
    }

    fn exists_on(&self, day: f64) -> bool {
        self.written <= day && self.deleted.is_none_or(|deleted| deleted > day)
    }
}

/// The average monthly storage cost in dollars, without minimum storage durations.
pub fn storage_dollars(versions: &[Version], days: u32) -> f64 {
    let quarters = (0..days * 4).map(|quarter| f64::from(quarter) / 4.0 + 0.125);

    let of_day = |day: f64| -> f64 {
        let stored = versions.iter().filter(|version| version.exists_on(day));
        let costs = stored.map(|version| {
            let price = if version.class_on(day) == "GLACIER_IR" { 0.004 } else { 0.023 };
            price * version.size_bytes as f64 / f64::from(1 << 30)
        });
        costs.sum()
    };
    quarters.map(of_day).sum::<f64>() / f64::from(days * 4)
}

fn inventory(versions: &[Version], day: f64, is_versioned: bool) -> String {
    let mut rows = String::new();

    for (number, version) in versions.iter().enumerate().filter(|(_, one)| one.exists_on(day)) {
        let Version { key, size_bytes, access_tier, .. } = version;
        let hidden = version.hidden.filter(|hidden| *hidden <= day);
        let is_latest = hidden.is_none() && version.replaced.is_none_or(|replaced| replaced > day);

        let id = if is_versioned { format!("v{number}") } else { String::new() };
        let written = iso(version.written);
        let class = version.class_on(day);
        let locked_until = version.locked_until.map(iso).unwrap_or_default();
        writeln!(rows, "b,{key},{id},{is_latest},false,{size_bytes},{written},{class},{locked_until},{access_tier}").unwrap();

        if let Some(hidden) = hidden {
            writeln!(rows, "b,{key},m{number},true,true,,{},,,", iso(hidden)).unwrap();
        }
    }
    rows
}

fn seconds(day: f64) -> u64 {
    (START_S + (day * DAY_S as f64).round() as i64).cast_unsigned()
}

fn iso(day: f64) -> String {
    let at_s = seconds(day);
    format!("{}T{}.000Z", Date::of_day(at_s / DAY_S), clock(at_s))
}

fn clock(at_s: u64) -> String {
    format!("{:02}:{:02}:{:02}", at_s % DAY_S / 3_600, at_s % 3_600 / 60, at_s % 60)
}

/// `request` has the fields from the operation to the status.
fn line(day: f64, request: &str, size_bytes: u64, id: &str) -> String {
    let at_s = seconds(day);
    let date = Date::of_day(at_s / DAY_S);
    let month = &"JanFebMarAprMayJunJulAugSepOctNovDec"[usize::from(date.month - 1) * 3..][..3];
    let time = format!("{:02}/{month}/{}:{}", date.day, date.year, clock(at_s));

    format!(
        "o b [{time} +0000] 192.0.2.3 r - {request} - - {size_bytes} 7 - \"-\" \"agent\" {id} host\n"
    )
}
