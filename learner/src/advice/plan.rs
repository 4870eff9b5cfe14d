//! The result of choosing lifecycle rules: the new rules, the folders that they cover, and the current rules to drop.

use std::collections::BTreeSet;

use vaultaire_proto::prices::Book;

use crate::advice::tree::Folder;
use crate::advice::usage::SIZES_BYTES;
use crate::lifecycle::change::{NamedTransition, NewRule};
use crate::lifecycle::{Lifecycle, Transition, bytes_min};

/// A bucket with its folders and its present rules.
#[derive(Debug)]
pub struct Bucket {
    pub name: String,
    pub root: Folder,
    pub rules: Lifecycle,
    /// Known only with a log.
    pub is_versioned: bool,
}

/// A new rule.
#[derive(Clone, Debug)]
pub struct Pick<'a> {
    pub bucket: &'a Bucket,
    pub folder: &'a Folder,
    pub schedule: &'a [Transition],
    /// The index of the smallest size range that the rule applies to.
    pub sizes: usize,
    /// The rule's saving in a year, in nano-dollars.
    pub worth: f64,
}

#[derive(Debug, Default)]
pub struct Plan<'a> {
    /// The new rules, with the largest saving first.
    pub picks: Vec<Pick<'a>>,
    /// The indexes of the current rules whose transitions are removed.
    pub dropped: BTreeSet<usize>,
    /// Only for comparing plans with each other.
    pub worth: f64,
}

impl Pick<'_> {
    pub fn rule(&self, book: &Book) -> NewRule {
        let named = |transition: &Transition| NamedTransition {
            days: transition.days,
            storage_class: book.tiers[transition.tier].name.clone(),
        };
        let from_bytes = SIZES_BYTES[self.sizes];
        NewRule {
            bucket: self.bucket.name.clone(),
            prefix: self.folder.prefix.clone(),
            larger_than: (from_bytes > bytes_min(book)).then(|| from_bytes - 1),
            transitions: self.schedule.iter().map(named).collect(),
        }
    }
}

impl<'a> Plan<'a> {
    /// All folders of a bucket, each with the new rule that covers it.
    pub fn covered<'b>(&self, bucket: &'b Bucket) -> Vec<(&'b Folder, Option<&Pick<'a>>)> {
        let (mut covered, mut left) = (Vec::new(), vec![(&bucket.root, None)]);
        while let Some((folder, around)) = left.pop() {
            let pick = self.picks.iter().find(|pick| std::ptr::eq(pick.folder, folder)).or(around);
            covered.push((folder, pick));
            left.extend(folder.children.iter().map(|child| (child, pick)));
        }
        covered
    }
}
