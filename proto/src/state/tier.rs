//! Tiers in the control group: their storage classes and prices. A tier is made up of the backends
//! that have its name.

use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Tier;
use crate::state::context::{Context, Outcome};
use crate::state::{key, rows};
use crate::tables::Reader;

/// The text of the price book, empty if there is none.
pub fn price_book(reader: &dyn Reader) -> String {
    let text = reader.get(&key::price_book());
    text.map_or_else(String::new, |text| String::from_utf8_lossy(&text).into_owned())
}

/// Configures a tier. Its storage class cannot change once it is set, since objects are stored
/// there with it.
pub(crate) fn put(context: &mut Context<'_>, tier: &Tier) -> Outcome {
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
