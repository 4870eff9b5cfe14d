//! Classifies the rows of Google's billing export by kind of charge and storage class. Its SKUs have names such as
//! `Nearline Storage Iowa` and `Regional Coldline Class A Operations`.

use crate::invoice::columns::{Field, Row};
use crate::invoice::items::{Item, Measure, first_of, has};
use crate::pricing::ChargeKind;

/// Autoclass comes first, as its SKUs name the class that an object is in at the time too.
const CLASSES: [(&str, &str); 4] = [
    ("Autoclass", "AUTOCLASS"),
    ("Nearline", "NEARLINE"),
    ("Coldline", "COLDLINE"),
    ("Archive", "ARCHIVE"),
];

const FEATURES: [(&str, &str); 6] = [
    ("Replication", "replication"),
    ("Tagging", "tags"),
    ("Insights", "inventories"),
    ("Inventory", "inventories"),
    ("Intelligence", "Storage Intelligence"),
    ("Cache", "caches"),
];

const ADJUSTMENTS: [(&str, &str); 3] =
    [("tax", "tax"), ("adjustment", "adjustments"), ("rounding", "adjustments")];

const SENDING: [&str; 3] = ["Download", "Data Transfer", "Egress"];

pub const SERVICE: &str = "Cloud Storage";

/// Classifies a row. None: it is not for object storage.
pub fn item(row: &Row<'_>) -> Option<Item> {
    if row.text(Field::Service) != SERVICE {
        return None;
    }
    let sku = row.text(Field::Usage);
    let adjustment = first_of(row.text(Field::Type), &ADJUSTMENTS);
    let item = adjustment.map(|name| Item::Adjustment(name.into()));
    let item = item.or_else(|| first_of(sku, &FEATURES).map(Item::feature));
    Some(item.or_else(|| of_sku(sku)).unwrap_or_else(|| Item::unknown(sku)))
}

/// The gigabytes or requests per unit of the row's quantity. None: the unit is unknown.
pub fn unit(row: &Row<'_>) -> Option<f64> {
    matches!(row.text(Field::Unit), "gibibyte month" | "gibibyte" | "count").then_some(1.0)
}

fn of_sku(sku: &str) -> Option<Item> {
    let class = first_of(sku, &CLASSES).unwrap_or("STANDARD");
    let (kind, measure) = if has(sku, "Management Fee") {
        return Some(Item::classless(ChargeKind::Monitoring));
    } else if SENDING.iter().any(|words| has(sku, words)) {
        return Some(Item::classless(ChargeKind::Egress));
    } else if has(sku, "Early Delet") {
        (ChargeKind::EarlyDelete, Measure::Other)
    } else if has(sku, "Retrieval") {
        (ChargeKind::Retrieval, Measure::GigabytesRead)
    } else if has(sku, "Class A") {
        (ChargeKind::Requests, Measure::Writes)
    } else if has(sku, "Class B") {
        (ChargeKind::Requests, Measure::Reads)
    } else if has(sku, "Storage") && class == "AUTOCLASS" && !has(sku, "Standard") {
        (ChargeKind::Storage, Measure::Other)
    } else if has(sku, "Storage") {
        (ChargeKind::Storage, Measure::GigabyteMonths)
    } else {
        return None;
    };
    Some(Item::priced(kind, class, measure))
}
