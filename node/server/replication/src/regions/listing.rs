//! Reads the versions of buckets in this region and in others, and pairs those of two buckets. Every listing
//! is ordered by key and then newest first, so a comparison reads each once, in constant memory.

use std::cmp::{Ordering, Reverse};
use std::collections::VecDeque;
use std::sync::atomic::{self, AtomicBool};

use async_trait::async_trait;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::{ListItem, ListPage, ListVersions, ListedVersion, queries};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::region::{RegionAnswer, RegionRequest, RemoteBucket};
use vaultaire_proto::site::call::DatedVersion;
use vaultaire_proto::{BucketId, Catalog, Consistency, ObjectKey, TimeMs, VersionId};
use vaultaire_router::reader::ObjectReader;
use vaultaire_storage::region::{Region, RegionError};

pub const PAGE: usize = 5000;

/// A listing position, after a key and a version ID. `None` is the start.
pub type Position = Option<(ObjectKey, VersionId)>;

#[derive(Debug)]
pub struct Page<V> {
    pub versions: Vec<V>,
    pub has_more: bool,
}

/// The fields of a version that every kind of listing provides.
pub trait Listed: Send + Sync {
    fn key(&self) -> &ObjectKey;
    fn id(&self) -> VersionId;
    fn modified(&self) -> TimeMs;

    fn order(&self) -> (&ObjectKey, Reverse<VersionId>) {
        (self.key(), Reverse(self.id()))
    }

    fn is_after(&self, position: &Position) -> bool {
        position.as_ref().is_none_or(|(key, id)| self.order() > (key, Reverse(*id)))
    }
}

#[async_trait]
pub trait Listing<V>: Sync {
    async fn page(&self, after: Position) -> Result<Page<V>, Error>;
}

/// A version, and whether its region can serve it.
#[derive(Clone, Debug)]
pub struct Entry {
    pub listed: ListedVersion,
    /// Only the listing of another region sets this, since its rows omit the archive state.
    pub is_archived_there: bool,
    pub is_undecryptable: bool,
}

pub struct LocalListing<'a> {
    pub catalog: &'a dyn Catalog,
    pub bucket: BucketId,
    /// None: master keys are not checked.
    pub reader: Option<&'a ObjectReader>,
}

pub struct RegionListing<'a> {
    remote: &'a str,
    region: &'a dyn Region,
    bucket: &'a RemoteBucket,
    has_attributes: AtomicBool,
}

/// Reads a listing forwards, and skips the pages that it does not need.
pub struct Cursor<'a, V> {
    listing: &'a dyn Listing<V>,
    versions: VecDeque<V>,
    after: Position,
    has_more: bool,
}

impl Listed for ListedVersion {
    fn key(&self) -> &ObjectKey {
        &self.key
    }

    fn id(&self) -> VersionId {
        self.entry.id()
    }

    fn modified(&self) -> TimeMs {
        self.entry.modified()
    }
}

impl Listed for Entry {
    fn key(&self) -> &ObjectKey {
        self.listed.key()
    }

    fn id(&self) -> VersionId {
        self.listed.id()
    }

    fn modified(&self) -> TimeMs {
        self.listed.modified()
    }
}

impl Listed for DatedVersion {
    fn key(&self) -> &ObjectKey {
        &self.key
    }

    fn id(&self) -> VersionId {
        self.id
    }

    fn modified(&self) -> TimeMs {
        self.modified
    }
}

impl<V: Listed> Page<V> {
    /// Where the next page begins. None: this is the last one.
    pub fn next(&self) -> Position {
        self.versions.last().filter(|_| self.has_more).map(|last| (last.key().clone(), last.id()))
    }
}

impl Page<ListedVersion> {
    fn of(page: ListPage<ListedVersion>) -> Self {
        let versions = page.items.into_iter().filter_map(|item| match item {
            ListItem::Entry(listed) => Some(listed),
            ListItem::Prefix(_) => None,
        });
        Self { versions: versions.collect(), has_more: page.truncated }
    }

    /// The arguments are indexes into the page.
    fn with_conditions(self, archived: &[u32], undecryptable: &[u32]) -> Page<Entry> {
        let plain = |listed| Entry { listed, is_archived_there: false, is_undecryptable: false };
        let mut versions = Vec::from_iter(self.versions.into_iter().map(plain));

        for index in archived {
            if let Some(entry) = versions.get_mut(*index as usize) {
                entry.is_archived_there = true;
            }
        }
        for index in undecryptable {
            if let Some(entry) = versions.get_mut(*index as usize) {
                entry.is_undecryptable = true;
            }
        }
        Page { versions, has_more: self.has_more }
    }
}

impl LocalListing<'_> {
    pub async fn versions(
        &self,
        prefix: &str,
        after: Position,
        limit: usize,
    ) -> Result<Page<ListedVersion>, Error> {
        self.read(prefix, after, limit).await.map(Page::of)
    }

    async fn read(
        &self,
        prefix: &str,
        after: Position,
        limit: usize,
    ) -> Result<ListPage<ListedVersion>, Error> {
        let (key_marker, version_marker) =
            after.map(|(key, id)| (key.to_string(), VersionSelector::Id(id))).unzip();
        let list = ListVersions {
            bucket: self.bucket,
            prefix: prefix.to_owned(),
            delimiter: String::new(),
            key_marker: key_marker.unwrap_or_default(),
            version_marker,
            limit,
        };
        Ok(queries::list_versions(self.catalog, Consistency::Linearizable, list).await?)
    }
}

#[async_trait]
impl Listing<Entry> for LocalListing<'_> {
    async fn page(&self, after: Position) -> Result<Page<Entry>, Error> {
        let page = self.read("", after, PAGE).await?;
        let undecryptable = match self.reader {
            Some(reader) => reader.undecryptable(self.bucket, &page).await,
            None => Ok(Vec::new()),
        };

        let undecryptable =
            undecryptable.map_err(|error| Error::engine("checking keys", error.message()))?;
        Ok(Page::of(page).with_conditions(&[], &undecryptable))
    }
}

impl<'a> RegionListing<'a> {
    pub fn new(remote: &'a str, region: &'a dyn Region, bucket: &'a RemoteBucket) -> Self {
        Self { remote, region, bucket, has_attributes: AtomicBool::new(false) }
    }

    /// Whether the last page had tags and locks, which earlier releases omit.
    pub fn has_attributes(&self) -> bool {
        self.has_attributes.load(atomic::Ordering::Relaxed)
    }
}

#[async_trait]
impl Listing<Entry> for RegionListing<'_> {
    async fn page(&self, after: Position) -> Result<Page<Entry>, Error> {
        let request = RegionRequest::List { of: self.bucket.clone(), after };
        let error = match region_clients::ask(self.region, request).await {
            Ok(RegionAnswer::Listed { page, has_attributes, archived, undecryptable }) => {
                self.has_attributes.store(has_attributes, atomic::Ordering::Relaxed);
                return Ok(Page::of(page).with_conditions(&archived, &undecryptable));
            }
            Ok(other) => RegionError::unexpected(&other),
            Err(error) => error,
        };
        Err(Error::Unmet(format!("{} {error}", self.remote)))
    }
}

impl<'a, V: Listed> Cursor<'a, V> {
    pub fn new(listing: &'a dyn Listing<V>) -> Self {
        Self { listing, versions: VecDeque::new(), after: None, has_more: true }
    }

    /// Whether the next version is on a page that has not been read.
    pub fn needs_page(&self) -> bool {
        self.versions.is_empty() && self.has_more
    }

    pub fn has_ended(&self) -> bool {
        self.versions.is_empty() && !self.has_more
    }

    pub async fn fill(&mut self) -> Result<(), Error> {
        if !self.needs_page() {
            return Ok(());
        }

        let page = self.listing.page(self.after.clone()).await?;
        if page.versions.is_empty() && page.has_more {
            return Err(Error::Unmet("a listing has ended early".to_owned()));
        }

        self.after = page.next();
        self.has_more = page.has_more;
        self.versions = page.versions.into();
        Ok(())
    }

    /// Up to `count` versions of the current page. The result is empty only at the end of the listing.
    pub async fn take(&mut self, count: usize) -> Result<Vec<V>, Error> {
        self.fill().await?;
        Ok(self.versions.drain(..count.min(self.versions.len())).collect())
    }

    pub async fn first_after(&mut self, position: Position) -> Result<Option<&V>, Error> {
        while self.versions.pop_front_if(|version| !version.is_after(&position)).is_some() {}

        if self.needs_page() {
            self.after = position;
            self.fill().await?;
        }
        Ok(self.versions.front())
    }
}

/// The next version of two filled cursors: from one of them, or from both if it is the same.
pub fn next_pair<V: Listed>(
    one: &mut Cursor<'_, V>,
    other: &mut Cursor<'_, V>,
) -> (Option<V>, Option<V>) {
    let order = match (one.versions.front(), other.versions.front()) {
        (Some(one), Some(other)) => one.order().cmp(&other.order()),
        (Some(_), None) => Ordering::Less,
        (None, _) => Ordering::Greater,
    };

    (one.versions.pop_front_if(|_| order.is_le()), other.versions.pop_front_if(|_| order.is_ge()))
}
