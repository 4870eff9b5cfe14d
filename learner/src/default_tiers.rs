//! Chooses the warm and the cold tier of a price book, to which the simple age-based policies move objects.

use vaultaire_proto::prices::Book;

/// All tiers except the hot one and those that tier automatically, such as Intelligent-Tiering.
fn plain_tiers(book: &Book, allowed: &[usize]) -> impl Iterator<Item = usize> {
    let tiers = allowed.iter().copied();
    tiers.filter(|tier| *tier != book.hot && book.tiers[*tier].native.is_none())
}

/// The most expensive tier without restores.
pub fn warm_tier(book: &Book, allowed: &[usize]) -> Option<usize> {
    let instant = plain_tiers(book, allowed).filter(|tier| book.tiers[*tier].restore.is_none());
    instant.max_by_key(|tier| book.tiers[*tier].storage)
}

/// The most expensive archive, which is also the fastest. Without archives, the cheapest tier.
pub fn cold_tier(book: &Book, allowed: &[usize]) -> Option<usize> {
    let storage = |tier: &usize| book.tiers[*tier].storage;
    let archives = plain_tiers(book, allowed).filter(|tier| book.tiers[*tier].restore.is_some());
    archives.max_by_key(storage).or_else(|| plain_tiers(book, allowed).min_by_key(storage))
}
