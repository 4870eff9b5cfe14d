//! Sums an inventory by folder (key prefix) while it is read, so that lifecycle rules can be recommended without an
//! access log. No object is kept, so memory use does not grow with the bucket.

use std::collections::{HashMap, HashSet};

use vaultaire_proto::prices::Book;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::advice::folders::Folders;
use crate::advice::noncurrent::NoncurrentVersions;
use crate::advice::plan::Bucket;
use crate::advice::table::FolderCosts;
use crate::advice::tree::Folder;
use crate::advice::usage::FolderUsage;
use crate::bill::present::tier_of;
use crate::error::Error;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::file::LifecycleFile;
use crate::logs::classes::StorageClasses;
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::listings::{BUCKETS_MAX, Listing, Listings, idle_since_s};
use crate::logs::read_stats::ReadStats;
use crate::logs::versions::collector::{RowPlace, VersionCollector};
use crate::logs::versions::evidence::RowKind;
use crate::options::Options;

/// How many names are remembered to find objects that are listed twice.
const NAMES_MAX: usize = 1 << 20;

/// A column with more distinct values cannot be a column of storage classes.
const CLASSES_MAX: usize = 255;

/// Objects of unknown age count as this old, so that rules move them.
const UNDATED_S: u64 = 365 * 86_400;

pub struct Census<'a> {
    book: &'a Book,
    present: &'a LifecycleFile,
    today_s: u64,
    /// The time from which ages in the current inventory file are computed.
    listed_s: u64,
    buckets: Vec<(String, Lifecycle)>,
    bucket_numbers: HashMap<String, u32>,
    folders: Folders,
    usages: Vec<FolderUsage>,
    /// The number of objects in each class, and its tier.
    pub classes: Vec<(String, u64)>,
    tiers: Vec<usize>,
    names: HashSet<u64>,
    repeated: u64,
    versions: VersionCollector,
    /// The names of the classes in `versions`.
    version_classes: StorageClasses,
    /// The error that prevented a row from being counted. No later row is counted.
    storage_error: Option<Error>,
    stats: InventoryStats,
}

impl<'a> Census<'a> {
    /// Ages are computed as of `today_s`, unless an inventory has its own date.
    pub fn new(book: &'a Book, present: &'a LifecycleFile, today_s: u64) -> Self {
        Self {
            book,
            present,
            today_s,
            listed_s: today_s,
            buckets: Vec::new(),
            bucket_numbers: HashMap::new(),
            folders: Folders::default(),
            usages: Vec::new(),
            classes: Vec::new(),
            tiers: Vec::new(),
            names: HashSet::new(),
            repeated: 0,
            versions: VersionCollector::new(usize::MAX),
            version_classes: StorageClasses::default(),
            storage_error: None,
            stats: InventoryStats::default(),
        }
    }

    /// Completes the statistics, so it comes before `checked_stats`.
    pub(super) fn noncurrent_versions(
        &mut self,
        options: &Options,
    ) -> Result<NoncurrentVersions, Error> {
        self.check_room()?;

        let versions = std::mem::replace(&mut self.versions, VersionCollector::new(1));
        let classes = &self.version_classes;
        let history = versions.finish_without_log(self.today_s, classes, &mut self.stats)?;

        NoncurrentVersions::of_inventory(&history, classes, &self.buckets, self.book, options)
    }

    /// Fails if the sums cannot be trusted.
    pub(super) fn checked_stats(&self) -> Result<ReadStats, Error> {
        match (self.buckets.len(), self.repeated) {
            (0, _) => Err(Error::NothingListed),
            (_, objects @ 1..) if self.names.len() >= NAMES_MAX => {
                Err(Error::ListedTwice { objects })
            }
            _ => Ok(ReadStats { inventory: self.stats.clone(), ..ReadStats::default() }),
        }
    }

    /// The buckets, and the objects and bytes of each folder by its number.
    pub(super) fn sum_up(mut self) -> (Vec<Bucket>, Vec<FolderCosts>) {
        let costs = self.usages.iter().map(|usage| FolderCosts {
            objects: usage.stock().map(|stock| stock.objects).sum(),
            bytes: u64::try_from(usage.stock().map(|stock| stock.bytes).sum::<u128>())
                .unwrap_or(u64::MAX),
            ..FolderCosts::default()
        });
        let costs = costs.collect();
        let buckets =
            self.buckets.into_iter().zip(&self.folders.roots).map(|((name, rules), root)| {
                let root =
                    Folder::new((&self.folders, *root), &mut self.usages, (&rules, self.listed_s));
                Bucket { name, root, rules, is_versioned: false }
            });
        (buckets.collect(), costs)
    }

    /// The numbers of an object's bucket and folder. None: there is no room for it.
    fn place(&mut self, bucket: &str, key: &str) -> Option<(u32, usize)> {
        let known = self.bucket_numbers.get(bucket).copied();
        if known.is_none() && self.buckets.len() >= BUCKETS_MAX {
            self.storage_error.get_or_insert(Error::TooManyBuckets { max: BUCKETS_MAX });
        }
        if self.storage_error.is_some() {
            return None;
        }
        let number = known.unwrap_or_else(|| {
            let number = u32::try_from(self.buckets.len()).unwrap_or(u32::MAX);
            self.buckets.push((bucket.to_owned(), self.present.of_bucket(bucket)));
            self.bucket_numbers.insert(bucket.to_owned(), number);
            number
        });
        let folder = self.folders.add(number, key);
        self.usages.resize_with(self.folders.all.len(), FolderUsage::default);
        Some((number, folder))
    }

    fn add_version(&mut self, kind: RowKind, listing: Listing<'_>) {
        let Some((bucket, _)) = self.place(listing.bucket, "") else { return };

        let class = listing.class.and_then(|name| self.version_classes.number(name));
        let place = RowPlace { bucket, object: None, class };
        self.storage_error = self.versions.add_listed(kind, listing, place).err();
    }

    /// Counts an object of a class, and returns its tier.
    fn count_class(&mut self, class: &str) -> usize {
        let place = match self.classes.iter().position(|(name, _)| name == class) {
            Some(place) => place,
            None if self.classes.len() >= CLASSES_MAX => return self.book.hot,
            None => {
                self.classes.push((class.to_owned(), 0));
                self.tiers.push(tier_of(self.book, class));
                self.classes.len() - 1
            }
        };
        self.classes[place].1 += 1;
        self.tiers[place]
    }
}

impl Listings for Census<'_> {
    fn stats(&mut self) -> &mut InventoryStats {
        &mut self.stats
    }

    fn begin_table(&mut self, listed_s: Option<u64>) {
        self.stats.tables += 1;
        self.listed_s = listed_s.unwrap_or(self.today_s);
        self.versions.begin_table(listed_s);
    }

    fn add_current(&mut self, listing: Listing<'_>) {
        if listing.version.is_some() {
            self.stats.shows_versions = true;
            self.add_version(RowKind::Current, listing);
        }

        let Listing { key, size_bytes, written_s, .. } = listing;
        let Some((bucket, folder)) = self.place(listing.bucket, key) else { return };
        let name = xxh3_64_with_seed(key.as_bytes(), bucket.into());
        let has_room = self.names.len() < NAMES_MAX;
        if if has_room { !self.names.insert(name) } else { self.names.contains(&name) } {
            self.repeated += 1;
            return;
        }
        let tier = listing.class.map_or(self.book.hot, |class| self.count_class(class));
        let created_s = written_s.unwrap_or(self.listed_s.saturating_sub(UNDATED_S));
        let (rules, rest) =
            (&self.buckets[bucket as usize].1, &key[self.folders.all[folder].prefix.len()..]);
        let usage = self.usages[folder].of_object(
            rules,
            (key, rest),
            size_bytes,
            (created_s, written_s.is_none()),
        );

        // The price in Intelligent-Tiering follows from the age, so an object that is in use counts as younger.
        let idle_since_s = idle_since_s(created_s, self.listed_s, listing.idle_days_max);
        usage.add_stock(tier, (key, size_bytes), (idle_since_s, self.listed_s));
    }

    fn add_noncurrent(&mut self, listing: Listing<'_>) {
        self.add_version(RowKind::Noncurrent, listing);
    }

    fn add_delete_marker(&mut self, marker: Listing<'_>) {
        self.add_version(RowKind::DeleteMarker, marker);
    }

    fn check_room(&mut self) -> Result<(), Error> {
        self.storage_error.take().map_or(Ok(()), Err)
    }
}
