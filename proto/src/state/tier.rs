//! Tiers in the control group: their storage classes, prices and watermarks (the usage above which objects move to
//! another tier). A tier consists of the backends that name it.

use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::watermark::{self, Watermark};
use crate::row::{BackendRow, Tier};
use crate::state::context::{ApplyResult, Context};
use crate::state::{backend, cluster_status, key, rows};
use crate::tables::Reader;

/// The text of the price book, empty if there is none.
pub fn price_book(reader: &dyn Reader) -> String {
    let text = reader.get(&key::price_book());
    text.map_or_else(String::new, |text| String::from_utf8_lossy(&text).into_owned())
}

/// Configures a tier. Its storage class cannot change once it is set, since objects are stored
/// there with it.
pub(crate) fn put(context: &mut Context<'_>, tier: &Tier) -> ApplyResult {
    if tier.name.is_empty() {
        return Err(Rejection::Malformed);
    }
    let row_key = key::tier(&tier.name);
    let former: Option<Tier> = rows::get(context.tables, &row_key);
    let former = former.map_or_else(String::new, |row| row.storage_class);
    if !former.is_empty() && former != tier.storage_class {
        return Err(Rejection::AlreadyExists);
    }
    rows::put(context.tables, row_key, tier);
    Ok(Response::Done)
}

pub(crate) fn put_price_book(context: &mut Context<'_>, text: &str) -> Response {
    context.tables.put(key::price_book(), text.as_bytes().to_vec());
    Response::Done
}

/// Sets or replaces the watermark of a tier. It never leads into an archive, or back to its own tier.
pub(crate) fn set_watermark(context: &mut Context<'_>, new: &Watermark) -> ApplyResult {
    let backends = backend::all(context.tables);
    let exists = |tier: &str| {
        backends.iter().any(|row: &BackendRow| !row.state.is_gone() && row.tier() == tier)
    };
    if !exists(&new.tier) || !exists(&new.to) {
        return Err(Rejection::NoSuchBackend);
    }

    let mut status = cluster_status::get(context.tables);
    status.watermarks.retain(|other| other.tier != new.tier);
    status.watermarks.push(new.clone());

    let destination: Option<Tier> = rows::get(context.tables, &key::tier(&new.to));
    let is_archive = destination.is_some_and(|tier| tier.archive_class().is_some());
    let is_cycle = watermark::leads_to(&status.watermarks, &new.tier, &new.tier);
    if is_archive || is_cycle || !watermark::PERCENTS.contains(&new.percent) {
        return Err(Rejection::Malformed);
    }
    Ok(cluster_status::put(context, status))
}

pub(crate) fn remove_watermark(context: &mut Context<'_>, tier: &str) -> Response {
    let mut status = cluster_status::get(context.tables);
    status.watermarks.retain(|watermark| watermark.tier != tier);
    cluster_status::put(context, status)
}
