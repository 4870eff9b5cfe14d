//! Records the storage class of each object of a log, and when it changed. Classes keep their provider's names; the
//! code that uses a price book maps them to tiers.

mod uploads;

use std::collections::BTreeMap;
use std::num::NonZeroU8;

use vaultaire_proto::prices::books;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::logs::classes::uploads::UploadClasses;

/// The storage classes that an S3 Inventory can name. The price books lack some of them.
const AWS_NAMES: [&str; 12] = [
    "STANDARD",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
    "REDUCED_REDUNDANCY",
    "EXPRESS_ONEZONE",
    "FSX_OPENZFS",
    "OUTPOSTS",
    "SNOW",
];

/// The index of a class among the names, counted from one. None: the class is unknown. It takes one byte, as there is
/// one for each object.
pub type ClassNumber = Option<NonZeroU8>;

#[derive(Debug, Default)]
pub struct StorageClasses {
    names: Vec<ClassName>,
    /// As an inventory lists them, by object. It is empty if none was read.
    of_objects: Vec<ClassNumber>,
    /// Class changes from the log, collected before all objects are known.
    told: Vec<ToldStep>,
    /// By object and then by time.
    steps: Vec<ClassStep>,
    /// When the inventory was made. None: it does not say.
    pub listed_s: Option<u64>,
    /// When the earliest dated inventory of each bucket was made.
    pub first_listed_s: BTreeMap<u32, u64>,
    /// When the newest of its objects was written. It was not made before that.
    pub written_last_s: u64,
    pub uploads: UploadClasses,
}

/// A change of an object's class. The object is identified by the hash of its name, because most objects that a rule
/// moves appear nowhere else in the log and need no stored name.
#[derive(Clone, Copy, Debug)]
struct ToldStep {
    name: u64,
    at_s: u32,
    class: ClassNumber,
}

#[derive(Clone, Copy, Debug)]
struct ClassStep {
    object: u32,
    at_s: u32,
    class: ClassNumber,
}

#[derive(Debug)]
struct ClassName {
    name: String,
    /// Whether AWS or a built-in price book has it.
    is_known: bool,
    /// Each access tier of Intelligent-Tiering has an entry of its own, so that objects need no further field.
    idle_days_max: Option<u64>,
}

impl StorageClasses {
    /// The class of an object, as an inventory lists it.
    pub fn listed(&self, object: u32) -> Option<&str> {
        self.name(self.number_of(object))
    }

    pub(super) fn number_of(&self, object: u32) -> ClassNumber {
        self.of_objects.get(object as usize).copied().flatten()
    }

    /// The changes of an object's class that the log or an inventory shows, with their times.
    pub fn moves(&self, object: u32) -> impl Iterator<Item = (u64, &str)> {
        let begin = self.steps.partition_point(|step| step.object < object);
        let steps = self.steps[begin..].iter().take_while(move |step| step.object == object);
        steps.filter_map(|step| Some((u64::from(step.at_s), self.name(step.class)?)))
    }

    /// The same for an object that has no number.
    pub(super) fn moves_by_name(&self, name: (&str, &str)) -> impl Iterator<Item = (u64, &str)> {
        self.told(name)
            .iter()
            .filter_map(|step| Some((u64::from(step.at_s), self.name(step.class)?)))
    }

    fn told(&self, (bucket, key): (&str, &str)) -> &[ToldStep] {
        if self.told.is_empty() {
            return &[];
        }
        let name = hash(bucket, key);
        let from = &self.told[self.told.partition_point(|step| step.name < name)..];
        &from[..from.partition_point(|step| step.name == name)]
    }

    /// Adds a class change from the log.
    pub(super) fn add_step(&mut self, at_s: u64, (bucket, key): (&str, &str), name: &str) {
        let class = self.number(name);
        let at_s = u32::try_from(at_s).unwrap_or(u32::MAX);
        self.told.push(ToldStep { name: hash(bucket, key), at_s, class });
    }

    /// Must come before the first object.
    pub(super) fn sort_steps(&mut self) {
        self.told.sort_by_key(|step| (step.name, step.at_s));
    }

    /// Assigns the logged class changes of the next object to its number. `by_version` are those whose lines have a version ID.
    pub(super) fn add_object(
        &mut self,
        object: u32,
        name: (&str, &str),
        by_version: &[(u64, ClassNumber)],
    ) {
        let step = |told: &ToldStep| ClassStep { object, at_s: told.at_s, class: told.class };
        let mut steps: Vec<ClassStep> = self.told(name).iter().map(step).collect();

        steps.extend(by_version.iter().map(|(at_s, class)| ClassStep {
            object,
            at_s: u32::try_from(*at_s).unwrap_or(u32::MAX),
            class: *class,
        }));
        steps.sort_by_key(|step| step.at_s);
        self.steps.extend(steps);
    }

    pub(super) fn is_known(&self, class: ClassNumber) -> bool {
        self.entry(class).is_some_and(|entry| entry.is_known)
    }

    pub fn name(&self, class: ClassNumber) -> Option<&str> {
        self.entry(class).map(|entry| entry.name.as_str())
    }

    pub(super) fn idle_days_max(&self, class: ClassNumber) -> Option<u64> {
        self.entry(class)?.idle_days_max
    }

    fn entry(&self, class: ClassNumber) -> Option<&ClassName> {
        self.names.get(usize::from(class?.get()) - 1)
    }

    /// The number of a class by its name. None: there are more than 255 names already, so that the
    /// column cannot be one of storage classes.
    pub fn number(&mut self, written: &str) -> ClassNumber {
        self.number_in_access_tier(written, None)
    }

    /// The same for an object that has been idle for less than some days.
    pub(super) fn number_in_access_tier(
        &mut self,
        written: &str,
        idle_days_max: Option<u64>,
    ) -> ClassNumber {
        let is_written = |entry: &ClassName| {
            entry.name.eq_ignore_ascii_case(written) && entry.idle_days_max == idle_days_max
        };
        let place = self.names.iter().position(is_written).unwrap_or(self.names.len());
        let number = u8::try_from(place + 1).ok().and_then(NonZeroU8::new)?;
        if place == self.names.len() {
            let known = known_name(written);
            let name = known.clone().unwrap_or_else(|| written.to_owned());
            self.names.push(ClassName { name, is_known: known.is_some(), idle_days_max });
        }
        Some(number)
    }

    pub(super) fn set_all(&mut self, of_objects: Vec<ClassNumber>) {
        self.of_objects = of_objects;
    }
}

fn hash(bucket: &str, key: &str) -> u64 {
    xxh3_64_with_seed(key.as_bytes(), xxh3_64(bucket.as_bytes()))
}

/// The name as AWS or a built-in price book writes it. Providers' names differ in letter case only
/// between Azure's `Archive` and Google's `ARCHIVE`, so the exact name is searched for first.
fn known_name(written: &str) -> Option<String> {
    let of_books = books::names().filter_map(books::named).flat_map(|book| book.tiers);
    let names = AWS_NAMES.into_iter().map(str::to_owned).chain(of_books.map(|tier| tier.name));
    let names: Vec<String> = names.collect();
    let exact = names.iter().find(|name| *name == written);
    exact.or_else(|| names.iter().find(|name| name.eq_ignore_ascii_case(written))).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_have_the_names_of_their_provider() {
        let mut classes = StorageClasses::default();
        let mut named = |written: &str| {
            let number = classes.number(written);
            (classes.name(number).map(str::to_owned), classes.is_known(number))
        };
        for (written, name, is_known) in [
            ("GLACIER_IR", "GLACIER_IR", true),
            ("Deep_Archive", "DEEP_ARCHIVE", true),
            ("NEARLINE", "NEARLINE", true),
            ("Archive", "Archive", true),
            ("Cool", "Cool", true),
            ("shelf", "shelf", false),
            ("GLACIER_IR", "GLACIER_IR", true),
        ] {
            assert_eq!(named(written), (Some(name.to_owned()), is_known));
        }
        assert_eq!(classes.names.len(), 6);
    }

    #[test]
    fn a_column_of_too_many_names_tells_no_class() {
        let mut classes = StorageClasses::default();
        let numbers = (0..300).map(|number| classes.number(&format!("etag{number}")));
        assert_eq!(numbers.flatten().count(), 255);
        assert_eq!(classes.number("STANDARD"), None);
    }
}
