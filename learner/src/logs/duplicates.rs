//! Removes requests that a log contains more than once: its files were copied or delivered twice, or it has both
//! CloudTrail events and the server access log of the same bucket.

use std::collections::HashMap;
use std::io::{self, Read};
use std::mem;

use xxhash_rust::xxh3::xxh3_64;

use crate::logs::access::{Access, LoggedOperation};
use crate::spill::{Record, read_array};

/// The shortest request ID that can be unique among millions. AWS uses 16 characters; a shorter ID is a placeholder
/// from an anonymizing tool.
const ID_CHARS_MIN: usize = 8;

/// How far apart the times of one request may be: one log has its beginning, another one its end.
const SAME_WITHIN_S: u64 = 3_600;

const PLACES_KEPT_MAX: usize = 1_024;

/// The hash of a request's id. Zero: it has none, and is never a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub(super) u64);

impl RequestId {
    pub fn of(text: &str) -> Self {
        if text.len() < ID_CHARS_MIN { Self(0) } else { Self(xxh3_64(text.as_bytes()).max(1)) }
    }
}

/// An access with the id of its request, which is needed only until all files were read.
#[derive(Clone, Copy, Debug)]
pub struct IdentifiedAccess {
    pub access: Access,
    pub request: RequestId,
}

impl Record for IdentifiedAccess {
    type Key = <Access as Record>::Key;

    fn key(&self) -> Self::Key {
        self.access.key()
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.access.write(out);
        out.extend(self.request.0.to_le_bytes());
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let access = Access::read(from)?;
        let request = RequestId(read_array(from).map(u64::from_le_bytes)?);
        Ok(Self { access, request })
    }
}

/// Leaves out the copies among the accesses of one object after the other. It remembers only the
/// requests of the last hours, as an object may have more than fit into memory twice.
#[derive(Debug, Default)]
pub struct CopyFinder {
    recent: Places,
    /// Those before `recent`, for at least as long as a copy may come.
    earlier: Places,
    /// The time of the first request in `recent`.
    recent_from_s: u64,
    /// How many copies were left out in total.
    pub copies: u64,
}

/// The index of each request among the accesses. The operation is part of the key, because a copy of an object onto
/// itself makes two accesses with one ID.
type Places = HashMap<(u64, LoggedOperation), usize>;

impl CopyFinder {
    pub fn begin_object(&mut self) {
        clear(&mut self.recent);
        clear(&mut self.earlier);
        self.recent_from_s = 0;
    }

    /// Adds the next access of the object, in time order, to those before it, unless it is a copy.
    pub fn add(&mut self, one: IdentifiedAccess, accesses: &mut Vec<Access>) {
        let IdentifiedAccess { access, request: RequestId(id) } = one;
        if id == 0 {
            accesses.push(access);
            return;
        }
        if access.at_s() > self.recent_from_s + SAME_WITHIN_S {
            mem::swap(&mut self.recent, &mut self.earlier);
            clear(&mut self.recent);
            self.recent_from_s = access.at_s();
        }
        let request = (id, access.operation);
        let place = self.recent.get(&request).or_else(|| self.earlier.get(&request));
        let first = place.and_then(|place| accesses.get_mut(*place));
        match first.filter(|first| access.at_s() - first.at_s() <= SAME_WITHIN_S) {
            Some(first) => {
                // One of two kinds of logs may know the size, and the other one not.
                if first.size_bytes().is_none() {
                    first.size = access.size;
                }
                self.copies += 1;
            }
            None => {
                self.recent.insert(request, accesses.len());
                accesses.push(access);
            }
        }
    }
}

/// Clearing a map takes as long as it is large, so that a large one is not kept for a few requests.
fn clear(places: &mut Places) {
    if places.capacity() > PLACES_KEPT_MAX {
        *places = Places::new();
    }
    places.clear();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_told_from_its_copies() {
        use LoggedOperation::{Get, Put};
        let (mut copies, mut left) = (CopyFinder::default(), Vec::new());
        for (at_s, operation, size_bytes, id) in [
            (10, Get, None, "3E57427F3EXAMPLE"),
            (10, Put, None, "3E57427F3EXAMPLE"),
            (11, Get, Some(7), "3E57427F3EXAMPLE"),
            (12, Get, None, "891CE47D2EXAMPLE"),
            (12, Get, None, "-"),
            (12, Get, None, "-"),
            (90_000, Get, None, "3E57427F3EXAMPLE"),
            (93_500, Get, None, "891CE47D2EXAMPLE"),
            (93_700, Get, None, "891CE47D2EXAMPLE"),
            (93_700, Get, None, "3E57427F3EXAMPLE"),
        ] {
            let access = Access::new(at_s, 0, operation, 1).with_bytes(size_bytes, None);
            copies.add(IdentifiedAccess { access, request: RequestId::of(id) }, &mut left);
        }
        assert_eq!(copies.copies, 2);
        let left = left.iter().map(|one| (one.at_s(), one.size_bytes()));
        let expected =
            [(10, Some(7)), (10, None), (12, None), (12, None), (12, None), (90_000, None)];
        assert_eq!(left.clone().take(6).collect::<Vec<_>>(), expected);
        assert_eq!(left.skip(6).collect::<Vec<_>>(), [(93_500, None), (93_700, None)]);
    }
}
