//! Adds the lines of a log that name a version. A deletion with a version ID removes one version for good, whereas a
//! deletion without one only hides the key in a versioned bucket.

use crate::logs::builder::{LogBuilder, ParsedAccess, Place};
use crate::logs::version_id::VersionId;
use crate::logs::versions::evidence::{Evidence, KeyId, Source, VersionAction};

/// What a line says about a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionLine<'a> {
    /// A client permanently deletes it.
    Deleted,
    /// The same at Google, where objects of unversioned buckets have an ID too.
    GenerationDeleted,
    /// A lifecycle rule permanently deletes a noncurrent version or a delete marker.
    Expired,
    /// A lifecycle rule moves it to this storage class.
    Moved(&'a str),
}

impl LogBuilder {
    /// Adds an upload or a deletion, with the ID of the version or delete marker that it has created.
    pub fn add_write(
        &mut self,
        found: ParsedAccess<'_>,
        created: Option<VersionId>,
    ) -> Result<(), &'static str> {
        self.add_access(found)?;

        if created.is_some()
            && let Some(place) = self.place(&found)?
        {
            self.versions.mark_versioned(place.bucket);
            self.add_evidence(&found, place, VersionAction::Created, created);
        }
        Ok(())
    }

    /// Adds a line that acts on one version. Of `found`, the operation does not matter.
    pub fn add_version_line(
        &mut self,
        found: ParsedAccess<'_>,
        kind: VersionLine<'_>,
        id: Option<VersionId>,
    ) -> Result<(), &'static str> {
        let Some(place) = self.place(&found)? else { return Ok(()) };

        let action = match kind {
            VersionLine::Deleted | VersionLine::GenerationDeleted => VersionAction::Deleted,
            VersionLine::Expired => VersionAction::Expired,
            VersionLine::Moved(class) => {
                self.stats.transitions += 1;
                VersionAction::Moved(self.classes.number(class))
            }
        };
        if id.is_some() && kind != VersionLine::GenerationDeleted {
            self.versions.mark_versioned(place.bucket);
        }

        self.stats.lines += 1;
        self.add_evidence(&found, place, action, id);
        Ok(())
    }

    /// Records that a bucket is versioned, although no line may have a version ID.
    pub fn mark_versioned(&mut self, bucket: &str) {
        if let Some(bucket) = self.bucket_number(bucket) {
            self.versions.mark_versioned(bucket);
        }
    }

    fn add_evidence(
        &mut self,
        found: &ParsedAccess<'_>,
        place: Place,
        action: VersionAction,
        id: Option<VersionId>,
    ) {
        let evidence = Evidence {
            key: KeyId::Logged(place.object),
            at_s: Some(found.at_s),
            id,
            size_bytes: found.size_bytes,
            source: Source::Log { action, line: place.line },
        };
        self.storage_error = self.versions.add_logged(place.bucket, evidence).err();
    }
}
