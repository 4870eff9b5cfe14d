//! Maps the columns of each provider's inventory to common fields, and converts a row to an object version. The names
//! are those of "Amazon S3 Inventory list", "Azure Storage blob inventory" and "Storage Insights inventory reports" in
//! the providers' manuals.

use std::borrow::Cow;

use csv::StringRecord;

use crate::error::Error;
use crate::logs::keys::{self, Plus};
use crate::logs::listings::{Listing, Listings, VersionFields};
use crate::logs::locks::LockedVersion;
use crate::logs::numbers::NumberFormat;
use crate::logs::tables::{self, Header};
use crate::logs::times::TimeColumn;
use crate::logs::{SIZE_MAX, TIME_MAX_S};
use crate::provider::Provider;

/// With `Name`, any of these makes a table one of Azure.
const AZURE_MARKS: [&str; 4] = ["content-length", "blobtype", "accesstier", "creation-time"];

/// A table of one's own may have `bucket`, `name` and `size` too, but none of these.
const GOOGLE_MARKS: [&str; 4] = ["project", "timeCreated", "timeStorageClassUpdated", "generation"];

/// Google's former names of its default class.
const GOOGLE_STANDARD: [&str; 3] = ["MULTI_REGIONAL", "REGIONAL", "DURABLE_REDUCED_AVAILABILITY"];

/// What databases write where there is no value.
const NULLS: [&str; 2] = ["null", "\\N"];

/// How Amazon's keys are written: URL-encoded in CSV, and as they are in Parquet. The other
/// providers never encode them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    Encoded,
    Plain,
}

/// The meaning of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Bucket,
    Key,
    Size,
    Written,
    Class,
    Moved,
    /// The class is the account's default, so that the object never moved.
    IsInferred,
    /// A delete marker or a directory.
    IsNoObject,
    IsLatest,
    Version,
    Snapshot,
    IsDeleted,
    Deleted,
    RetainedUntil,
    LegalHold,
    /// The tier of an object within Intelligent-Tiering.
    AccessTier,
    Encryption,
    BlobType,
}

const FIELDS: usize = Field::BlobType as usize + 1;

/// Where a field has several names, the first that a table has counts.
const AMAZON: &[(Field, &str)] = &[
    (Field::Bucket, "Bucket"),
    (Field::Key, "Key"),
    (Field::Size, "Size"),
    (Field::Written, "LastModifiedDate"),
    (Field::Written, "LastModified"),
    (Field::Class, "StorageClass"),
    (Field::IsNoObject, "IsDeleteMarker"),
    (Field::IsLatest, "IsLatest"),
    (Field::Version, "VersionId"),
    (Field::AccessTier, "IntelligentTieringAccessTier"),
    (Field::Encryption, "EncryptionStatus"),
    (Field::RetainedUntil, "ObjectLockRetainUntilDate"),
    (Field::LegalHold, "ObjectLockLegalHoldStatus"),
];

const AZURE: &[(Field, &str)] = &[
    (Field::Key, "Name"),
    (Field::Size, "Content-Length"),
    (Field::Written, "Last-Modified"),
    (Field::Written, "Creation-Time"),
    (Field::Class, "AccessTier"),
    (Field::Moved, "AccessTierChangeTime"),
    (Field::IsInferred, "AccessTierInferred"),
    (Field::IsNoObject, "hdi_isfolder"),
    (Field::IsLatest, "IsCurrentVersion"),
    (Field::Version, "VersionId"),
    (Field::Snapshot, "Snapshot"),
    (Field::IsDeleted, "Deleted"),
    (Field::Deleted, "DeletedTime"),
    (Field::RetainedUntil, "ImmutabilityPolicyUntilDate"),
    (Field::LegalHold, "LegalHold"),
    (Field::BlobType, "BlobType"),
];

const GOOGLE: &[(Field, &str)] = &[
    (Field::Bucket, "bucket"),
    (Field::Key, "name"),
    (Field::Size, "size"),
    // `updated` changes with the metadata and the class too, and rules count from the creation.
    (Field::Written, "timeCreated"),
    (Field::Written, "updated"),
    (Field::Class, "storageClass"),
    (Field::Moved, "timeStorageClassUpdated"),
    (Field::Deleted, "timeDeleted"),
    (Field::RetainedUntil, "retentionExpirationTime"),
    (Field::Version, "generation"),
];

/// The column index of each field in one table.
#[derive(Debug)]
pub struct Columns<'a> {
    pub header: Header,
    /// None: the columns do not identify a provider.
    pub provider: Option<Provider>,
    /// The provider whose column names the table uses.
    wording: Provider,
    places: [Option<usize>; FIELDS],
    keys: Keys,
    /// The bucket to assume if the table has no bucket column.
    bucket: &'a str,
    written: TimeColumn,
    moved: TimeColumn,
    retained: TimeColumn,
    deleted: TimeColumn,
    sizes: NumberFormat,
}

/// Finds the header in the beginning of a text, even if a column that is needed is missing.
pub fn header(beginning: &str) -> Option<Header> {
    let of_azure = || AZURE_MARKS.iter().find_map(|mark| Header::find(beginning, &["name", mark]));
    Header::find(beginning, &["key"])
        .or_else(of_azure)
        .or_else(|| Header::find(beginning, &["bucket", "name"]))
}

/// Whether a table has all columns that are needed.
pub fn is_whole(header: &Header) -> bool {
    Columns::of(header.clone(), Keys::Plain, None, "").is_ok()
}

fn wording(header: &Header) -> Provider {
    let has = |name: &str| header.column(name).is_some();
    if has("Key") || !has("Name") {
        Provider::Amazon
    } else if AZURE_MARKS.into_iter().any(has) || !has("bucket") {
        Provider::Azure
    } else {
        Provider::Google
    }
}

impl<'a> Columns<'a> {
    pub fn of(
        header: Header,
        keys: Keys,
        bucket: Option<&'a str>,
        path: &str,
    ) -> Result<Self, Error> {
        let (wording, has) = (wording(&header), |name: &str| header.column(name).is_some());
        let (names, keys, is_betrayed) = match wording {
            Provider::Amazon => (AMAZON, keys, keys == Keys::Plain && has("LastModifiedDate")),
            Provider::Azure => (AZURE, Keys::Plain, true),
            Provider::Google => (GOOGLE, Keys::Plain, GOOGLE_MARKS.into_iter().any(has)),
        };
        let mut places = [None; FIELDS];
        for &(field, column) in names {
            let place = &mut places[field as usize];
            *place = place.or(header.column(column));
            let is_needed = matches!(field, Field::Key | Field::Size)
                || (field == Field::Bucket && bucket.is_none());
            if is_needed && place.is_none() {
                let (path, found) = (path.to_owned(), header.shown());
                return Err(Error::InventoryColumn { path, column, found });
            }
        }
        let (provider, bucket) = (is_betrayed.then_some(wording), bucket.unwrap_or_default());
        let (written, moved, retained, deleted) = Default::default();
        let sizes = NumberFormat::default();
        Ok(Self {
            header,
            provider,
            wording,
            places,
            keys,
            bucket,
            written,
            moved,
            retained,
            deleted,
            sizes,
        })
    }

    /// Learns from the beginning of a text how it writes sizes.
    pub fn preview(&mut self, beginning: &str) {
        let size_column = self.places[Field::Size as usize];
        self.sizes = tables::number_format(beginning, &self.header, size_column);
    }

    pub fn used(&self) -> impl Iterator<Item = usize> {
        self.places.into_iter().flatten()
    }

    /// Passes the version in a row to `log`, or says why the row is invalid.
    pub fn take(&mut self, row: &StringRecord, log: &mut dyn Listings) -> Result<(), &'static str> {
        if !self.header.fits(row) {
            return Err("its column count is wrong");
        }
        if self.is(row, Field::IsNoObject) {
            self.take_delete_marker(row, log);
            return Ok(());
        }
        let size_bytes = size_bytes(self.text(row, Field::Size), &mut self.sizes)?;
        let (written_s, moved_s) = self.times(row)?;
        let locked_until_s = self.locked_until_s(row);
        let version = self.version(row).map(|fields| VersionFields { locked_until_s, ..fields });
        let (bucket, key) = self.name(row)?;
        let class = self.class(row);
        let idle_days_max = match self.text(row, Field::AccessTier) {
            "FREQUENT" => Some(30),
            "INFREQUENT" => Some(90),
            _ => None,
        };
        let listing = Listing {
            bucket,
            key: &key,
            size_bytes,
            written_s,
            class,
            moved_s,
            idle_days_max,
            version,
        };

        log.stats().shows_locks |= self.places[Field::RetainedUntil as usize].is_some();
        if let Some(until_s) = locked_until_s {
            let stats = log.stats();
            let class = class.unwrap_or_default();
            let version = LockedVersion { bucket, class, size_bytes, until_s };
            stats.locked.add(version, stats.table_listed_s);
        }
        if !matches!(self.text(row, Field::Snapshot), "" | "0") {
            log.stats().snapshot_bytes += u128::from(size_bytes);
            log.stats().note(
                "snapshots are not counted: Azure bills only their changed blocks until the tier of their blob is set, and then all blocks; no transition is recommended if they exceed a quarter of the data",
            );
            return Ok(());
        }
        if self.wording == Provider::Azure && self.is_deleted(row) {
            log.stats()
                .note("soft-deleted blobs are not counted, because no rule moves or removes them");
            return Ok(());
        }

        let blob_type = self.text(row, Field::BlobType);
        if !blob_type.is_empty() && !blob_type.eq_ignore_ascii_case("BlockBlob") {
            log.stats().count_untiered(size_bytes);
            return Ok(());
        }

        if self.is_former(row) {
            log.add_noncurrent(listing);
        } else {
            log.stats().current_bytes += u128::from(size_bytes);
            log.add_current(listing);

            let status = self.text(row, Field::Encryption);
            if !status.is_empty() {
                log.add_encryption(listing, status);
            }
        }
        Ok(())
    }

    /// A marker costs nothing, so one that cannot be read is no error. At Azure, the row is a directory.
    fn take_delete_marker(&mut self, row: &StringRecord, log: &mut dyn Listings) {
        let version = self.version(row);

        if self.wording == Provider::Amazon
            && let Ok((written_s @ Some(_), _)) = self.times(row)
            && let Ok((bucket, key)) = self.name(row)
        {
            log.add_delete_marker(Listing {
                bucket,
                key: &key,
                size_bytes: 0,
                written_s,
                class: None,
                moved_s: None,
                idle_days_max: None,
                version,
            });
        }
    }

    /// None: the table has no column that could mark a version as noncurrent.
    fn version(&mut self, row: &StringRecord) -> Option<VersionFields> {
        let marks = [Field::IsLatest, Field::Snapshot, Field::Deleted, Field::IsDeleted];
        marks.into_iter().find_map(|field| self.places[field as usize])?;

        let fields = VersionFields::with_id(self.text(row, Field::Version));
        let noncurrent_s = match self.text(row, Field::Deleted) {
            "" | "0" => None,
            text => self.deleted.read(text).ok().filter(|at_s| *at_s <= TIME_MAX_S),
        };

        Some(VersionFields {
            proves_versioning: fields.proves_versioning && self.wording != Provider::Google,
            noncurrent_s,
            ..fields
        })
    }

    /// It is empty if the table has no such column, or the row no value.
    fn text<'r>(&self, row: &'r StringRecord, field: Field) -> &'r str {
        let text = self.places[field as usize].map_or("", |place| row[place].trim());
        if NULLS.iter().any(|null| null.eq_ignore_ascii_case(text)) { "" } else { text }
    }

    fn is(&self, row: &StringRecord, field: Field) -> bool {
        self.text(row, field).eq_ignore_ascii_case("true")
    }

    fn name<'r>(&self, row: &'r StringRecord) -> Result<(&'r str, Cow<'r, str>), &'static str>
    where
        'a: 'r,
    {
        let key = self.places[Field::Key as usize].map_or("", |at| self.header.text(row, at));
        let (bucket, key) = match (self.wording, self.places[Field::Bucket as usize]) {
            (Provider::Azure, _) => {
                key.split_once('/').ok_or("its name does not begin with a container")?
            }
            (Provider::Amazon | Provider::Google, Some(place)) => (row[place].trim(), key),
            (Provider::Amazon | Provider::Google, None) => (self.bucket, key),
        };
        if bucket.is_empty() || key.is_empty() {
            return Err("it names no bucket or no key");
        }
        Ok(match self.keys {
            Keys::Encoded => (bucket, keys::decoded(key, Plus::Space)),
            Keys::Plain => (bucket, Cow::Borrowed(key)),
        })
    }

    /// When the version was written, and when it came into its class.
    fn times(&mut self, row: &StringRecord) -> Result<(Option<u64>, Option<u64>), &'static str> {
        let no_time = match self.wording {
            Provider::Amazon => "its LastModifiedDate is invalid",
            Provider::Azure | Provider::Google => "one of its times cannot be read",
        };
        let moved = if self.is(row, Field::IsInferred) { "" } else { self.text(row, Field::Moved) };
        let written = self.text(row, Field::Written);
        let read = |text: &str, column: &mut TimeColumn| match text {
            "" => Ok(None),
            // A zero would make the column one of seconds.
            "0" => Ok(Some(0)),
            _ => column.read(text).ok().filter(|at_s| *at_s <= TIME_MAX_S).map(Some).ok_or(no_time),
        };
        let moved_s = read(moved, &mut self.moved)?.filter(|at_s| *at_s > 0);
        Ok((read(written, &mut self.written)?, moved_s))
    }

    /// A legal hold has no end, and neither has a retention whose date cannot be read.
    fn locked_until_s(&mut self, row: &StringRecord) -> Option<u64> {
        if self.text(row, Field::LegalHold).eq_ignore_ascii_case("ON")
            || self.is(row, Field::LegalHold)
        {
            return Some(u64::MAX);
        }

        let until = self.text(row, Field::RetainedUntil);
        (!matches!(until, "" | "0")).then(|| self.retained.read(until).unwrap_or(u64::MAX))
    }

    fn class<'r>(&self, row: &'r StringRecord) -> Option<&'r str> {
        // The optional archive tiers of Intelligent-Tiering have the storage prices of these classes.
        match self.text(row, Field::AccessTier) {
            "ARCHIVE" => return Some("GLACIER"),
            "DEEP_ARCHIVE" => return Some("DEEP_ARCHIVE"),
            _ => {}
        }

        match self.text(row, Field::Class) {
            "" => None,
            name if self.wording == Provider::Google && GOOGLE_STANDARD.contains(&name) => {
                Some("STANDARD")
            }
            name => Some(name),
        }
    }

    fn is_former(&self, row: &StringRecord) -> bool {
        let has = |field| !matches!(self.text(row, field), "" | "0");
        let is_replaced = match self.text(row, Field::IsLatest) {
            // Azure marks the current version only. A blob from before versioning has no version.
            "" => {
                let has_mark = self.places[Field::IsLatest as usize].is_some();
                self.wording == Provider::Azure && has(Field::Version) && has_mark
            }
            text if self.wording == Provider::Azure => {
                has(Field::Version) && text.eq_ignore_ascii_case("false")
            }
            text => text.eq_ignore_ascii_case("false"),
        };
        is_replaced || self.is_deleted(row)
    }

    fn is_deleted(&self, row: &StringRecord) -> bool {
        !matches!(self.text(row, Field::Deleted), "" | "0") || self.is(row, Field::IsDeleted)
    }
}

fn size_bytes(text: &str, format: &mut NumberFormat) -> Result<u64, &'static str> {
    let size = format.read(text);
    let size = size.map_err(|why| why.reason("its size is not an integer"))?;
    possible_size(size.ok_or("it has no size")?)
}

pub fn possible_size(size_bytes: u64) -> Result<u64, &'static str> {
    (size_bytes <= SIZE_MAX).then_some(size_bytes).ok_or("its size exceeds the maximum object size")
}
