//! Merges one page of a list from pages of all shards. Each shard is asked for its likely share,
//! and again if that was not enough. The requests of a round can run in parallel, and few rows are
//! read that the page does not show. Shards never share keys, but they do share common prefixes.

use std::collections::VecDeque;

use crate::catalog::{ListItem, ListPage};
use crate::name::ObjectKey;
use crate::tables::Reader;

/// How many items to ask for beyond a shard's fair share. Keys are spread unevenly, and a second
/// round costs more than a few rows.
const SHARE_MARGIN: usize = 16;

/// A list whose keys are spread over the shards.
pub trait Listing: Clone {
    type Row;

    fn limit(&self) -> usize;

    /// The same list, continued after `last`.
    fn continued_after(&self, last: &ListItem<Self::Row>) -> Self;

    fn with_limit(self, limit: usize) -> Self;

    fn key(row: &Self::Row) -> &ObjectKey;

    /// A page of this list from one shard.
    fn page(&self, shard: &dyn Reader) -> ListPage<Self::Row>;
}

/// Merges the pages of the shards. Send the requests that `wanted` returns, pass the answers to
/// `give`, and repeat until there are no requests. Then call `finish`.
#[derive(Debug)]
pub struct ListMerge<L: Listing> {
    limit: usize,
    shards: Vec<ShardItems<L>>,
    items: Vec<ListItem<L::Row>>,
}

#[derive(Debug)]
struct ShardItems<L: Listing> {
    /// Items that are not merged yet.
    unmerged: VecDeque<ListItem<L::Row>>,
    /// The next request once all of these are merged. None: the shard has nothing more.
    next_request: Option<L>,
}

impl<L: Listing> ListMerge<L> {
    pub fn new(list: L, shards: usize) -> Self {
        let fair = list.limit().div_ceil(shards.max(1));
        Self::with_share(list, shards, fair.saturating_add(fair / 4).saturating_add(SHARE_MARGIN))
    }

    /// Asks each shard for `share` items at a time.
    pub(crate) fn with_share(list: L, shards: usize, share: usize) -> Self {
        let limit = list.limit();
        let first_request = (limit > 0).then(|| list.with_limit(share.min(limit)));
        let shard =
            || ShardItems { unmerged: VecDeque::new(), next_request: first_request.clone() };
        let shards = std::iter::repeat_with(shard).take(shards).collect();
        Self { limit, shards, items: Vec::new() }
    }

    /// The requests to shards that must be answered before the merge can go on. Empty: the page is
    /// complete.
    pub fn wanted(&mut self) -> Vec<(usize, L)> {
        while self.items.len() < self.limit {
            let wanted: Vec<(usize, L)> = self
                .shards
                .iter()
                .enumerate()
                .filter(|(_, shard)| shard.unmerged.is_empty())
                .filter_map(|(index, shard)| Some((index, shard.next_request.clone()?)))
                .collect();
            if !wanted.is_empty() {
                return wanted;
            }
            let Some(item) = self.take_first() else {
                break;
            };
            self.items.push(item);
        }
        Vec::new()
    }

    /// Takes the answer of a shard.
    pub fn give(&mut self, shard: usize, page: ListPage<L::Row>) {
        let Some(shard) = self.shards.get_mut(shard) else {
            return;
        };
        shard.next_request = match (page.items.last(), &shard.next_request) {
            (Some(last), Some(asked)) if page.truncated => {
                let rest = asked.continued_after(last);
                // Shards have the same common prefixes, which merge into one. So this shard's share
                // is no guide any more, and the page may need as many items as its limit.
                let shared = page.items.iter().any(|item| matches!(item, ListItem::Prefix(_)));
                Some(if shared { rest.with_limit(self.limit) } else { rest })
            }
            _ => None,
        };
        shard.unmerged.extend(page.items);
    }

    pub fn finish(self) -> ListPage<L::Row> {
        let more =
            |shard: &ShardItems<L>| shard.next_request.is_some() || !shard.unmerged.is_empty();
        let truncated = self.limit > 0 && self.shards.iter().any(more);
        ListPage { items: self.items, truncated }
    }

    /// Removes the smallest item. A common prefix is removed from every shard that has it.
    fn take_first(&mut self) -> Option<ListItem<L::Row>> {
        let heads = self.shards.iter().enumerate();
        let heads =
            heads.filter_map(|(index, shard)| Some((index, text::<L>(shard.unmerged.front()?))));
        let (first, _) = heads.min_by_key(|(_, text)| *text)?;
        let item = self.shards.get_mut(first)?.unmerged.pop_front()?;
        if let ListItem::Prefix(common) = &item {
            for shard in &mut self.shards {
                if matches!(shard.unmerged.front(), Some(ListItem::Prefix(other)) if other == common)
                {
                    shard.unmerged.pop_front();
                }
            }
        }
        Some(item)
    }
}

/// Merges a page by reading one shard after the other.
pub fn in_turn<L: Listing>(mut merge: ListMerge<L>, shards: &[&dyn Reader]) -> ListPage<L::Row> {
    loop {
        let wanted = merge.wanted();
        if wanted.is_empty() {
            return merge.finish();
        }
        for (index, list) in wanted {
            if let Some(reader) = shards.get(index) {
                merge.give(index, list.page(*reader));
            }
        }
    }
}

fn text<L: Listing>(item: &ListItem<L::Row>) -> &str {
    match item {
        ListItem::Entry(row) => L::key(row).as_str(),
        ListItem::Prefix(common) => common,
    }
}
