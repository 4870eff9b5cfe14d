//! Finds the objects that MinIO does not list, by reading its drives.
//!
//! MinIO stores each key as a directory with a file `xl.meta`, on every drive of one erasure set. Its
//! listings do not enter such a directory, so `photo/thumb` is *hidden* while `photo` exists.

use std::collections::BTreeSet;
use std::fs::{self, File, ReadDir};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use vaultaire_cluster::error::Error;
use vaultaire_proto::BucketName;
use vaultaire_storage::source_bucket::listing;

use super::inventory::{Finding, Versions};
use super::source::{BucketAtSource, failed};

const FORMAT_FILE: &str = ".minio.sys/format.json";
const METADATA_FILE: &str = "xl.meta";

/// Replaces the final slash of a key in the name of its directory.
const SLASH_SUFFIX: &str = "__XLDIR__";

const BATCH_KEYS_MAX: usize = 256;

/// One drive of each erasure set.
pub struct Drives(Vec<PathBuf>);

#[derive(Debug, PartialEq, Eq)]
pub struct HiddenKey {
    pub key: String,
    /// Only its current version can be found through the S3 API.
    pub may_have_older_versions: bool,
}

/// A search of one bucket. It holds one open directory for each level.
pub struct Search {
    /// The bucket's directory on each drive.
    roots: Vec<PathBuf>,
    unvisited: Vec<PathBuf>,
    levels: Vec<Level>,
}

struct Level {
    entries: ReadDir,
    prefix: String,
    is_inside_object: bool,
}

#[derive(Deserialize)]
struct Format {
    id: String,
    xl: Layout,
}

#[derive(Deserialize)]
struct Layout {
    this: String,
    sets: Vec<Vec<String>>,
}

impl Drives {
    /// None: there are no paths. Fails unless they cover every erasure set of their pools.
    pub fn open(paths: &[PathBuf]) -> Result<Option<Self>, Error> {
        let formats = paths.iter().map(|path| read_format(path));
        let formats = formats.collect::<Result<Vec<_>, _>>()?;
        let Some(first) = formats.first() else { return Ok(None) };
        if formats.iter().any(|format| format.id != first.id) {
            return Err(Error::Usage("the drives belong to different MinIO servers".to_owned()));
        }

        let mut chosen = Vec::new();
        for set in formats.iter().flat_map(|format| &format.xl.sets) {
            let mut given = paths.iter().zip(&formats);
            let Some((path, _)) = given.find(|(_, format)| set.contains(&format.xl.this)) else {
                return Err(Error::Usage(format!(
                    "--source-drive needs one drive of each erasure set; add one whose \
                     {FORMAT_FILE} has one of these IDs as `this`: {set:?}"
                )));
            };
            if !chosen.contains(path) {
                chosen.push(path.clone());
            }
        }
        Ok(Some(Self(chosen)))
    }

    /// The buckets on the drives. MinIO lists only those that the key may use.
    pub fn buckets(&self) -> Result<BTreeSet<String>, Error> {
        let mut names = BTreeSet::new();
        for drive in &self.0 {
            let unreadable = |error| Error::Usage(format!("{}: {error}", drive.display()));
            for entry in fs::read_dir(drive).map_err(unreadable)? {
                let name = entry.map_err(unreadable)?.file_name().to_string_lossy().into_owned();
                if BucketName::parse(&name).is_ok() && drive.join(&name).is_dir() {
                    names.insert(name);
                }
            }
        }
        Ok(names)
    }

    /// Fails unless the drives have every object that the source lists. Drives of another server,
    /// an old copy or a missing pool would otherwise prove nothing.
    pub async fn search(&self, bucket: &BucketAtSource) -> Result<Search, Error> {
        let roots = Vec::from_iter(self.0.iter().map(|drive| drive.join(&bucket.name)));
        if let Some(root) = roots.iter().find(|root| !root.is_dir()) {
            return Err(wrong_drives(&format!("{} is not a readable directory", root.display())));
        }

        let mut current = Versions::new(bucket, "");
        while let Some(page) = current.next_page().await? {
            for listed in page.iter().filter(|listed| !has_key(&roots, &listed.key)) {
                // An application may have deleted it since the listing.
                let again = listing::find(&bucket.client, &listed.key).await.map_err(failed)?;
                if again.is_some() && !has_key(&roots, &listed.key) {
                    return Err(wrong_drives(&format!("no drive has the object {:?}", listed.key)));
                }
            }
        }
        Ok(Search::new(roots))
    }

    /// The notes of a dry run.
    pub async fn survey(&self, bucket: &BucketAtSource) -> Result<Vec<String>, Error> {
        let mut search = self.search(bucket).await?;
        let mut hidden = Finding::default();
        let mut histories = Finding::default();

        while let Some((batch, rest)) = search.next_batch().await? {
            search = rest;
            for found in batch {
                hidden.add(&found.key);
                if found.may_have_older_versions {
                    histories.add(&found.key);
                }
            }
        }

        let mut notes = Vec::new();
        if hidden.count > 0 {
            notes.push(format!(
                "{} more object(s), such as {:?}, are not listed by MinIO; --source-drive migrates \
                 them",
                hidden.count, hidden.example
            ));
        }
        if histories.count > 0 {
            notes.push(format!(
                "{} of them, such as {:?}, may have older versions, which cannot be migrated",
                histories.count, histories.example
            ));
        }
        Ok(notes)
    }
}

impl Search {
    fn new(roots: Vec<PathBuf>) -> Self {
        Self { unvisited: roots.clone(), roots, levels: Vec::new() }
    }

    /// The next hidden keys, and the rest of the search. None: it has ended.
    pub async fn next_batch(mut self) -> Result<Option<(Vec<HiddenKey>, Self)>, Error> {
        let task = tokio::task::spawn_blocking(move || self.fill().map(|batch| (batch, self)));
        let outcome = task.await.map_err(|error| Error::engine("the search of a drive", error))?;
        outcome.map(|(batch, rest)| (!batch.is_empty()).then_some((batch, rest)))
    }

    fn fill(&mut self) -> Result<Vec<HiddenKey>, Error> {
        let mut batch = Vec::new();

        while batch.len() < BATCH_KEYS_MAX {
            let Some(level) = self.levels.last_mut() else {
                let Some(root) = self.unvisited.pop() else { break };
                let entries =
                    fs::read_dir(&root).map_err(|error| Error::file("read", &root, error))?;
                self.levels.push(Level { entries, prefix: String::new(), is_inside_object: false });
                continue;
            };
            let Some(entry) = level.entries.next() else {
                self.levels.pop();
                continue;
            };

            let entry =
                entry.map_err(|error| Error::file("read", Path::new(&level.prefix), error))?;
            let name = format!("{}{}", level.prefix, entry.file_name().to_string_lossy());
            let is_inside_object = level.is_inside_object;
            match self.visit(&entry, &name, is_inside_object) {
                Ok(hidden) => batch.extend(hidden),
                // MinIO removes directories while it runs.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(Error::file("read", &entry.path(), error)),
            }
        }
        Ok(batch)
    }

    /// `name` is the entry's path below the bucket.
    fn visit(
        &mut self,
        entry: &fs::DirEntry,
        name: &str,
        is_inside_object: bool,
    ) -> io::Result<Option<HiddenKey>> {
        if !entry.file_type()?.is_dir() {
            return Ok(None);
        }

        // The object that hides others may be in another erasure set.
        let mut is_object = false;
        for root in &self.roots {
            is_object |= root.join(name).join(METADATA_FILE).try_exists()?;
        }
        self.levels.push(Level {
            entries: fs::read_dir(entry.path())?,
            prefix: format!("{name}/"),
            is_inside_object: is_inside_object || is_object,
        });
        if !is_inside_object {
            return Ok(None);
        }

        let mut start = Vec::new();
        File::open(entry.path().join(METADATA_FILE))?.take(16).read_to_end(&mut start)?;
        let key =
            name.strip_suffix(SLASH_SUFFIX).map_or(name.to_owned(), |stem| format!("{stem}/"));
        Ok(Some(HiddenKey { key, may_have_older_versions: !has_one_version(&start) }))
    }
}

fn read_format(drive: &Path) -> Result<Format, Error> {
    let not_a_drive = |why: String| {
        Error::Usage(format!("{} is not a drive of MinIO: {FORMAT_FILE}: {why}", drive.display()))
    };
    let json = fs::read(drive.join(FORMAT_FILE)).map_err(|error| not_a_drive(error.to_string()))?;
    let format: Format =
        serde_json::from_slice(&json).map_err(|error| not_a_drive(error.to_string()))?;

    if !format.xl.sets.iter().any(|set| set.contains(&format.xl.this)) {
        return Err(not_a_drive("it is in no erasure set".to_owned()));
    }
    Ok(format)
}

fn has_key(roots: &[PathBuf], key: &str) -> bool {
    let name = key.strip_suffix('/').map_or(key.to_owned(), |stem| format!("{stem}{SLASH_SUFFIX}"));
    roots.iter().any(|root| root.join(&name).join(METADATA_FILE).is_file())
}

/// Format 1.3 begins with a 32-bit length, two version numbers, and the number of versions, each in
/// MessagePack. Any other format counts as several versions.
fn has_one_version(start: &[u8]) -> bool {
    let rest = start.strip_prefix(b"XL2 \x01\x00\x03\x00\xc6");
    matches!(rest, Some([_, _, _, _, 0..=0x7f, 0..=0x7f, 1, ..]))
}

fn wrong_drives(why: &str) -> Error {
    Error::Usage(format!(
        "{why}; pass --source-drive for one healthy drive of each erasure set of this server, in \
         every pool"
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn write(root: &Path, name: &str, versions: u8) {
        let start: &[u8] = b"XL2 \x01\x00\x03\x00\xc6\x00\x00\x01\x00\x03\x02";
        fs::create_dir_all(root.join(name)).unwrap();
        fs::write(root.join(name).join(METADATA_FILE), [start, &[versions]].concat()).unwrap();
    }

    #[test]
    fn keys_below_an_object_on_any_drive_are_hidden() {
        let folder = tempfile::tempdir().unwrap();
        let roots = ["one", "two"].map(|name| folder.path().join(name));
        for name in ["photo", "photo/a/thumb", "photo/empty__XLDIR__", "docs/a", "docs__XLDIR__"] {
            write(&roots[0], name, 1);
        }
        write(&roots[1], "photo/edited", 2);
        fs::create_dir(roots[0].join("photo/directory-of-parts")).unwrap();

        let mut found = Search::new(roots.to_vec()).fill().unwrap();
        found.sort_by(|one, other| one.key.cmp(&other.key));
        let found =
            Vec::from_iter(found.iter().map(|one| (one.key.as_str(), one.may_have_older_versions)));
        assert_eq!(
            found,
            [("photo/a/thumb", false), ("photo/edited", true), ("photo/empty/", false)]
        );
        assert!(has_key(&roots, "docs/") && !has_key(&roots, "docs"));
    }

    #[test]
    fn every_erasure_set_needs_one_drive() {
        let folder = tempfile::tempdir().unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|name| {
            let drive = folder.path().join(name);
            let layout = serde_json::json!({ "this": name, "sets": [["a", "b"], ["c", "d"]] });
            let format = serde_json::json!({ "id": "server", "xl": layout });
            fs::create_dir_all(drive.join(".minio.sys")).unwrap();
            fs::write(drive.join(FORMAT_FILE), format.to_string()).unwrap();
            drive
        });

        assert!(Drives::open(&[a.clone(), b.clone()]).is_err());
        assert!(Drives::open(&[folder.path().to_owned()]).is_err());
        assert_eq!(Drives::open(&[a.clone(), b, c.clone()]).unwrap().unwrap().0, [a, c]);
    }
}
