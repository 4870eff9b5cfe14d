//! Reads an export of MinIO into memory: a ZIP file, or the directory that it was unpacked to. Nothing
//! is written to disk, since an export contains secrets.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Cursor, Read};
use std::path::Path;

use chrono::NaiveDate;
use vaultaire_cluster::error::Error;
use zip::ZipArchive;

/// Bounds the ZIP file, and all of its unpacked files together.
pub const BYTES_MAX: usize = 128 * 1024 * 1024;
const ENTRIES_MAX: usize = 200_000;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The files of an export, by their paths within it.
#[derive(Default)]
pub struct Archive {
    files: BTreeMap<String, Vec<u8>>,
    size_bytes: usize,
    modified_ms: Option<u64>,
}

impl Archive {
    pub fn open(path: &Path) -> Result<Self, Error> {
        let read = if path.is_dir() { Self::of_directory(path) } else { Self::of_file(path) };
        read.map_err(|why| Error::Usage(format!("cannot read {}: {why}", path.display())))
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    /// The content of a file, without the byte order mark that an editor may have added.
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        let bytes = self.files.get(name)?.as_slice();
        Some(bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes))
    }

    /// When the oldest file of a ZIP was written. The times in a directory may be those of a copy.
    pub fn modified_ms(&self) -> Option<u64> {
        self.modified_ms
    }

    fn of_file(path: &Path) -> Result<Self, String> {
        let file = File::open(path).map_err(|error| error.to_string())?;
        Self::of_zip(&read_up_to(file, BYTES_MAX)?)
    }

    pub fn of_zip(bytes: &[u8]) -> Result<Self, String> {
        let mut zip = ZipArchive::new(Cursor::new(bytes))
            .map_err(|_| "it is not a ZIP file, or it is truncated; export it again".to_owned())?;
        if zip.len() > ENTRIES_MAX {
            return Err(too_large());
        }

        let mut archive = Self::default();
        for index in 0..zip.len() {
            let entry = zip.by_index(index).map_err(|error| format!("{error}; export it again"))?;
            let name = String::from_utf8_lossy(entry.name_raw()).replace('\\', "/");
            if !entry.is_file() || name.split('/').any(is_added_by_macos) {
                continue;
            }

            let modified_ms = entry.last_modified().and_then(milliseconds);
            archive.modified_ms = archive.modified_ms.into_iter().chain(modified_ms).min();
            archive.add(name, entry)?;
        }
        Ok(archive)
    }

    fn of_directory(path: &Path) -> Result<Self, String> {
        let mut archive = Self::default();
        let mut pending = vec![(path.to_owned(), String::new())];
        let mut entries = 0;

        while let Some((directory, prefix)) = pending.pop() {
            for entry in std::fs::read_dir(&directory).map_err(|error| error.to_string())? {
                entries += 1;
                if entries > ENTRIES_MAX {
                    return Err(too_large());
                }

                let entry = entry.map_err(|error| error.to_string())?;
                let own_name = entry.file_name().to_string_lossy().into_owned();
                if is_added_by_macos(&own_name) {
                    continue;
                }

                // Links to directories are not followed, since they can form a loop.
                let name = format!("{prefix}{own_name}");
                if entry.file_type().map_err(|error| error.to_string())?.is_dir() {
                    pending.push((entry.path(), format!("{name}/")));
                } else if entry.path().is_file() {
                    let file = File::open(entry.path());
                    let file = file.map_err(|error| format!("{name:?}: {error}"))?;
                    archive.add(name, file)?;
                }
            }
        }
        Ok(archive)
    }

    fn add(&mut self, name: String, content: impl Read) -> Result<(), String> {
        let bytes = read_up_to(content, BYTES_MAX - self.size_bytes)
            .map_err(|why| format!("{name:?}: {why}"))?;
        self.size_bytes += bytes.len();
        self.files.insert(name, bytes);
        Ok(())
    }
}

/// The reader of a ZIP entry compares its checksum at the end.
fn read_up_to(content: impl Read, bytes_max: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    content
        .take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    if bytes.len() > bytes_max {
        return Err(too_large());
    }
    Ok(bytes)
}

fn too_large() -> String {
    let mebibytes = BYTES_MAX / 1024 / 1024;
    format!("an export can have at most {mebibytes} MiB and {ENTRIES_MAX} files")
}

fn is_added_by_macos(name: &str) -> bool {
    name == "__MACOSX" || name == ".DS_Store" || name.starts_with("._")
}

/// MinIO writes these times in UTC.
fn milliseconds(time: zip::DateTime) -> Option<u64> {
    let date = NaiveDate::from_ymd_opt(time.year().into(), time.month().into(), time.day().into())?;
    let moment =
        date.and_hms_opt(time.hour().into(), time.minute().into(), time.second().into())?;
    moment.and_utc().timestamp_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use zip::write::SimpleFileOptions;
    use zip::{CompressionMethod, ZipWriter};

    use super::*;

    fn zipped(method: CompressionMethod, files: &[(&str, &str)]) -> Vec<u8> {
        let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
        for (name, content) in files {
            let options = SimpleFileOptions::default().compression_method(method);
            writer.start_file(*name, options).unwrap();
            writer.write_all(content.as_bytes()).unwrap();
        }
        writer.finish().unwrap().into_inner()
    }

    fn open(bytes: &[u8]) -> Result<Archive, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        Archive::open(file.path()).map_err(|error| error.to_string())
    }

    #[test]
    fn what_other_tools_add_is_left_out() {
        let files = [("copy/a.json", "\u{feff}{}"), ("__MACOSX/copy/._a.json", "fork")];
        let archive = open(&zipped(CompressionMethod::Deflated, &files)).unwrap();

        assert_eq!(archive.names().collect::<Vec<_>>(), ["copy/a.json"]);
        assert_eq!(archive.get("copy/a.json").unwrap(), b"{}");
    }

    #[test]
    fn a_directory_is_read_like_a_zip_file() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("inner")).unwrap();
        std::fs::write(folder.path().join("inner/a.json"), "{}").unwrap();
        std::fs::write(folder.path().join(".DS_Store"), "").unwrap();

        let archive = Archive::open(folder.path()).unwrap();
        assert_eq!(archive.names().collect::<Vec<_>>(), ["inner/a.json"]);
        assert_eq!(archive.modified_ms(), None);
    }

    #[test]
    fn a_truncated_or_changed_file_is_refused() {
        let mut bytes = zipped(CompressionMethod::Stored, &[("a.json", "Deny")]);
        assert!(open(&bytes[..bytes.len() - 30]).err().unwrap().contains("truncated"));

        let content = bytes.windows(4).position(|window| window == b"Deny").unwrap();
        bytes[content] = b'd';
        assert!(open(&bytes).err().unwrap().contains("a.json"));
    }

    #[test]
    fn the_size_is_bounded() {
        assert!(read_up_to(std::io::repeat(0), 10).unwrap_err().contains("at most"));
    }
}
