//! Checks versioned buckets. A listing of versions must show every acknowledged version and delete
//! marker once, newest first, and at most one more for each attempt without a response. `registers`
//! checks which version is current.

use std::collections::{BTreeMap, BTreeSet};

use super::{Violation, ViolationKind};
use crate::operation::{Answer, End, Operation, Request, Version};

#[derive(Clone, Debug)]
struct AcknowledgedVersion {
    end_ns: u64,
    /// Absent for a delete marker.
    etag: Option<String>,
}

#[derive(Debug, Default)]
struct KeyVersions {
    made: BTreeMap<String, AcknowledgedVersion>,
    /// How many attempts without a response sent each entity tag. Deletes have none.
    unanswered: BTreeMap<Option<String>, usize>,
    /// How many writes were acknowledged without a version id, as only unversioned buckets may.
    unversioned: usize,
}

#[derive(Debug)]
struct Listing {
    start_ns: u64,
    bucket: String,
    prefix: String,
    versions: Vec<Version>,
}

#[derive(Debug, Default)]
pub struct Versioned {
    keys: BTreeMap<(String, String), KeyVersions>,
    listings: Vec<Listing>,
}

impl Versioned {
    pub fn record(&mut self, operation: &Operation) {
        let call = &operation.call;
        if let (Request::ListVersions, End::Ok(Answer::Versions(versions))) =
            (&call.request, &operation.end)
        {
            self.listings.push(Listing {
                start_ns: operation.start_ns,
                bucket: call.bucket.clone(),
                prefix: call.key.clone(),
                versions: versions.clone(),
            });
            return;
        }
        let body = call.request.body();
        let is_delete = matches!(call.request, Request::Delete { .. });
        if body.is_none() && !is_delete {
            return;
        }
        let key = self.keys.entry((call.bucket.clone(), call.key.clone())).or_default();
        let etag = body.map(|body| body.etag.clone());
        match &operation.end {
            End::Ok(Answer::Done(written)) => {
                let version = written.version.as_ref().filter(|version| *version != "null");
                key.unversioned += usize::from(version.is_none());
                if let Some(version) = version {
                    let made = AcknowledgedVersion { end_ns: operation.end_ns, etag };
                    key.made.insert(version.clone(), made);
                }
            }
            End::Ok(_) | End::Fail { .. } => {}
            End::Info(_) => *key.unanswered.entry(etag).or_default() += 1,
        }
    }

    pub fn check(&self) -> Vec<Violation> {
        let mut told = BTreeSet::new();
        let found = self.listings.iter().flat_map(|listing| self.check_one(listing));
        found.filter(|one| told.insert((one.key.clone(), one.detail.clone()))).collect()
    }

    fn check_one(&self, listing: &Listing) -> Vec<Violation> {
        let mut shown: BTreeMap<&str, Vec<&Version>> = BTreeMap::new();
        for version in &listing.versions {
            shown.entry(&version.key).or_default().push(version);
        }
        let mut found = Vec::new();
        let mut wrong = |key: &str, detail: String| {
            found.push(Violation::new(ViolationKind::Versions, key, detail));
        };
        if !listing.versions.is_sorted_by(|one, next| one.key <= next.key) {
            wrong(&listing.prefix, "keys are not in order".to_owned());
        }
        let nobody = KeyVersions::default();
        for (key, versions) in &shown {
            let known = self.keys.get(&(listing.bucket.clone(), (*key).to_owned()));
            if let Some(detail) = known.unwrap_or(&nobody).wrong(versions) {
                wrong(key, detail);
            }
        }
        let begins = (listing.bucket.clone(), listing.prefix.clone());
        let below = self.keys.range(begins..).take_while(|((bucket, key), _)| {
            *bucket == listing.bucket && key.starts_with(&listing.prefix)
        });
        for ((_, name), key) in below {
            let versions = shown.get(name.as_str()).map_or(&[][..], Vec::as_slice);
            if key.unversioned > 0 {
                let count = key.unversioned;
                wrong(name, format!("{count} writes were acknowledged without a version"));
            }
            if let Some(version) = key.missing(listing.start_ns, versions) {
                wrong(name, format!("version {version} was acknowledged and is not listed"));
            }
        }
        found
    }
}

impl KeyVersions {
    /// What is wrong with the listed versions of this key.
    fn wrong(&self, versions: &[&Version]) -> Option<String> {
        // Version ids are log positions of fixed width, so the newest is the greatest text.
        if !versions.is_sorted_by(|one, next| one.version > next.version) {
            return Some("versions are there twice, or not newest first".to_owned());
        }
        let is_marked = versions.iter().enumerate().all(|(at, one)| one.latest == (at == 0));
        if !is_marked {
            return Some("the first version, and no other, must be the latest".to_owned());
        }
        let mut unanswered = self.unanswered.clone();
        for version in versions {
            match (self.made.get(&version.version), &version.etag) {
                (Some(made), etag) if made.etag == *etag => {}
                (Some(made), etag) => {
                    let (id, told) = (&version.version, &made.etag);
                    return Some(format!("version {id} was made as {told:?} and is {etag:?}"));
                }
                (None, etag) => {
                    let Some(left) = unanswered.get_mut(etag).filter(|left| **left > 0) else {
                        let id = &version.version;
                        return Some(format!("no attempt explains version {id}, of {etag:?}"));
                    };
                    *left -= 1;
                }
            }
        }
        None
    }

    /// A version that was acknowledged before the listing began and is not in it.
    fn missing(&self, start_ns: u64, versions: &[&Version]) -> Option<&str> {
        let mut made = self.made.iter().filter(|(_, made)| made.end_ns < start_ns);
        let lost = made.find(|(id, _)| !versions.iter().any(|version| version.version == **id));
        lost.map(|(id, _)| id.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::sample::operation;
    use crate::operation::{Body, Condition, WriteResult};

    fn made(version: &str) -> End {
        let version = Some(version.to_owned());
        End::Ok(Answer::Done(WriteResult { version, ..WriteResult::default() }))
    }

    fn put(number: u64) -> Request {
        let body = Body { number, etag: format!("e{number}") };
        Request::Put { body, condition: Condition::None }
    }

    fn judge(shown: &[(&str, Option<&str>, bool)]) -> usize {
        let mut versioned = Versioned::default();
        versioned.record(&operation(1, put(1), made("01")));
        versioned.record(&operation(10, Request::Delete { etag: None }, made("02")));
        versioned.record(&operation(20, put(3), made("03")));
        versioned.record(&operation(30, put(4), End::Info(String::new())));
        let versions = shown.iter().map(|(version, etag, latest)| Version {
            key: "k".to_owned(),
            version: (*version).to_owned(),
            etag: etag.map(str::to_owned),
            latest: *latest,
        });
        let end = End::Ok(Answer::Versions(versions.collect()));
        versioned.record(&operation(50, Request::ListVersions, end));
        versioned.check().len()
    }

    #[test]
    fn a_bucket_with_versions_acknowledges_nothing_without_one() {
        let mut versioned = Versioned::default();
        versioned.record(&operation(1, put(1), End::Ok(Answer::Done(WriteResult::default()))));
        assert_eq!(versioned.check().len(), 0, "a bucket whose versions nobody asks for");
        let end = End::Ok(Answer::Versions(Vec::new()));
        versioned.record(&operation(50, Request::ListVersions, end));
        assert_eq!(versioned.check().len(), 1);
    }

    #[test]
    fn each_attempt_makes_at_most_one_version() {
        let acknowledged =
            [("03", Some("e3"), false), ("02", None, false), ("01", Some("e1"), false)];
        let with = |newer: &[_]| judge(&[newer, &acknowledged].concat());

        assert_eq!(with(&[("04", Some("e4"), true)]), 0);
        assert_eq!(with(&[("05", Some("e4"), true), ("04", Some("e4"), false)]), 1);
        assert_eq!(with(&[("04", Some("e3"), true)]), 1);
    }

    #[test]
    fn every_version_is_there_once_newest_first() {
        let (one, two, three) =
            (("01", Some("e1"), false), ("02", None, false), ("03", Some("e3"), true));
        assert_eq!(judge(&[three, two, one]), 0);
        let older = ("03", Some("e3"), false);
        assert_eq!(judge(&[("04", Some("e4"), true), older, two, one]), 0);
        // Each case has one mistake: a missing version, a missing marker, a duplicate, wrong order,
        // wrong latest version, wrong entity tag, an unknown version, and an unknown marker.
        assert_eq!(judge(&[three, two]), 1);
        assert_eq!(judge(&[three, one]), 1);
        assert_eq!(judge(&[three, two, two, one]), 1);
        assert_eq!(judge(&[three, one, two]), 1);
        assert_eq!(judge(&[older, two, one]), 1);
        assert_eq!(judge(&[("03", Some("e1"), true), two, one]), 1);
        assert_eq!(judge(&[("04", Some("e9"), true), older, two, one]), 1);
        assert_eq!(judge(&[("04", None, true), older, two, one]), 1);
    }
}
