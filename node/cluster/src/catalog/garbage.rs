//! Computes totals of a backend's garbage (unreferenced blobs that await deletion) in one shard, however
//! much there is.

use std::ops::Bound;

use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::state::{key, rows};
use vaultaire_proto::tables::Reader;
use vaultaire_proto::{BackendId, TimeMs};

use super::bulk::{BulkReader, first_location};
use crate::error::Error;

/// Rows per view. The scan is paged so that it stops when its caller cancels.
const PAGE: usize = 4096;

/// The limit of the garbage query that a gateway sends, which has no continuation.
const QUERIED_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GarbageTotals {
    pub blobs: u64,
    pub size_bytes: u64,
}

impl GarbageTotals {
    fn add(&mut self, size_bytes: u64) {
        self.blobs += 1;
        self.size_bytes = self.size_bytes.saturating_add(size_bytes);
    }
}

impl BulkReader<'_> {
    /// The garbage that may be deleted at `until`.
    pub async fn garbage_totals(
        self,
        backend: BackendId,
        until: TimeMs,
    ) -> Result<GarbageTotals, Error> {
        let mut totals = GarbageTotals::default();
        let Some(replicas) = self.proposer.replicas() else {
            self.query_garbage(backend, until, |_, size_bytes| totals.add(size_bytes)).await?;
            return Ok(totals);
        };

        let mut next = Some(key::garbage_from(backend, TimeMs(0)));
        while let Some(from) = next {
            let end = key::garbage_from(backend, until.plus_ms(1));
            let read = move |reader: &dyn Reader| add_page(reader, &from, &end, totals);
            (totals, next) = replicas.read(self.shard, self.consistency, read).await?;
        }
        Ok(totals)
    }

    /// When the newest garbage may be deleted. `None`: there is no garbage.
    pub async fn last_garbage_time(self, backend: BackendId) -> Result<Option<TimeMs>, Error> {
        let Some(replicas) = self.proposer.replicas() else {
            let mut last = None;
            let keep_later = |ready_at, _| last = last.max(Some(ready_at));
            self.query_garbage(backend, TimeMs(u64::MAX), keep_later).await?;
            return Ok(last);
        };

        let read = move |reader: &dyn Reader| last_time(reader, backend);
        Ok(replicas.read(self.shard, self.consistency, read).await?)
    }

    /// Visits the deletion time and size of each garbage blob, using queries. If there are too many for one query
    /// of the garbage index, it scans the rows of all the backend's blobs instead.
    async fn query_garbage(
        self,
        backend: BackendId,
        until: TimeMs,
        mut visit: impl FnMut(TimeMs, u64) + Send,
    ) -> Result<(), Error> {
        let Self { proposer, shard, consistency } = self;
        let catalog = proposer.catalog();

        let indexed =
            queries::garbage(catalog, consistency, shard, backend, until, QUERIED_MAX).await?;
        if indexed.len() < QUERIED_MAX {
            indexed.iter().for_each(|garbage| visit(garbage.ready_at, garbage.size_bytes));
            return Ok(());
        }

        let mut after = first_location(backend);
        loop {
            let mut page =
                queries::blobs(catalog, consistency, shard, Some(after), queries::PAGE).await?;
            page.retain(|(location, _)| location.backend == backend);
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = *last;

            for (_, row) in page {
                if let BlobState::Garbage { ready_at, .. } = row.state
                    && ready_at <= until
                {
                    visit(ready_at, row.size_bytes);
                }
            }
        }
    }
}

/// The time and size of the garbage that an index row names. The blob's own row decides.
fn indexed(reader: &dyn Reader, row_key: &[u8]) -> Option<(TimeMs, u64)> {
    let (_, location) = key::split_garbage(row_key)?;
    let row: BlobRow = rows::get(reader, &key::blob(location))?;
    let BlobState::Garbage { ready_at, .. } = row.state else { return None };

    Some((ready_at, row.size_bytes))
}

/// Also returns the first key of the next page.
fn add_page(
    reader: &dyn Reader,
    from: &[u8],
    end: &[u8],
    mut totals: GarbageTotals,
) -> (GarbageTotals, Option<Vec<u8>>) {
    let mut index = reader.range(Bound::Included(from), Bound::Excluded(end));

    for (row_key, _) in index.by_ref().take(PAGE) {
        if let Some((_, size_bytes)) = indexed(reader, &row_key) {
            totals.add(size_bytes);
        }
    }
    (totals, index.next().map(|(row_key, _)| row_key.to_vec()))
}

fn last_time(reader: &dyn Reader, backend: BackendId) -> Option<TimeMs> {
    let from = key::garbage_from(backend, TimeMs(0));
    let end = key::garbage_from(backend, TimeMs(u64::MAX));
    let mut index = reader.range_reverse(Bound::Included(&from), Bound::Excluded(&end));

    index.find_map(|(row_key, _)| indexed(reader, &row_key)).map(|(ready_at, _)| ready_at)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::id::form::BlobForm;
    use vaultaire_proto::object::Location;
    use vaultaire_proto::stored::Stored;
    use vaultaire_proto::tables::{MemTables, Tables};
    use vaultaire_proto::{BlobKey, EpochId, GroupId, NodeId};

    use super::*;

    const BACKEND: BackendId = BackendId(1);

    /// Blobs of 10 bytes, which become ready at the times from 1 to `count`.
    fn add_garbage(tables: &mut MemTables, backend: BackendId, count: u64) {
        for seq in 1..=count {
            let key = BlobKey {
                generation: 1,
                shard: GroupId(1),
                node: NodeId(1),
                epoch: EpochId(1),
                seq,
                form: BlobForm::Single,
            };
            let location = Location { backend, key };
            let state = BlobState::garbage(TimeMs(seq), false);

            tables
                .put(key::blob(location), BlobRow { size_bytes: 10, crc64nvme: 0, state }.encode());
            tables.put(key::garbage(TimeMs(seq), location), Vec::new());
        }
    }

    #[test]
    fn garbage_beyond_the_limit_of_a_query_is_counted_and_dated() {
        let count = QUERIED_MAX as u64 + 5;
        let mut tables = MemTables::default();
        add_garbage(&mut tables, BACKEND, count);
        add_garbage(&mut tables, BackendId(2), 3);

        let end = key::garbage_from(BACKEND, TimeMs(count));
        let mut totals = GarbageTotals::default();
        let mut next = Some(key::garbage_from(BACKEND, TimeMs(0)));
        while let Some(from) = next {
            (totals, next) = add_page(&tables, &from, &end, totals);
        }

        assert_eq!(totals, GarbageTotals { blobs: count - 1, size_bytes: (count - 1) * 10 });
        assert_eq!(last_time(&tables, BACKEND), Some(TimeMs(count)));
        assert_eq!(last_time(&tables, BackendId(3)), None);
    }
}
