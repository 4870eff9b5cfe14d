//! Stores a blob's label (its object name and other facts for disaster recovery) in an extended attribute
//! of its file. The label is omitted if the file system has no extended attributes, or no room for it.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::time::UNIX_EPOCH;

use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};
use rustix::io::Errno;
use vaultaire_proto::TimeMs;

use crate::backend::BlobDescription;
use crate::label;

const NAME: &str = "user.vaultaire";

/// More than any label has: keys have up to 1,024 bytes.
const LABEL_BYTES_MAX: usize = 4096;

pub fn write(file: &impl AsFd, label: &[u8]) {
    if label.is_empty() {
        return;
    }
    if let Err(error) = fsetxattr(file, NAME, label, XattrFlags::empty()) {
        tracing::trace!(%error, "a blob has no label");
    }
}

pub fn read(file: &File) -> io::Result<BlobDescription> {
    let modified = file.metadata().and_then(|found| found.modified()).ok();
    let since = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let written = since.and_then(|since| u64::try_from(since.as_millis()).ok()).map(TimeMs);
    let mut label = vec![0; LABEL_BYTES_MAX];
    let length = match fgetxattr(file, NAME, &mut label[..]) {
        Err(Errno::NODATA | Errno::OPNOTSUPP) => 0,
        read => read?,
    };
    label.truncate(length);
    Ok(BlobDescription { attributes: label::decode(&label).unwrap_or_default(), written })
}
