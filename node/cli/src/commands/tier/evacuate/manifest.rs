//! The manifest of `vaultaire tier evacuate`: a local file with one JSON value on each line. A version has one line
//! for its former location, and another once it has moved, so an interrupted evacuation can be resumed. The last
//! line has the digest of all others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, BufWriter, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

/// A longer line is invalid. A version has up to 10,000 parts.
pub const LINE_BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestHeader {
    /// The cluster's ID, as the identity of every backend records it.
    pub cluster: String,
    pub from: String,
    pub to: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// The first line.
    Evacuation(ManifestHeader),
    /// A version that may move from now on.
    Leaving(Record),
    /// A version that has moved, with its former and its new locations.
    Arrived(Record),
    /// A version that was deleted or overwritten before it moved.
    Gone(RecordName),
    End(Total),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RecordName {
    pub bucket: String,
    pub bucket_id: u64,
    pub key: String,
    pub version: String,
    /// Whether S3 shows the version id as `null`.
    pub is_null: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    #[serde(flatten)]
    pub name: RecordName,
    pub size_bytes: u64,
    pub etag: String,
    pub parts: Vec<PartRecord>,
}

type MoveDigest = [u8; 16];

impl Record {
    /// A version that returns to the source tier gets other keys there.
    fn move_digest(&self) -> MoveDigest {
        let first_key = self.parts.iter().flat_map(|part| &part.old).map(|place| &place.key).min();
        let mut digest = Context::new(&SHA256);
        digest.update(format!("{:?} {first_key:?}", self.name).as_bytes());

        digest.finish().as_ref().first_chunk().copied().unwrap_or_default()
    }
}

/// Bytes as they are stored, which may be encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartRecord {
    pub size_bytes: u64,
    pub crc64nvme: u64,
    pub old: Vec<Place>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new: Vec<Place>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub backend: String,
    pub backend_id: u32,
    pub key: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Total {
    pub versions: u64,
    pub size_bytes: u64,
    /// The digest of all lines before this one.
    pub sha256: String,
}

/// A manifest that is being written.
pub struct Manifest {
    path: PathBuf,
    file: BufWriter<File>,
    digest: Context,
    total: Total,
    /// Versions that may have moved, but whose arrival the manifest has not recorded.
    left: BTreeMap<RecordName, Record>,
    /// The moves that earlier commands have recorded.
    recorded: BTreeSet<MoveDigest>,
}

impl Manifest {
    /// Opens a manifest to resume it, or creates it.
    pub fn open(path: &Path, header: &ManifestHeader) -> Result<Self, Error> {
        let options = OpenOptions::new().read(true).append(true).create(true).clone();
        let file = options.open(path).map_err(|source| Error::file("open", path, source))?;
        let mut manifest = Self {
            path: path.to_owned(),
            file: BufWriter::new(
                file.try_clone().map_err(|source| Error::file("open", path, source))?,
            ),
            digest: Context::new(&SHA256),
            total: Total::default(),
            left: BTreeMap::new(),
            recorded: BTreeSet::new(),
        };
        let mut lines = Lines::new(path, file);
        let mut whole_bytes = 0;
        let first = lines.next_line()?;
        let Some(first) = first else {
            manifest.write([&Line::Evacuation(header.clone())])?;
            return Ok(manifest);
        };
        let wrong = |why: &str| {
            Error::Usage(format!("{} {why}: choose another file with --manifest", path.display()))
        };
        if parse(&first).as_ref() != Some(&Line::Evacuation(header.clone())) {
            return Err(wrong("is not the manifest of this evacuation"));
        }
        let mut next = Some(first);
        while let Some(text) = next {
            // A crash may have truncated the last line. Its content is requested from the node again.
            let Some(line) = parse(&text) else {
                if lines.next_line()?.is_some() {
                    return Err(wrong("is corrupt"));
                }
                break;
            };
            whole_bytes += text.len() as u64;
            manifest.digest.update(&text);
            if let Line::Arrived(record) = &line {
                manifest.recorded.insert(record.move_digest());
            }
            manifest.follow(line);
            next = lines.next_line()?;
        }
        let cut = manifest.file.get_mut().set_len(whole_bytes);
        cut.map_err(|source| Error::file("truncate", path, source))?;
        Ok(manifest)
    }

    fn follow(&mut self, line: Line) {
        match line {
            Line::Leaving(record) => drop(self.left.insert(record.name.clone(), record)),
            Line::Arrived(record) => {
                self.left.remove(&record.name);
                self.total.versions += 1;
                self.total.size_bytes = self.total.size_bytes.saturating_add(record.size_bytes);
            }
            Line::Gone(name) => drop(self.left.remove(&name)),
            Line::Evacuation(_) | Line::End(_) => {}
        }
    }

    /// Writes lines, and returns once they are on the disk.
    fn write<'line>(&mut self, lines: impl IntoIterator<Item = &'line Line>) -> Result<(), Error> {
        for line in lines {
            let mut text =
                serde_json::to_vec(line).map_err(|error| Error::engine("the manifest", error))?;
            text.push(b'\n');
            self.digest.update(&text);
            self.file
                .write_all(&text)
                .map_err(|source| Error::file("write", &self.path, source))?;
        }
        let synced = self.file.flush().and_then(|()| self.file.get_ref().sync_data());
        synced.map_err(|source| Error::file("write", &self.path, source))
    }

    /// Takes the versions that may have moved, but whose arrival is not recorded.
    pub fn take_left(&mut self) -> Vec<admin::Evacuee> {
        self.left.values().map(|record| of_name(&record.name)).collect()
    }

    /// Records versions before they may move.
    pub fn note_leaving(&mut self, versions: &[admin::Evacuee]) -> Result<(), Error> {
        let lines: Vec<Line> =
            versions.iter().map(|version| Line::Leaving(of_proto(version))).collect();
        self.write(&lines)?;
        lines.into_iter().for_each(|line| self.follow(line));
        Ok(())
    }

    /// Records versions that the cluster has moved, unless they are recorded already.
    pub fn note_moved(&mut self, versions: &[admin::Evacuee]) -> Result<(), Error> {
        let mut lines = Vec::new();
        for version in versions {
            let now = of_proto(version);
            let mut leaving = now.clone();
            for (part, stored) in leaving.parts.iter_mut().zip(&version.parts) {
                if !stored.former_copies.is_empty() {
                    part.old = stored.former_copies.iter().map(place).collect();
                }
            }
            if self.recorded.contains(&leaving.move_digest()) {
                continue;
            }

            let mut arrived = leaving.clone();
            for (part, new) in arrived.parts.iter_mut().zip(now.parts) {
                part.new = new.old;
            }
            lines.extend([Line::Leaving(leaving), Line::Arrived(arrived)]);
        }

        self.write(&lines)?;
        lines.into_iter().for_each(|line| self.follow(line));
        Ok(())
    }

    /// Records what became of versions that were to move.
    pub fn note_arrived(
        &mut self,
        asked: &[admin::Evacuee],
        moved: &admin::MoveEvacueesResponse,
    ) -> Result<(), Error> {
        let arrived = moved.arrived.iter().filter_map(|version| {
            let now = of_proto(version);
            let mut record = self.left.get(&now.name)?.clone();
            for (part, new) in record.parts.iter_mut().zip(now.parts) {
                part.new = new.old;
            }
            Some(Line::Arrived(record))
        });
        let gone = moved.gone.iter().filter_map(|place| {
            let version = asked.get(usize::try_from(*place).ok()?)?;
            Some(Line::Gone(name_of(version)))
        });
        let lines: Vec<Line> = arrived.chain(gone).collect();
        self.write(&lines)?;
        lines.into_iter().for_each(|line| self.follow(line));
        Ok(())
    }

    /// Writes the digest, which ends the manifest.
    pub fn finish(mut self) -> Result<Total, Error> {
        let sha256 = hex::encode(self.digest.clone().finish());
        let total = Total { sha256, ..self.total.clone() };
        self.write([&Line::End(total.clone())])?;
        Ok(total)
    }
}

/// Reads lines with their ends, each within a bound.
pub struct Lines {
    path: PathBuf,
    file: BufReader<File>,
}

impl Lines {
    pub fn new(path: &Path, mut file: File) -> Self {
        // The file is open for appending, so this changes only the read position.
        let _ = file.seek(SeekFrom::Start(0));
        Self { path: path.to_owned(), file: BufReader::new(file) }
    }

    pub fn next_line(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let mut text = Vec::new();
        let mut bounded = std::io::Read::take(&mut self.file, LINE_BYTES_MAX);
        let read = bounded.read_until(b'\n', &mut text);
        read.map_err(|source| Error::file("read", &self.path, source))?;
        Ok((!text.is_empty()).then_some(text))
    }
}

/// The content of a line that is complete.
pub fn parse(text: &[u8]) -> Option<Line> {
    serde_json::from_slice(text.strip_suffix(b"\n")?).ok()
}

fn name_of(version: &admin::Evacuee) -> RecordName {
    RecordName {
        bucket: crate::output::bare(&version.bucket).to_owned(),
        bucket_id: version.bucket_id,
        key: version.key.clone(),
        version: version.version_id.clone(),
        is_null: version.null,
    }
}

fn of_name(name: &RecordName) -> admin::Evacuee {
    admin::Evacuee {
        bucket: format!("{}{}", vaultaire_runtime::grpc::names::BUCKETS, name.bucket),
        bucket_id: name.bucket_id,
        key: name.key.clone(),
        version_id: name.version.clone(),
        null: name.is_null,
        ..admin::Evacuee::default()
    }
}

fn place(copy: &admin::StoredCopy) -> Place {
    Place { backend: copy.backend.clone(), backend_id: copy.backend_id, key: copy.key.clone() }
}

/// The current locations of the version go into `old`.
fn of_proto(version: &admin::Evacuee) -> Record {
    let parts = version.parts.iter().map(|part| PartRecord {
        size_bytes: part.size_bytes,
        crc64nvme: part.crc64nvme,
        old: part.copies.iter().map(place).collect(),
        new: Vec::new(),
    });
    Record {
        name: name_of(version),
        size_bytes: version.size_bytes,
        etag: version.etag.clone(),
        parts: parts.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> ManifestHeader {
        let (cluster, from, to) = ("c".to_owned(), "hot".to_owned(), "cold".to_owned());
        ManifestHeader { cluster, from, to }
    }

    fn version(key: &str, backend: &str) -> admin::Evacuee {
        let copies = vec![admin::StoredCopy {
            backend_id: 1,
            backend: backend.to_owned(),
            key: format!("w/{key}"),
        }];
        admin::Evacuee {
            bucket: "buckets/b".to_owned(),
            key: key.to_owned(),
            version_id: "01".to_owned(),
            size_bytes: 5,
            parts: vec![admin::StoredBytes {
                size_bytes: 5,
                crc64nvme: 7,
                copies,
                ..Default::default()
            }],
            ..admin::Evacuee::default()
        }
    }

    #[test]
    fn what_was_interrupted_is_asked_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("m.jsonl");
        let mut manifest = Manifest::open(&path, &header()).unwrap();
        let leaving = [version("a", "hot"), version("b", "hot"), version("c", "hot")];
        manifest.note_leaving(&leaving).unwrap();
        let arrived = vec![version("a", "cold")];
        let moved = admin::MoveEvacueesResponse { arrived, gone: vec![1], ..Default::default() };
        manifest.note_arrived(&leaving, &moved).unwrap();
        drop(manifest);
        // The process died in the middle of a line.
        let mut file = OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(b"{\"arrived\":{\"buck").unwrap();
        let mut manifest = Manifest::open(&path, &header()).unwrap();
        let left = manifest.take_left();
        assert_eq!(left.iter().map(|one| one.key.as_str()).collect::<Vec<_>>(), ["c"]);
        let arrived = vec![version("c", "cold")];
        let moved = admin::MoveEvacueesResponse { arrived, ..Default::default() };
        manifest.note_arrived(&left, &moved).unwrap();
        let total = manifest.finish().unwrap();
        assert_eq!((total.versions, total.size_bytes), (2, 10));
        let other = ManifestHeader { to: "warm".to_owned(), ..header() };
        assert!(matches!(Manifest::open(&path, &other), Err(Error::Usage(_))));
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<Line> =
            text.split_inclusive('\n').map(|line| parse(line.as_bytes()).unwrap()).collect();
        let Some(Line::Arrived(last)) = lines.iter().rev().nth(1) else { panic!("{lines:?}") };
        assert_eq!(last.parts[0].old[0].backend, "hot");
        assert_eq!(last.parts[0].new[0].backend, "cold");
    }
}
