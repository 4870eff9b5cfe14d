//! Checks, before a migration writes an object back to its source bucket, whether that would damage or hide an
//! object there.

use vaultaire_proto::ObjectKey;
use vaultaire_proto::catalog::{ListItem, ListObjects, queries};
use vaultaire_proto::row::migration::PendingWriteBack;
use vaultaire_storage::provider::Provider;

use super::{FRESH, MigratingBucket, Observation};
use crate::error::Error;

impl MigratingBucket {
    /// Why the source bucket cannot take the current object of a key.
    pub(super) async fn obstacle(&self, seen: &Observation) -> Result<Option<String>, Error> {
        let key = &seen.key;
        let other = self.key_at_source(key).await?;
        if other != *key {
            return Ok(Some(format!("the source takes its key for {:?}", other.as_str())));
        }

        // A moved object only returns to where it was.
        let is_moved = seen.pending_write_back.as_ref().is_some_and(|row| row.is_moved);
        let known = self.client().capabilities();
        if is_moved || !known.has_folders() {
            return Ok(None);
        }

        let has_data = seen.head.as_ref().is_some_and(|head| head.size_bytes > 0);
        if known.provider == Provider::SeaweedFs && key.as_str().ends_with('/') && has_data {
            return Ok(Some(
                "the source drops the data of a key that ends with a slash".to_owned(),
            ));
        }
        if seen.found.is_some() {
            return Ok(None);
        }

        let nested = self.nested_key(key).await?;
        Ok(nested.map(|other| format!("the source cannot keep it beside {:?}", other.as_str())))
    }

    /// A key above or below this one. MinIO would hide the lower object, and SeaweedFS would turn the
    /// upper one into a folder.
    async fn nested_key(&self, key: &ObjectKey) -> Result<Option<ObjectKey>, Error> {
        let text = key.as_str();
        let folders =
            text.match_indices('/').filter_map(|(end, _)| ObjectKey::parse(&text[..end]).ok());

        for folder in Vec::from_iter(folders) {
            let rows = self.beside(&folder, None).await?;
            if rows.head.is_some()
                || rows.pending_write_back.as_ref().is_some_and(PendingWriteBack::has_remains)
            {
                return Ok(Some(folder));
            }
        }
        if text.ends_with('/') {
            return Ok(None);
        }

        let prefix = format!("{text}/");
        let list = ListObjects { bucket: self.row.id, prefix, limit: 1, ..ListObjects::default() };
        match queries::list(&*self.ctx.catalog, FRESH, list).await?.items.pop() {
            Some(ListItem::Entry(object)) => Ok(Some(object.key)),
            Some(ListItem::Prefix(_)) | None => Ok(None),
        }
    }
}
