//! Computes totals of a backend's garbage (unreferenced blobs that await deletion) in one shard, however
//! much there is.

use std::ops::Bound;

use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState, Garbage};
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
        self.totals(backend, until, |_| true).await
    }

    /// The garbage that a retention for backups keeps, from the moment of its deletion. The former copy of a moved blob
    /// counts only if it outlasts its due time, since most are collected then. A former pack is always retained.
    pub async fn retained_totals(
        self,
        backend: BackendId,
        now: TimeMs,
    ) -> Result<GarbageTotals, Error> {
        let is_retained = move |garbage: &Garbage| {
            !garbage.moved || garbage.location.key.form == BlobForm::Pack || garbage.ready_at <= now
        };
        self.totals(backend, TimeMs(u64::MAX), is_retained).await
    }

    async fn totals(
        self,
        backend: BackendId,
        until: TimeMs,
        counts: impl Fn(&Garbage) -> bool + Copy + Send + Sync + 'static,
    ) -> Result<GarbageTotals, Error> {
        let mut totals = GarbageTotals::default();
        let Some(replicas) = self.proposer.replicas() else {
            let add = |garbage: Garbage| {
                if counts(&garbage) {
                    totals.add(garbage.size_bytes);
                }
            };
            self.query_garbage(backend, until, add).await?;
            return Ok(totals);
        };

        let mut next = Some(key::garbage_from(backend, TimeMs(0)));
        while let Some(from) = next {
            let end = key::garbage_from(backend, until.plus_ms(1));
            let read = move |reader: &dyn Reader| add_page(reader, &from, &end, counts, totals);
            (totals, next) = replicas.read(self.shard, self.consistency, read).await?;
        }
        Ok(totals)
    }

    /// When the newest garbage may be deleted. `None`: there is no garbage.
    pub async fn last_garbage_time(self, backend: BackendId) -> Result<Option<TimeMs>, Error> {
        let Some(replicas) = self.proposer.replicas() else {
            let mut last = None;
            let keep_later = |garbage: Garbage| last = last.max(Some(garbage.ready_at));
            self.query_garbage(backend, TimeMs(u64::MAX), keep_later).await?;
            return Ok(last);
        };

        let read = move |reader: &dyn Reader| last_time(reader, backend);
        Ok(replicas.read(self.shard, self.consistency, read).await?)
    }

    /// Visits each garbage blob, using queries. If there are too many for one query
    /// of the garbage index, it scans the rows of all the backend's blobs instead.
    async fn query_garbage(
        self,
        backend: BackendId,
        until: TimeMs,
        mut visit: impl FnMut(Garbage) + Send,
    ) -> Result<(), Error> {
        let Self { proposer, shard, consistency } = self;
        let catalog = proposer.catalog();

        let indexed =
            queries::garbage(catalog, consistency, shard, backend, until, QUERIED_MAX).await?;
        if indexed.len() < QUERIED_MAX {
            indexed.into_iter().for_each(visit);
            return Ok(());
        }

        let mut after = first_location(backend);
        loop {
            let mut page =
                queries::blobs(catalog, consistency, shard, Some(after), queries::PAGE).await?;
            page.retain(|(location, _)| location.backend == backend);
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = *last;

            let garbage = page.iter().filter_map(|(location, row)| as_garbage(*location, row));
            garbage.filter(|garbage| garbage.ready_at <= until).for_each(&mut visit);
        }
    }
}

/// The garbage that an index row names. The blob's own row decides.
fn indexed(reader: &dyn Reader, row_key: &[u8]) -> Option<Garbage> {
    let (_, location) = key::split_garbage(row_key)?;
    let row: BlobRow = rows::get(reader, &key::blob(location))?;

    as_garbage(location, &row)
}

fn as_garbage(location: Location, row: &BlobRow) -> Option<Garbage> {
    let BlobState::Garbage { ready_at, moved, .. } = row.state else { return None };

    Some(Garbage { ready_at, location, size_bytes: row.size_bytes, moved })
}

/// Also returns the first key of the next page.
fn add_page(
    reader: &dyn Reader,
    from: &[u8],
    end: &[u8],
    counts: impl Fn(&Garbage) -> bool,
    mut totals: GarbageTotals,
) -> (GarbageTotals, Option<Vec<u8>>) {
    let mut index = reader.range(Bound::Included(from), Bound::Excluded(end));

    for (row_key, _) in index.by_ref().take(PAGE) {
        if let Some(garbage) = indexed(reader, &row_key).filter(&counts) {
            totals.add(garbage.size_bytes);
        }
    }
    (totals, index.next().map(|(row_key, _)| row_key.to_vec()))
}

fn last_time(reader: &dyn Reader, backend: BackendId) -> Option<TimeMs> {
    let from = key::garbage_from(backend, TimeMs(0));
    let end = key::garbage_from(backend, TimeMs(u64::MAX));
    let mut index = reader.range_reverse(Bound::Included(&from), Bound::Excluded(&end));

    index.find_map(|(row_key, _)| indexed(reader, &row_key)).map(|garbage| garbage.ready_at)
}

#[cfg(test)]
mod tests {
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
            (totals, next) = add_page(&tables, &from, &end, |_| true, totals);
        }

        assert_eq!(totals, GarbageTotals { blobs: count - 1, size_bytes: (count - 1) * 10 });
        assert_eq!(last_time(&tables, BACKEND), Some(TimeMs(count)));
        assert_eq!(last_time(&tables, BackendId(3)), None);
    }
}
