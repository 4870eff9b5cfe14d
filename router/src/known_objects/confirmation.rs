//! Keeps the read cache from serving a corrupt byte range of a source bucket's object. A range has no checksum, and
//! without TLS nothing else shows that it arrived intact. Such a range is served from the cache only after a second
//! response has had the same bytes.

use std::ops::Range;
use std::sync::Arc;

use futures::TryStreamExt;
use parking_lot::Mutex;
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::pipeline::checksum::{combine_crc64nvme, crc64nvme_of};

/// Beyond this, the oldest range of an object leaves the cache.
const RANGES_MAX: usize = 1024;

/// The cached ranges of one object that have arrived only once.
#[derive(Clone, Debug, Default)]
pub struct UnconfirmedRanges(Arc<Mutex<Vec<Arrival>>>);

#[derive(Debug)]
struct Arrival {
    range: Range<u64>,
    /// `None` until a response is complete.
    digest: Option<u64>,
}

impl UnconfirmedRanges {
    /// A read may share a response only until that is complete, or overlapping reads would never confirm it.
    pub fn allow(&self, range: &Range<u64>, is_shared: bool) -> bool {
        let arrivals = self.0.lock();
        arrivals
            .iter()
            .filter(|one| overlaps(&one.range, range))
            .all(|one| is_shared && one.digest.is_none())
    }

    /// Passes the ranges that a new response replaces to `evict`. Returns the digest that the same range had.
    pub fn replace(&self, range: &Range<u64>, evict: impl Fn(&Range<u64>)) -> Option<u64> {
        let mut arrivals = self.0.lock();
        let mut replaced =
            Vec::from_iter(arrivals.extract_if(.., |one| overlaps(&one.range, range)));
        if arrivals.len() >= RANGES_MAX {
            replaced.push(arrivals.remove(0));
        }

        replaced.iter().for_each(|one| evict(&one.range));
        replaced.iter().find(|one| one.range == *range)?.digest
    }

    /// Counts the range as unconfirmed, unless its bytes turn out to have the `earlier` digest.
    pub fn watch(self, range: Range<u64>, earlier: Option<u64>, bytes: ByteStream) -> ByteStream {
        self.0.lock().push(Arrival { range: range.clone(), digest: None });

        let mut checksum = crc64nvme_of(&[]);
        let mut position = range.start;
        Box::pin(bytes.inspect_ok(move |chunk| {
            let of_chunk = crc64nvme_of(std::slice::from_ref(chunk));
            checksum = combine_crc64nvme(checksum, of_chunk, chunk.len() as u64);
            position += chunk.len() as u64;
            if position != range.end {
                return;
            }

            let digest = Some(checksum);
            let mut arrivals = self.0.lock();
            arrivals.retain(|one| one.range != range);
            arrivals.extend((digest != earlier).then(|| Arrival { range: range.clone(), digest }));
        }))
    }
}

fn overlaps(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start < other.end && other.start < one.end
}
