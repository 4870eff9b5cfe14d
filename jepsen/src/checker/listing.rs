//! Checks listings. Keys written before the listing began must be shown, and keys that were deleted
//! before or never written must not. This also covers the workload `set`.

use std::collections::{BTreeMap, BTreeSet};

use super::register::{ABSENT, Register, full_name};
use super::spans::Spans;
use super::{Violation, ViolationKind};

/// A listing with all its pages. Each page may have been read at any time between start and end.
#[derive(Clone, Debug)]
pub struct Listing {
    pub start_ns: u64,
    pub end_ns: u64,
    pub bucket: String,
    pub prefix: String,
    pub delimiter: Option<String>,
    /// The keys with their entity tags.
    pub keys: Vec<(String, String)>,
    pub prefixes: Vec<String>,
}

struct KeyWrites<'a> {
    register: &'a Register,
    puts: Spans,
    deletes: Spans,
    /// The latest time at which each content can have been written.
    ends: BTreeMap<u32, u64>,
}

impl<'a> KeyWrites<'a> {
    fn new(register: &'a Register) -> Self {
        let mut ends = BTreeMap::new();
        for op in &register.ops {
            let Some(content) = op.written() else { continue };
            let end_ns = ends.entry(content.0).or_insert(op.end_ns);
            *end_ns = op.end_ns.max(*end_ns);
        }

        Self { register, puts: register.puts(), deletes: register.deletes(), ends }
    }

    /// Whether the key was written before the listing, and no delete can have come after that.
    fn must_be_there(&self, listing: &Listing) -> bool {
        let written_ns = self.puts.latest_start(listing.start_ns);
        written_ns.is_some() && self.deletes.latest_end(listing.end_ns) < written_ns
    }

    /// Whether some write had begun, and not all writes were certainly deleted again.
    fn may_be_there(&self, listing: &Listing) -> bool {
        let written_ns = self.puts.latest_end(listing.end_ns);
        written_ns.is_some() && self.deletes.latest_start(listing.start_ns) <= written_ns
    }

    /// Why the listing must not show this entity tag, if so.
    fn wrong_tag(&self, etag: &str, listing: &Listing) -> Option<&'static str> {
        let content = self.register.known(etag).filter(|content| *content != ABSENT);
        let is_written = |content| self.register.ops.iter().any(|op| op.written() == Some(content));
        let Some(content) = content.filter(|content| is_written(*content)) else {
            return Some("an entity tag that no write can have given it");
        };
        let replaced_ns = self.puts.latest_start(listing.start_ns);
        let end_ns = self.ends.get(&content.0).copied();
        (end_ns.is_some() && end_ns < replaced_ns)
            .then_some("an entity tag that had been replaced before")
    }
}

pub fn check(listings: &[Listing], registers: &BTreeMap<String, Register>) -> Vec<Violation> {
    if listings.is_empty() {
        return Vec::new();
    }
    let known: BTreeMap<&str, KeyWrites<'_>> = registers
        .iter()
        .map(|(name, register)| (name.as_str(), KeyWrites::new(register)))
        .collect();
    listings.iter().flat_map(|listing| check_one(listing, &known)).collect()
}

fn check_one(listing: &Listing, known: &BTreeMap<&str, KeyWrites<'_>>) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut wrong = |kind, key: &str, why: &str| {
        let (start_ns, prefix) = (listing.start_ns, &listing.prefix);
        let detail = format!("{why}, in the listing of {prefix:?} begun at {start_ns} ns");
        found.push(Violation::new(kind, key, detail));
    };
    let keys = listing.keys.iter().map(|(key, _)| key);
    if !keys.is_sorted_by(|one, next| one < next)
        || !listing.prefixes.is_sorted_by(|one, next| one < next)
    {
        wrong(ViolationKind::Listing, &listing.prefix, "names are not in order, or there twice");
    }
    let shown: BTreeMap<String, &str> = listing
        .keys
        .iter()
        .map(|(key, etag)| (full_name(&listing.bucket, key), etag.as_str()))
        .collect();
    for (name, etag) in &shown {
        match known.get(name.as_str()) {
            Some(key) if key.may_be_there(listing) => {
                if let Some(why) = key.wrong_tag(etag, listing) {
                    wrong(ViolationKind::Listing, name, why);
                }
            }
            Some(key) if key.puts.latest_end(listing.end_ns).is_some() => {
                wrong(ViolationKind::Resurrected, name, "there after it was deleted");
            }
            _ => wrong(ViolationKind::Phantom, name, "there, and nobody had written it"),
        }
    }
    let begins = full_name(&listing.bucket, &listing.prefix);
    let bucket_bytes = listing.bucket.len() + 1;
    let mut lawful_prefixes = BTreeSet::new();
    let below = known.range(begins.as_str()..).take_while(|(name, _)| name.starts_with(&begins));
    for (name, key) in below {
        let rolled = rolled_up(&name[bucket_bytes..], listing);
        if let Some(prefix) = rolled.filter(|_| key.may_be_there(listing)) {
            lawful_prefixes.insert(prefix);
        }
        let is_shown = match rolled {
            Some(prefix) => listing.prefixes.iter().any(|shown| shown == prefix),
            None => shown.contains_key(*name),
        };
        if !is_shown && key.must_be_there(listing) {
            wrong(ViolationKind::Lost, name, "not there after it was acknowledged");
        }
        if rolled.is_some() && shown.contains_key(*name) {
            wrong(ViolationKind::Listing, name, "there by itself, not rolled up");
        }
    }
    for prefix in &listing.prefixes {
        if !lawful_prefixes.contains(prefix.as_str()) {
            wrong(ViolationKind::Phantom, prefix, "there as a prefix with nothing below it");
        }
    }
    found
}

/// The common prefix under which a key is listed.
fn rolled_up<'a>(key: &'a str, listing: &Listing) -> Option<&'a str> {
    let delimiter = listing.delimiter.as_deref()?;
    let rest = key.get(listing.prefix.len()..)?;
    let at = rest.find(delimiter)?;
    key.get(..listing.prefix.len() + at + delimiter.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::register::{NEVER_NS, OpKind};
    use crate::checker::sample;

    /// A key and its writes, as start, end and entity tag. An empty tag is a delete.
    type Written<'a> = (&'a str, &'a [(u64, u64, &'a str)]);

    fn registers(keys: &[Written<'_>]) -> BTreeMap<String, Register> {
        let mut registers = BTreeMap::new();
        for (key, writes) in keys {
            let register: &mut Register = registers.entry(full_name("b", key)).or_default();
            for (start_ns, end_ns, etag) in *writes {
                let content = if etag.is_empty() { ABSENT } else { register.content(etag) };
                let kind = OpKind::Write { content, needs: None };
                register.ops.push(sample::op(*start_ns, *end_ns, kind));
            }
        }
        registers
    }

    fn judge(
        keys: &[Written<'_>],
        delimiter: Option<&str>,
        shown: &[(&str, &str)],
        prefixes: &[&str],
    ) -> Vec<ViolationKind> {
        let listing = Listing {
            start_ns: 100,
            end_ns: 110,
            bucket: "b".to_owned(),
            prefix: "p/".to_owned(),
            delimiter: delimiter.map(str::to_owned),
            keys: shown.iter().map(|(key, tag)| ((*key).to_owned(), (*tag).to_owned())).collect(),
            prefixes: prefixes.iter().map(|prefix| (*prefix).to_owned()).collect(),
        };
        let found = check(&[listing], &registers(keys));
        found.into_iter().map(|violation| violation.kind).collect()
    }

    /// Judges a listing without a delimiter.
    fn flat(keys: &[Written<'_>], shown: &[(&str, &str)]) -> Vec<ViolationKind> {
        judge(keys, None, shown, &[])
    }

    #[test]
    fn acknowledged_keys_must_be_there_and_unknown_ones_may() {
        let keys: [(&str, &[_]); 3] =
            [("p/a", &[(1, 2, "x")]), ("p/b", &[(3, NEVER_NS, "y")]), ("q", &[(1, 2, "z")])];
        assert_eq!(flat(&keys, &[("p/a", "x")]), []);
        assert_eq!(flat(&keys, &[("p/a", "x"), ("p/b", "y")]), []);
        assert_eq!(flat(&keys, &[]), [ViolationKind::Lost]);
        assert_eq!(flat(&keys, &[("p/a", "x"), ("p/c", "y")]), [ViolationKind::Phantom]);
        assert_eq!(flat(&keys, &[("p/b", "y"), ("p/a", "x")]), [ViolationKind::Listing]);
        assert_eq!(flat(&keys, &[("p/a", "x"), ("p/a", "x")]), [ViolationKind::Listing]);
        assert_eq!(flat(&keys, &[("p/a", "y")]), [ViolationKind::Listing]);
    }

    #[test]
    fn deleted_keys_are_gone() {
        let gone: [(&str, &[_]); 1] = [("p/a", &[(1, 2, "x"), (3, 4, "")])];
        assert_eq!(flat(&gone, &[]), []);
        assert_eq!(flat(&gone, &[("p/a", "x")]), [ViolationKind::Resurrected]);
        let going: [(&str, &[_]); 1] = [("p/a", &[(1, 2, "x"), (99, 105, "")])];
        assert_eq!(flat(&going, &[]), []);
        assert_eq!(flat(&going, &[("p/a", "x")]), []);
        let again: [(&str, &[_]); 1] = [("p/a", &[(1, 2, "x"), (3, 4, ""), (5, 6, "y")])];
        assert_eq!(flat(&again, &[]), [ViolationKind::Lost]);
        assert_eq!(flat(&again, &[("p/a", "x")]), [ViolationKind::Listing]);
        let future: [(&str, &[_]); 1] = [("p/a", &[(200, 210, "x")])];
        assert_eq!(flat(&future, &[("p/a", "x")]), [ViolationKind::Phantom]);
    }

    #[test]
    fn a_replaced_content_is_listed_only_if_it_was_sent_again() {
        let replaced = [(1, 2, "x"), (3, 4, "y")];
        assert_eq!(flat(&[("p/a", &replaced)], &[("p/a", "x")]), [ViolationKind::Listing]);

        let retried = [(1, NEVER_NS, "x"), (3, 4, "x"), (5, 6, "y")];
        assert_eq!(flat(&[("p/a", &retried)], &[("p/a", "x")]), []);
    }

    #[test]
    fn keys_below_a_delimiter_are_rolled_up() {
        let keys: [(&str, &[_]); 2] = [("p/a/1", &[(1, 2, "x")]), ("p/b", &[(1, 2, "y")])];
        assert_eq!(judge(&keys, Some("/"), &[("p/b", "y")], &["p/a/"]), []);
        assert_eq!(judge(&keys, Some("/"), &[("p/b", "y")], &[]), [ViolationKind::Lost]);
        let empty = judge(&keys, Some("/"), &[("p/b", "y")], &["p/a/", "p/c/"]);
        assert_eq!(empty, [ViolationKind::Phantom]);
        let loose = judge(&keys, Some("/"), &[("p/a/1", "x"), ("p/b", "y")], &["p/a/"]);
        assert_eq!(loose, [ViolationKind::Listing]);
    }
}
