//! Iterates over the current objects of a bucket, one page at a time.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListObjects, ListedObject, queries};
use vaultaire_proto::{BucketId, Catalog, Consistency};

const PAGE: usize = 1000;

#[derive(Clone, Debug)]
pub struct ObjectPages {
    /// The query for the next page. `None`: the last page was read.
    next: Option<ListObjects>,
}

impl ObjectPages {
    /// All objects whose keys begin with `prefix`.
    pub fn new(bucket: BucketId, prefix: String) -> Self {
        let list = ListObjects { bucket, prefix, limit: PAGE, ..ListObjects::default() };
        Self { next: Some(list) }
    }

    /// Starts the listing after a key. An empty key skips nothing.
    pub fn after(self, after: String) -> Self {
        Self { next: self.next.map(|list| ListObjects { after, ..list }) }
    }

    /// The key after which the next page begins. `None`: there is none.
    pub fn continues_after(&self) -> Option<&str> {
        self.next.as_ref().map(|list| &*list.after)
    }

    /// The next objects, or `None` after the last.
    pub async fn next(
        &mut self,
        catalog: &dyn Catalog,
    ) -> Result<Option<Vec<ListedObject>>, Error> {
        let Some(list) = self.next.take() else { return Ok(None) };
        let page = queries::list(catalog, Consistency::Linearizable, list.clone()).await?;
        let objects: Vec<ListedObject> = page
            .items
            .into_iter()
            .filter_map(|item| match item {
                ListItem::Entry(object) => Some(object),
                ListItem::Prefix(_) => None,
            })
            .collect();
        let Some(last) = objects.last() else { return Ok(None) };
        let after = last.key.as_str().to_owned();
        self.next = page.truncated.then_some(ListObjects { after, ..list });
        Ok(Some(objects))
    }
}
