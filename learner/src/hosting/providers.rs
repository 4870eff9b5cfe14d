//! Selects the providers for a hosting comparison, and defines their account-wide terms, such as free egress
//! allowances, which a price book cannot express.

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::free::{FreeAmount, Period};
use vaultaire_proto::prices::{Book, books};

use crate::error::Error;
use crate::provider::Provider;

/// The egress destination that every compared book must have.
pub const INTERNET: &str = "internet";

/// The provider of the books for own hardware.
pub const OWN: &str = "your own";

/// The comments in its price book give the source of its conditions.
const WASABI: &str = "Wasabi";

/// What AWS charges in us-east-1 for a gigabyte through a NAT gateway: `NatGateway-Bytes` in its price list.
pub const NAT_GATEWAY_GB: NanoUsd = NanoUsd(45_000_000);

/// The given books, and the first built-in book of each provider that neither they nor `current` cover.
pub fn to_compare(current: &Book, given: Vec<Book>) -> Result<Vec<Book>, Error> {
    let mut compared = given;
    for book in books::names().filter_map(books::named).filter(is_cloud) {
        let is_covered = |other: &Book| other.provider == book.provider;
        if !is_covered(current) && !compared.iter().any(is_covered) {
            compared.push(book);
        }
    }

    for book in compared.iter().chain([current]) {
        internet_price(book)?;
    }
    Ok(compared)
}

pub fn is_cloud(book: &Book) -> bool {
    book.provider != OWN
}

/// A missing price is an error, because free egress would make a provider look cheap.
pub fn internet_price(book: &Book) -> Result<NanoUsd, Error> {
    let found = book.egress.iter().find(|(destination, _)| destination == INTERNET);
    found.map(|(_, price)| *price).ok_or_else(|| Error::NoInternetPrice { book: book.name.clone() })
}

/// How many times the stored bytes may be sent in a month without charge.
pub fn free_egress_times_stored(book: &Book) -> u64 {
    let monthly = book.free.iter().filter(|free| free.period == Period::Month);
    let times = monthly.map(|free| match free.amount {
        FreeAmount::EgressTimesStored { times } => times,
        FreeAmount::Storage { .. }
        | FreeAmount::Egress { .. }
        | FreeAmount::Puts { .. }
        | FreeAmount::Gets { .. } => 0,
    });
    times.max().unwrap_or(0)
}

/// The provider may limit an account that sends more than this many times its stored bytes in a month.
pub fn egress_times_stored_max(book: &Book) -> Option<u64> {
    (book.provider == WASABI).then_some(1)
}

/// Whether the provider's lifecycle rules are known to have no filter for tags.
pub fn lacks_tag_filters(book: &Book) -> bool {
    matches!(book.provider.as_str(), "Backblaze B2" | "Cloudflare R2")
        || Provider::of(book) == Some(Provider::Google)
}

/// How a provider treats replaced and deleted objects, if that differs from an unversioned bucket at Amazon.
pub fn retention_advice(book: &Book) -> Option<&'static str> {
    match book.provider.as_str() {
        "Backblaze B2" => Some(
            "B2 keeps and bills every replaced or deleted object until a lifecycle rule deletes it. In \
             the lifecycle settings of each bucket, select \"Keep only the last version of the file\", or, \
             for a versioned bucket, the days to keep prior versions.",
        ),
        "Cloudflare R2" => Some("R2 has no versioning, so replaced and deleted objects cannot be recovered there."),
        _ => (soft_delete_days(book) > 0).then_some(
            "Soft delete may be enabled by default, and then bills replaced and deleted objects for its \
             retention time. The estimate includes the default of seven days.",
        ),
    }
}

/// How long a new bucket may keep and bill deleted objects by default: always at Google, and at Azure if the account is
/// created in the portal.
pub fn soft_delete_days(book: &Book) -> u32 {
    match Provider::of(book) {
        Some(Provider::Azure | Provider::Google) => 7,
        Some(Provider::Amazon) | None => 0,
    }
}

/// An account pays for at least this much storage.
pub fn account_bytes_min(book: &Book) -> u64 {
    if book.provider == WASABI { 1 << 40 } else { 0 }
}
