//! Assigns numbers to the folders (key prefixes) for which lifecycle rules may be recommended, up to two levels deep.
//! Folders that are named by date count as one.

use std::collections::HashMap;

/// How many leading folders of a key are told apart.
const DEPTH_MAX: usize = 2;

/// The maximum number of folders, in total and per parent. Objects in further folders count towards the parent. No
/// provider accepts more than a thousand rules.
const COUNT_MAX: usize = 4_096;
const CHILDREN_MAX: [usize; DEPTH_MAX] = [1_024, 256];

/// The first digits of a year, by which dated folders are recognized.
const CENTURY: &str = "20";

/// All folders. A folder has a higher number than its parent.
#[derive(Debug, Default)]
pub struct Folders {
    /// The root folder of each bucket, by the bucket's number.
    pub roots: Vec<usize>,
    pub all: Vec<NumberedFolder>,
}

#[derive(Debug, Default)]
pub struct NumberedFolder {
    /// The key prefix. It ends with a slash, or with the century if it covers many dated folders.
    pub prefix: String,
    /// By the text that follows the prefix.
    pub children: HashMap<String, usize>,
}

impl Folders {
    /// Returns the innermost folder of an object, which may be new.
    pub fn add(&mut self, bucket: u32, key: &str) -> usize {
        while self.roots.len() <= bucket as usize {
            self.roots.push(self.all.len());
            self.all.push(NumberedFolder::default());
        }
        let mut folder = self.roots[bucket as usize];
        for ((name, is_folder), children_max) in names(key).zip(CHILDREN_MAX) {
            let (count, parent) = (self.all.len(), &mut self.all[folder]);
            folder = match parent.children.get(name) {
                Some(known) => *known,
                None if !is_folder
                    || count >= COUNT_MAX
                    || parent.children.len() >= children_max =>
                {
                    break;
                }
                None => {
                    let prefix = parent.prefix.clone() + name;
                    parent.children.insert(name.to_owned(), count);
                    self.all.push(NumberedFolder { prefix, children: HashMap::new() });
                    count
                }
            };
        }
        folder
    }

    /// The outermost folder of an object that was added. It is the root if the object is in no other.
    pub fn top_of(&self, bucket: u32, key: &str) -> usize {
        let root = self.roots[bucket as usize];
        let child = names(key).next().and_then(|(name, _)| self.all[root].children.get(name));
        child.copied().unwrap_or(root)
    }

    /// The innermost folder of an object that was added.
    pub fn of(&self, bucket: u32, key: &str) -> usize {
        let child =
            |folder: usize, (name, _)| self.all[folder].children.get(name).copied().ok_or(folder);
        names(key).try_fold(self.roots[bucket as usize], child).unwrap_or_else(|last| last)
    }
}

/// The components of a key, and whether each is a folder. A date is the last component. An object whose name begins
/// like dated folders shares their rule.
fn names(key: &str) -> impl Iterator<Item = (&str, bool)> {
    let mut is_over = false;
    key.split_inclusive('/').take(DEPTH_MAX).map_while(move |name| {
        let (stem, is_folder) = (dated_stem(name), name.ends_with('/'));
        let was_over = std::mem::replace(&mut is_over, stem.is_some());
        (!was_over && (is_folder || stem.is_some())).then(|| (stem.unwrap_or(name), is_folder))
    })
}

/// A name up to the century that its first number begins with. That follows from the beginning of a
/// name alone, so no other folder begins with the same text.
fn dated_stem(name: &str) -> Option<&str> {
    let place = name.find(|letter: char| letter.is_ascii_digit())?;
    name[place..].starts_with(CENTURY).then(|| &name[..place + CENTURY.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_the_beginnings_of_keys_up_to_a_date() {
        let mut folders = Folders::default();
        for (key, prefix) in [
            ("a/b/c/d", "a/b/"),
            ("a/x", "a/"),
            ("top-2025.txt", ""),
            ("events/2025-12-31/part", "events/20"),
            ("events/2026.csv", "events/20"),
            ("dt=20260101/raw/part", "dt=20"),
            ("v120/x", "v120/"),
            ("05.03.2025/x", "05.03.2025/"),
        ] {
            let added = folders.add(0, key);
            assert_eq!((folders.all[added].prefix.as_str(), folders.of(0, key)), (prefix, added));
        }
        assert_ne!(folders.add(1, "a/b/c"), folders.of(0, "a/b/c"));
    }

    #[test]
    fn a_folder_with_too_many_others_leaves_room_for_the_next() {
        let mut folders = Folders::default();
        let last = (0..2 * COUNT_MAX).map(|user| folders.add(0, &format!("users/u{user}/a"))).max();
        assert!(last < Some(COUNT_MAX / 2), "{last:?}");
        let next = folders.add(0, "videos/a");
        assert_eq!(folders.all[next].prefix, "videos/");
    }
}
