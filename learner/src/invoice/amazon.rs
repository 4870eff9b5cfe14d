//! Classifies the rows of an AWS Cost and Usage Report by kind of charge and storage class (Amazon S3 User Guide,
//! "Understanding your AWS billing and usage reports for Amazon S3"). A usage type may begin with a region, as in
//! `EU-`.

use crate::invoice::columns::{Field, Row};
use crate::invoice::items::{Item, Measure, first_of, has};
use crate::pricing::ChargeKind;

/// Deep Archive is billed as a product of its own.
const PRODUCTS: [&str; 2] = ["AmazonS3", "AmazonS3GlacierDeepArchive"];

/// The parts of usage types that name a class.
const CLASSES: [(&str, &str); 8] = [
    ("-SIA", "STANDARD_IA"),
    ("-ZIA", "ONEZONE_IA"),
    ("-GIR", "GLACIER_IR"),
    ("-INT", "INTELLIGENT_TIERING"),
    ("-GDA", "DEEP_ARCHIVE"),
    ("-Glacier", "GLACIER"),
    ("-RRS", "REDUCED_REDUNDANCY"),
    ("-XZ", "EXPRESS_ONEZONE"),
];

/// Usage types that are no charge for objects. They come first, as some have `Requests` or
/// `TimedStorage` in their names.
const FEATURES: [(&str, &str); 12] = [
    ("Tables-", "S3 Tables"),
    ("Vectors-", "S3 Vectors"),
    ("Inventory-", "inventories"),
    ("TagStorage", "tags"),
    ("StorageAnalytics", "storage class analysis"),
    ("StorageLens", "Storage Lens"),
    ("BatchOperations", "Batch Operations"),
    ("Select-", "S3 Select"),
    ("S3RTC", "replication"),
    ("Staging", "unfinished uploads to archives"),
    ("-ABytes", "Transfer Acceleration"),
    ("Annotation", "annotations"),
];

const ADJUSTMENTS: [(&str, &str); 5] = [
    ("Tax", "tax"),
    ("Credit", "credits"),
    ("Refund", "refunds"),
    ("Discount", "discounts"),
    ("Fee", "fees"),
];

/// Classifies a row. None: it is not for object storage.
pub fn item(row: &Row<'_>) -> Option<Item> {
    if !PRODUCTS.contains(&row.text(Field::Service)) {
        return None;
    }
    let (kind, usage) = (row.text(Field::Type), row.text(Field::Usage));
    if let Some(name) = first_of(kind, &ADJUSTMENTS).filter(|_| !has(kind, "Usage")) {
        return Some(Item::Adjustment(name.into()));
    }
    let feature = first_of(usage, &FEATURES).map(Item::feature);
    let item = feature.or_else(|| of_usage(usage, row.text(Field::Operation)));
    Some(item.unwrap_or_else(|| Item::unknown(usage)))
}

fn of_usage(usage: &str, operation: &str) -> Option<Item> {
    let class = first_of(usage, &CLASSES);
    Some(if has(usage, "TimedStorage") {
        storage(usage, operation, class.unwrap_or("STANDARD"))
    } else if has(usage, "EarlyDelete") {
        Item::priced(ChargeKind::EarlyDelete, class.unwrap_or("GLACIER"), Measure::Other)
    } else if has(usage, "Monitoring-Automation") {
        Item::classless(ChargeKind::Monitoring)
    } else if has(usage, "Retrieval-Bytes") {
        restore(class, operation)
    } else if has(usage, "Retrieval-") {
        Item::priced(ChargeKind::Retrieval, class?, Measure::GigabytesRead)
    } else if has(usage, "Requests-") {
        requests(usage, operation, class)?
    } else if has(usage, "-Out-Bytes") || has(usage, "-Regional-Bytes") {
        match has(operation, "Repl") {
            true => Item::feature("replication"),
            false => Item::classless(ChargeKind::Egress),
        }
    } else {
        return None;
    })
}

/// Restored copies and a part of the metadata of archives are billed as STANDARD, and only the
/// operation shows that they belong to an archive.
fn storage(usage: &str, operation: &str, class: &'static str) -> Item {
    if has(operation, "RestoreObject") {
        Item::priced(ChargeKind::RestoreCopy, archive(operation), Measure::Other)
    } else if has(operation, "S3ObjectOverhead") {
        let class = if has(operation, "Int") { "INTELLIGENT_TIERING" } else { archive(operation) };
        Item::priced(ChargeKind::Storage, class, Measure::Other)
    } else if has(usage, "-INT-") && !has(usage, "-INT-FA") {
        Item::priced(ChargeKind::Storage, class, Measure::Other)
    } else {
        Item::priced(ChargeKind::Storage, class, Measure::GigabyteMonths)
    }
}

fn requests(usage: &str, operation: &str, class: Option<&'static str>) -> Option<Item> {
    let of_objects =
        |measure| Item::priced(ChargeKind::Requests, class.unwrap_or("STANDARD"), measure);
    if has(operation, "Transition") {
        // Such as `S3-GIRTransition`.
        let class = first_of(operation, &CLASSES);
        return Some(Item::Priced {
            kind: ChargeKind::Transitions,
            class,
            measure: Measure::Moves,
        });
    }
    Some(match usage.rsplit('-').next()? {
        "Tier1" => of_objects(Measure::Writes),
        "Tier2" => of_objects(Measure::Reads),
        "Tier3" if operation.is_empty() && class.is_none() => {
            Item::classless(ChargeKind::Transitions)
        }
        "Tier4" => Item::classless(ChargeKind::Transitions),
        "Tier3" | "Tier5" | "Tier6" => restore(class, operation),
        _ => return None,
    })
}

/// A restore request counts as retrieval, as it does in the computed costs.
fn restore(class: Option<&'static str>, operation: &str) -> Item {
    let class = class.or((!operation.is_empty()).then(|| archive(operation)));
    Item::Priced { kind: ChargeKind::Retrieval, class, measure: Measure::Other }
}

fn archive(operation: &str) -> &'static str {
    if has(operation, "DeepArchive") { "DEEP_ARCHIVE" } else { "GLACIER" }
}
