//! Helpers that all S3 listings share: owners, encoded names and pagination. `proto` decides which entries a page has.

use s3s::dto;
use vaultaire_proto::catalog::{ListItem, ListPage};
use vaultaire_proto::object::Version;
use vaultaire_proto::{ObjectKey, TimeMs};

use crate::attributes::url_encode;
use crate::call::Call;
use crate::error::Error;
use crate::{archive, checksum, headers, http_date};

/// How names are written in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Plain,
    Url,
}

impl Encoding {
    /// Reads `encoding-type`.
    pub fn of(call: &Call) -> Result<Self, Error> {
        match call.query.get("encoding-type") {
            None | Some("") => Ok(Self::Plain),
            Some("url") => Ok(Self::Url),
            Some(other) => Err(Error::argument(
                "encoding-type",
                "Invalid Encoding Method specified in Request",
            )
            .detail("ArgumentValue", other)),
        }
    }

    /// A name in this encoding.
    pub fn name(self, name: &str) -> String {
        match self {
            Self::Plain => name.to_owned(),
            Self::Url => url_encode(name),
        }
    }

    /// Like [`Self::name`], but `None` for an empty name, which S3 leaves out.
    pub fn named(self, name: &str) -> Option<String> {
        (!name.is_empty()).then(|| self.name(name))
    }

    /// The encoding as the response names it.
    pub fn echo(self) -> Option<dto::EncodingType> {
        match self {
            Self::Plain => None,
            Self::Url => Some(dto::EncodingType::from_static(dto::EncodingType::URL)),
        }
    }
}

/// A query parameter as text, empty where it was not sent.
pub fn text(call: &Call, name: &str) -> String {
    call.query.get(name).unwrap_or_default().to_owned()
}

/// Where the next page begins: after the last name on this one, and after the entry of that name,
/// unless it is a common prefix.
pub fn next<T>(page: &ListPage<T>, key: impl Fn(&T) -> &ObjectKey) -> (Option<String>, Option<&T>) {
    match page.items.last().filter(|_| page.truncated) {
        Some(ListItem::Entry(entry)) => (Some(key(entry).as_str().to_owned()), Some(entry)),
        Some(ListItem::Prefix(prefix)) => (Some(prefix.clone()), None),
        None => (None, None),
    }
}

/// The common prefixes of a page.
pub fn prefixes<T>(page: &ListPage<T>, encoding: Encoding) -> Option<Vec<dto::CommonPrefix>> {
    let prefixes = page.items.iter().filter_map(|item| match item {
        ListItem::Prefix(prefix) => Some(dto::CommonPrefix { prefix: Some(encoding.name(prefix)) }),
        ListItem::Entry(_) => None,
    });
    let prefixes: Vec<_> = prefixes.collect();
    (!prefixes.is_empty()).then_some(prefixes)
}

/// The entries of a page.
pub fn entries<T>(page: &ListPage<T>) -> impl Iterator<Item = &T> {
    page.items.iter().filter_map(|item| match item {
        ListItem::Entry(entry) => Some(entry),
        ListItem::Prefix(_) => None,
    })
}

/// The entry of an object in a listing. `restored_at` is from [`archive::listed_at`].
pub fn object(
    key: &str,
    version: &Version,
    encoding: Encoding,
    owner: Option<&dto::Owner>,
    restored_at: Option<TimeMs>,
) -> dto::Object {
    let sum = version.checksum.as_ref();
    dto::Object {
        checksum_algorithm: sum
            .map(|sum| vec![dto::ChecksumAlgorithm::from_static(checksum::name(sum.algorithm))]),
        checksum_type: sum
            .map(|sum| dto::ChecksumType::from_static(checksum::scope_name(sum.scope))),
        e_tag: Some(dto::ETag::Strong(version.etag.to_string())),
        key: Some(encoding.name(key)),
        last_modified: Some(http_date::timestamp(version.modified)),
        owner: owner.cloned(),
        restore_status: archive::status(version, restored_at),
        size: i64::try_from(version.size_bytes).ok(),
        storage_class: Some(dto::ObjectStorageClass::from(headers::class_of(version).to_owned())),
    }
}

/// A count in the type that s3s's XML has for it.
pub fn int(count: usize) -> Option<i32> {
    i32::try_from(count).ok()
}
