//! Writes a command's output files atomically. Each is written to a temporary file and renamed at the end, so a
//! command that fails or is stopped leaves the former file. No output may overwrite an input.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::error::Error;

use crate::applied;
use crate::output::STDOUT;

/// What everybody may do with a new file, except for what the umask of the process forbids.
const NEW_FILE_MODE: u32 = 0o666;

/// A file of the command line, with the option that names it.
#[derive(Clone, Copy, Debug)]
pub struct NamedFile<'a> {
    pub option: &'static str,
    pub path: &'a Path,
}

impl<'a> NamedFile<'a> {
    /// The files of all options that were given.
    pub fn given(options: &[(&'static str, Option<&'a Path>)]) -> Vec<Self> {
        let given = options.iter();
        given.filter_map(|(option, path)| Some(Self { option: *option, path: (*path)? })).collect()
    }
}

/// Refuses outputs that would replace an input, a file in a folder of inputs, or each other.
pub fn refuse_overlaps(inputs: &[NamedFile<'_>], outputs: &[NamedFile<'_>]) -> Result<(), Error> {
    for (index, output) in outputs.iter().enumerate() {
        for other in inputs.iter().chain(&outputs[..index]) {
            let why = match () {
                () if is_same(output.path, other.path) => "is the file that",
                () if is_within(output.path, other.path) => "is in the directory that",
                () => continue,
            };
            return Err(Error::Usage(format!(
                "{} {} {why} {} names, and would be overwritten: choose another path",
                output.option,
                output.path.display(),
                other.option
            )));
        }
    }
    Ok(())
}

/// Whether two paths name one file, even through links. Files that do not exist yet are compared by
/// their folder and name.
fn is_same(one: &Path, other: &Path) -> bool {
    match (fs::metadata(one), fs::metadata(other)) {
        // Devices such as /dev/null keep nothing that could be lost.
        (Ok(one), Ok(other)) => {
            one.is_file() && (one.dev(), one.ino()) == (other.dev(), other.ino())
        }
        (Err(_), Err(_)) => target(one) == target(other),
        _ => false,
    }
}

/// Whether an existing file lies in a folder.
fn is_within(file: &Path, folder: &Path) -> bool {
    let (Ok(file), Ok(folder)) = (file.canonicalize(), folder.canonicalize()) else { return false };
    file.is_file() && folder.is_dir() && file.starts_with(folder)
}

/// The path that a link leads to, so that its target is replaced and not the link.
fn target(path: &Path) -> PathBuf {
    let in_its_folder = || Some(folder(path).canonicalize().ok()?.join(path.file_name()?));
    path.canonicalize().ok().or_else(in_its_folder).unwrap_or_else(|| path.to_owned())
}

fn folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A file that will be written.
#[derive(Debug)]
pub struct OutputFile {
    /// As it was given, for messages.
    path: PathBuf,
    target: PathBuf,
}

impl OutputFile {
    /// Fails if the file could not be written, so that the error comes before the command's work.
    pub fn new(path: &Path) -> Result<Self, Error> {
        let file = Self { path: path.to_owned(), target: target(path) };
        let tried = match fs::metadata(&file.target) {
            Ok(found) if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            Ok(found) if !found.is_file() => file.open_device().map(drop),
            _ => file.beside().map(drop),
        };
        tried.map_err(|source| Error::file("create", path, source))?;
        Ok(file)
    }

    /// Replaces the file with what `write` writes, once that is complete.
    pub fn write<T>(
        &self,
        write: impl FnOnce(&mut dyn Write) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if fs::metadata(&self.target).is_ok_and(|found| !found.is_file()) {
            let mut device = BufWriter::new(self.open_device().map_err(|why| self.failed(why))?);
            let written = write(&mut device)?;
            device.flush().map_err(|why| self.failed(why))?;
            return Ok(written);
        }
        let mut file = BufWriter::new(self.beside().map_err(|why| self.failed(why))?);
        let written = write(&mut file)?;
        let file = file.into_inner().map_err(|why| self.failed(why.into_error()))?;
        file.persist(&self.target).map_err(|why| self.failed(why.error))?;
        applied::record(format!("write {}", self.path.display()));
        Ok(written)
    }

    pub fn write_all(&self, bytes: &[u8]) -> Result<(), Error> {
        self.write(|out| out.write_all(bytes).map_err(|source| self.failed(source)))
    }

    /// An unnamed temporary file on the same disk, for data that is written while the command works.
    pub fn draft(&self) -> Result<File, Error> {
        tempfile::tempfile_in(folder(&self.target)).map_err(|why| self.failed(why))
    }

    pub fn failed(&self, source: io::Error) -> Error {
        Error::file("write", &self.path, source)
    }

    /// A new file in the same folder, with the permissions of the former one.
    fn beside(&self) -> io::Result<NamedTempFile> {
        let name = self.target.file_name().unwrap_or_default().to_string_lossy();
        let former = fs::metadata(&self.target).ok().map(|found| found.permissions());
        let file = Builder::new()
            .prefix(&format!(".{name}."))
            .permissions(Permissions::from_mode(NEW_FILE_MODE))
            .tempfile_in(folder(&self.target))?;
        former.map_or(Ok(()), |permissions| file.as_file().set_permissions(permissions))?;
        Ok(file)
    }

    /// Pipes and devices cannot be replaced, so they are written directly.
    fn open_device(&self) -> io::Result<File> {
        OpenOptions::new().write(true).open(&self.target)
    }
}

/// Writes a new file for its owner alone, or to stdout.
pub fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    if path == Path::new(STDOUT) {
        let mut stdout = std::io::stdout().lock();
        let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
        return written.map_err(|error| Error::engine("stdout", error));
    }
    let mut file = files::create_private(path)?;
    file.write_all(bytes)
        .and_then(|()| file.sync_all())
        .map_err(|source| Error::file("write", path, source))
        .inspect_err(|_| {
            // Half an export must not be taken for a whole one, or block the next attempt.
            let _ = std::fs::remove_file(path);
        })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn text(path: &Path) -> String {
        fs::read_to_string(path).expect("the file is there")
    }

    #[test]
    fn a_file_is_replaced_only_when_all_of_it_is_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, link) = (folder.path().join("report"), folder.path().join("link"));
        fs::write(&path, "old").expect("a file");
        fs::set_permissions(&path, Permissions::from_mode(0o640)).expect("permissions");
        symlink(&path, &link).expect("a link");
        let file = OutputFile::new(&link).expect("it can be written");
        let failed = file.write(|out| {
            out.write_all(b"half").map_err(|why| file.failed(why))?;
            Err::<(), _>(Error::Problem("stopped".to_owned()))
        });
        assert!(failed.is_err());
        assert_eq!(text(&path), "old");
        file.write_all(b"new").expect("written");
        assert_eq!(text(&path), "new");
        assert!(link.is_symlink());
        assert_eq!(fs::metadata(&path).expect("a file").mode() & 0o777, 0o640);
        assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 2, "nothing is left");
    }

    #[test]
    fn what_cannot_be_written_is_told_at_once() {
        let folder = tempfile::tempdir().expect("a folder");
        for path in [folder.path().to_owned(), folder.path().join("none/report")] {
            assert!(OutputFile::new(&path).is_err(), "{}", path.display());
        }
        let device = OutputFile::new(Path::new("/dev/null")).expect("a device");
        device.write_all(b"x").expect("taken");
    }

    #[test]
    fn no_output_is_an_input_or_another_output() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = |name: &str| folder.path().join(name);
        fs::create_dir(path("logs")).expect("a folder");
        for name in ["log", "logs/a", "other"] {
            fs::write(path(name), "x").expect("a file");
        }
        fs::hard_link(path("log"), path("same")).expect("a link");
        symlink(path("log"), path("link")).expect("a link");
        let check = |input: &str, outputs: [&str; 2]| {
            let (input, outputs) = (path(input), outputs.map(&path));
            let outputs = outputs.each_ref().map(|path| NamedFile { option: "--report", path });
            refuse_overlaps(&[NamedFile { option: "--log", path: &input }], &outputs)
        };
        for output in ["log", "same", "link", "logs/../log"] {
            assert!(check("log", ["new", output]).is_err(), "{output}");
        }
        assert!(check("logs", ["logs/a", "new"]).is_err());
        assert!(check("log", ["new", "logs/../new"]).is_err());
        assert!(check("log", ["new", "other"]).is_ok());
        assert!(check("logs", ["logs/new", "other"]).is_ok());
    }
}
