//! Classifies the rows of an Azure cost export by kind of charge and storage class. Azure's meters have names such as
//! `Cool LRS Data Stored`.

use crate::invoice::columns::{Field, Row};
use crate::invoice::items::{Item, Measure, first_of, has};
use crate::pricing::ChargeKind;

const CLASSES: [(&str, &str); 5] = [
    ("Smart", "Smart"),
    ("Hot", "Hot"),
    ("Cool", "Cool"),
    ("Cold", "Cold"),
    ("Archive", "Archive"),
];

/// The category `Storage` also has disks, files, queues and tables.
const PRODUCTS: [&str; 2] = ["Blob", "Data Lake"];

const FEATURES: [(&str, &str); 5] = [
    ("Inventory", "inventories"),
    ("Replication", "replication"),
    ("Index Tags", "tags"),
    ("Change Feed", "the change feed"),
    ("SFTP", "SFTP"),
];

const ADJUSTMENTS: [(&str, &str); 5] = [
    ("Purchase", "reservations"),
    ("Unused", "reservations"),
    ("Refund", "refunds"),
    ("Credit", "credits"),
    ("Tax", "tax"),
];

/// Classifies a row. None: it is not for Blob Storage.
pub fn item(row: &Row<'_>) -> Option<Item> {
    let (service, product) = (row.text(Field::Service), row.text(Field::Product));
    let meter = row.text(Field::Usage);
    let is_sent = has(service, "Bandwidth") && has(row.text(Field::Resource), "/storageAccounts/");
    let is_blobs = match product {
        "" => first_of(meter, &CLASSES).is_some(),
        _ => PRODUCTS.iter().any(|name| has(product, name)) || has(meter, "Replication"),
    };
    if !(is_sent || (service.eq_ignore_ascii_case("Storage") && is_blobs)) {
        return None;
    }
    Some(if let Some(name) = first_of(row.text(Field::Type), &ADJUSTMENTS) {
        Item::Adjustment(name.into())
    } else if let Some(name) = first_of(meter, &FEATURES) {
        Item::feature(name)
    } else if is_sent {
        Item::classless(ChargeKind::Egress)
    } else if has(product, "Page Blob") {
        Item::feature("page blobs")
    } else {
        let default = if has(product, "Premium") { "Premium" } else { "Hot" };
        let class = first_of(meter, &CLASSES).unwrap_or(default);
        of_meter(meter, class).unwrap_or_else(|| Item::unknown(meter))
    })
}

/// The gigabytes or requests per unit of the row's quantity. None: the unit depends on the contract, such as
/// `100 GB/Month`, which exports use inconsistently.
pub fn unit(row: &Row<'_>) -> Option<f64> {
    match row.text(Field::Unit) {
        "10K" => Some(10_000.0),
        "1 GB" | "1 GB/Month" | "GB" | "GB/Month" => Some(1.0),
        _ => None,
    }
}

fn of_meter(meter: &str, class: &'static str) -> Option<Item> {
    let is_archive = class == "Archive";
    let (kind, measure) = if has(meter, "Data Stored") {
        (ChargeKind::Storage, Measure::GigabyteMonths)
    } else if has(meter, "Early Delet") {
        (ChargeKind::EarlyDelete, Measure::Other)
    } else if has(meter, "Monitor") {
        return Some(Item::classless(ChargeKind::Monitoring));
    } else if is_archive && (has(meter, "Retrieval") || has(meter, "Read Operations")) {
        // A rehydration request counts as retrieval, as it does in the computed costs.
        (ChargeKind::Retrieval, Measure::Other)
    } else if has(meter, "Retrieval") {
        (ChargeKind::Retrieval, Measure::GigabytesRead)
    } else if has(meter, "Write Operations") && !has(meter, "Iterative") {
        (ChargeKind::Requests, Measure::Writes)
    } else if has(meter, "Read Operations") && !has(meter, "Iterative") {
        (ChargeKind::Requests, Measure::Reads)
    } else if has(meter, "Operations") {
        (ChargeKind::Requests, Measure::Other)
    } else {
        return None;
    };
    Some(Item::priced(kind, class, measure))
}
