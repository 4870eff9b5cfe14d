//! The source of CopyObject and UploadPartCopy: finds the version, checks access to it, and streams its bytes.

use std::ops::Range;
use std::sync::Arc;

use vaultaire_proto::object::Version;
use vaultaire_proto::object::parts::PartSelection;
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::access::{self, Wanted, actions};
use crate::accesses::AccessKind;
use crate::body::outgoing;
use crate::body::outgoing::excerpt::Excerpt;
use crate::call::{Call, Context};
use crate::condition::{self, Validators};
use crate::copy_source::{self, SourceName};
use crate::error::Error;
use crate::error::code::Code;
use crate::lookup::Manifest;
use crate::operation::S3Operation;
use crate::range::{self, RangeSpec};
use crate::reply::{self, Reply};
use crate::{archive, encryption, limits, parts, query};

/// A source that the user may read.
#[derive(Debug)]
pub struct CopySource {
    pub named: SourceName,
    pub bucket: Bucket,
    pub version: Version,
    /// The client's key, if the source is encrypted with one.
    pub key: Option<MasterKey>,
}

/// Finds the source, and checks the user's access to it and the request's conditions.
pub async fn find(ctx: &Context, call: &Call, own: &Bucket) -> Result<CopySource, Error> {
    let named = copy_source::source_name(call)?;
    query::version(named.version.as_deref())?;
    let actions = actions::of(S3Operation::GetObject, named.version.is_some());
    let wanted =
        Wanted { version: named.version.as_deref(), ..Wanted::of(call).with(actions, &named.key) };
    let bucket = if named.bucket == own.name {
        access::check(ctx, own, wanted).await?;
        own.clone()
    } else {
        access::reload(ctx, &named.bucket, wanted).await?
    };
    access::check_source_owner(call, &bucket)?;
    let found = access::object::find(ctx, &bucket, wanted, Manifest::LeaveOut).await;
    let mut version = match found {
        Ok(version) => version.into_version(),
        Err(error) => {
            let error = access::hide_absence(ctx, &bucket, wanted, error).await;
            return Err(explain_delete_marker(error));
        }
    };
    condition::check_copy_source(
        &call.headers,
        Validators { etag: version.etag, modified: version.modified },
    )?;
    let key = encryption::to_copy(ctx, call, &version)?;
    encryption::check_key(ctx, &version).await?;
    if let Some(body) = archive::open(ctx, call, &bucket, &named.key, &version).await? {
        version.body = body;
    }
    Ok(CopySource { named, bucket, version, key })
}

/// For a GET, a delete marker is the wrong method. For a copy it is an invalid source.
fn explain_delete_marker(error: Error) -> Error {
    if error.is(Code::MethodNotAllowed) {
        return Error::with(
            Code::InvalidRequest,
            "The source of a copy request may not specifically refer to a delete marker by version id.",
        );
    }
    error
}

impl CopySource {
    /// The bytes as a stream, which verifies every blob that is read whole.
    pub async fn stream(&self, ctx: &Arc<Context>, range: Range<u64>) -> Result<ByteStream, Error> {
        let Self { bucket, named: SourceName { key, .. }, .. } = self;
        let mut version = self.version.clone();
        let selection = PartSelection::of_range(&range);
        let offset = parts::load(ctx, bucket.id, key, &mut version, selection).await?;
        let offset = offset.ok_or_else(parts::overwritten)?;

        let read = AccessKind::read_of(&version, range.end - range.start);
        let account = ctx.read_account(bucket, key, &version);
        let excerpt = Excerpt::from_offset(bucket.id, key, (version, offset), range)?
            .opened_with(self.key.clone())
            .charged_to(account);
        ctx.log_access(&bucket.name, key, read);
        Ok(outgoing::stream(ctx, excerpt))
    }

    /// Names the copied version in the response, if S3 shows its id.
    pub fn describe(&self, answer: &mut Reply) {
        if self.bucket.versioning != Versioning::Off {
            let id = self.version.shown_id();
            reply::set_header(answer, "x-amz-copy-source-version-id", id);
        }
    }
}

/// The range of a part that is copied: `bytes=first-last` and nothing else.
pub fn part_range(call: &Call, size_bytes: u64) -> Result<Range<u64>, Error> {
    let name = "x-amz-copy-source-range";
    let range = match call.header(name).map(range::parse) {
        None => 0..size_bytes,
        Some(Some(RangeSpec::Between(first, last))) if last < size_bytes => {
            first..last.saturating_add(1)
        }
        Some(Some(RangeSpec::Between(first, last))) => {
            return Err(Error::argument(
                name,
                format!(
                    "Range specified is not valid for source object of size: {size_bytes} ({first}-{last})."
                ),
            ));
        }
        Some(Some(RangeSpec::From(_) | RangeSpec::Last(_)) | None) => {
            return Err(Error::argument(
                name,
                "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy",
            ));
        }
    };
    check_size(range.end - range.start)?;
    Ok(range)
}

/// Refuses sources above 5 GiB, S3's limit for a single copy.
pub fn check_size(size_bytes: u64) -> Result<(), Error> {
    if size_bytes > limits::PUT_BYTES_MAX {
        return Err(Error::with(
            Code::InvalidRequest,
            format!(
                "The specified copy source is larger than the maximum allowable size for a copy source: {}; copy it in parts.",
                limits::PUT_BYTES_MAX
            ),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy_source::SOURCE;
    use crate::test_support::world::World;

    #[test]
    fn sources_are_read_as_clients_write_them() {
        for (text, key, version) in [
            ("photos/a/b", "a/b", None),
            ("/photos/a%20b%2Bc", "a b+c", None),
            ("photos/a+b", "a+b", None),
            ("photos/%C3%BC?versionId=null", "ü", Some("null")),
            ("photos/what%3FversionId=x", "what?versionId=x", None),
            ("photos//lead", "/lead", None),
        ] {
            let named = copy_source::parse(text).unwrap();
            assert_eq!(
                (named.bucket.as_str(), named.key.as_str(), named.version.as_deref()),
                ("photos", key, version),
                "{text}"
            );
        }
        for bad in ["", "photos", "photos/", "/photos"] {
            assert_eq!(copy_source::parse(bad).unwrap_err().code(), "InvalidArgument", "{bad}");
        }
    }

    #[tokio::test]
    async fn an_id_of_another_store_names_no_version_here() {
        let world = World::with_bucket("photos").await;
        let copy = world.put("/photos/copy").header(SOURCE, "photos/k?versionId=nonsense");
        copy.await.refused(400, "InvalidArgument");
    }
}
