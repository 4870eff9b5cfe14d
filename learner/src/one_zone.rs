//! Prices S3 One Zone-IA in a simulation. The built-in books lack the class, because nothing may recommend storage that
//! does not survive the loss of an Availability Zone. A bucket may still have objects there, or a rule that moves them.

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::{Book, Tier};

use crate::provider::Provider;

pub const CLASS: &str = "ONEZONE_IA";

/// Amazon charges this share of the storage price of Standard-IA, and the same for everything else.
const STORAGE_PERCENT: i128 = 80;

/// Adds the class to one of Amazon's books that lacks it.
pub fn added_to(mut book: Book) -> Book {
    let is_lacking = Provider::of(&book) == Some(Provider::Amazon) && book.tier(CLASS).is_none();
    let Some(index) = book.tier("STANDARD_IA").filter(|_| is_lacking) else { return book };

    let standard_ia = book.tiers[index].clone();
    book.tiers.push(Tier {
        name: CLASS.to_owned(),
        storage: NanoUsd(standard_ia.storage.0 * STORAGE_PERCENT / 100),
        is_excluded: true,
        ..standard_ia
    });
    book
}
