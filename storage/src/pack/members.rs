//! A backend wrapper that serves each small blob in a tier pack (a member) as a byte range of that pack, so
//! that readers need not know about packs. Listings show only whole packs, and only those can be deleted.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use vaultaire_proto::BackendKey;
use vaultaire_proto::id::form::Extent;

use super::label_range;
use crate::backend::{
    Backend, BlobAttributes, BlobDescription, BlobInfo, BlobReader, RestoreOrder, RestoreStatus,
    StoredBlob, collect, one_chunk_stream, resolve_range,
};
use crate::error::Error;
use crate::layer::Layer;

#[derive(Debug)]
pub struct PackMembers(pub Arc<dyn Backend>);

impl PackMembers {
    async fn read(
        &self,
        (pack, extent): (BackendKey, Extent),
        range: Option<Range<u64>>,
    ) -> Result<BlobReader, Error> {
        let (offset, size_bytes) = (u64::from(extent.offset), u64::from(extent.size_bytes));
        let range = resolve_range(range, size_bytes)?;
        if range.is_empty() {
            self.0.head(&pack).await?;
            return Ok(BlobReader { size_bytes, range, stream: one_chunk_stream(Bytes::new()) });
        }
        let wanted = offset + range.start..offset + range.end;
        match self.0.get(&pack, Some(wanted.clone())).await {
            Ok(read) if read.range == wanted => {
                Ok(BlobReader { size_bytes, range, stream: read.stream })
            }
            Ok(_) | Err(Error::RangeNotSatisfiable { .. }) => {
                let subject = format!("{pack} on backend {}", self.0.name());
                Err(Error::Corrupt {
                    subject,
                    reason: "the pack ends before its member".to_owned(),
                })
            }
            Err(error) => Err(error),
        }
    }
}

#[async_trait]
impl Layer for PackMembers {
    fn inner(&self) -> &dyn Backend {
        &*self.0
    }

    /// Written without `async`, so that reads of other blobs do not pay for one more future.
    fn get<'this, 'key, 'answer>(
        &'this self,
        key: &'key BackendKey,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'answer, Result<BlobReader, Error>>
    where
        'this: 'answer,
        'key: 'answer,
        Self: 'answer,
    {
        match key.in_pack() {
            Some(place) => Box::pin(self.read(place, range)),
            None => self.0.get(key, range),
        }
    }

    async fn head(&self, key: &BackendKey) -> Result<BlobInfo, Error> {
        let Some((pack, extent)) = key.in_pack() else { return self.0.head(key).await };
        let Range { start, end } = extent.range();
        Ok(BlobInfo { size_bytes: self.0.head(&pack).await?.size_bytes.clamp(start, end) - start })
    }

    async fn describe(&self, key: &BackendKey) -> Result<BlobDescription, Error> {
        let Some((pack, extent)) = key.in_pack() else { return self.0.describe(key).await };
        let after = self.0.get(&pack, Some(label_range(extent))).await?;
        let attributes = super::attributes(&collect(after.stream).await?).unwrap_or_default();
        Ok(BlobDescription { attributes, written: self.0.describe(&pack).await?.written })
    }

    async fn copy(
        &self,
        from: &BackendKey,
        to: &BackendKey,
        attributes: &BlobAttributes,
    ) -> Result<StoredBlob, Error> {
        let Some(place) = from.in_pack() else { return self.0.copy(from, to, attributes).await };
        let member = self.read(place, None).await?;
        self.0.put(to, attributes, Some(member.size_bytes), member.stream).await
    }

    async fn restore(&self, key: &BackendKey, order: RestoreOrder) -> Result<RestoreStatus, Error> {
        self.0.restore(key.in_pack().as_ref().map_or(key, |(pack, _)| pack), order).await
    }

    /// Does nothing for a member, since others in its pack may still be read. Archives that need this call get
    /// no packs.
    async fn end_restore(&self, key: &BackendKey) -> Result<(), Error> {
        match key.in_pack() {
            Some(_) => Ok(()),
            None => self.0.end_restore(key).await,
        }
    }
}
