//! ListObjects, version 1: the next page begins after a marker that is a key.

use s3s::dto;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::{ListObjects, ListPage, ListedObject, queries};
use vaultaire_proto::row::Bucket;

use crate::call::{Call, Context};
use crate::error::Error;
use crate::headers::BUCKET_REGION;
use crate::listing::{self, Encoding};
use crate::reply::{self, Reply};
use crate::{access, acl, archive, limits};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let encoding = Encoding::of(&call)?;
    let limit = call.count("max-keys", limits::LIST_PAGE_MAX)?;
    let marker = listing::text(&call, "marker");
    let list = list_query(&call, &bucket, marker.clone(), limit);
    let (prefix, delimiter) = (list.prefix.clone(), list.delimiter.clone());
    let page = page(ctx, list).await?;
    let owner = acl::owner(ctx, bucket.owner).await?;
    let restored_at = archive::listed_at(ctx, &call);
    let contents = listing::entries(&page).map(|entry| {
        let (key, version) = (entry.key.as_str(), &entry.version);
        listing::object(key, version, encoding, Some(&owner), restored_at)
    });
    let contents: Vec<_> = contents.collect();
    // Without a delimiter S3 sends no marker, and clients use the last key.
    let next = listing::next(&page, |entry| &entry.key).0.filter(|_| !delimiter.is_empty());
    let mut answer = reply::xml(&dto::ListObjectsOutput {
        name: Some(bucket.name.as_str().to_owned()),
        // S3 does not encode the prefix here, and clients expect that.
        prefix: Some(prefix),
        marker: Some(encoding.name(&marker)),
        max_keys: listing::int(limit),
        is_truncated: Some(page.truncated),
        common_prefixes: listing::prefixes(&page, encoding),
        contents: Some(contents),
        delimiter: encoding.named(&delimiter),
        next_marker: next.map(|next| encoding.name(&next)),
        encoding_type: encoding.echo(),
        request_charged: None,
    })?;

    reply::set_header(&mut answer, BUCKET_REGION, bucket.region);
    Ok(answer)
}

/// The catalog's query for a page.
pub fn list_query(call: &Call, bucket: &Bucket, after: String, limit: usize) -> ListObjects {
    ListObjects {
        bucket: bucket.id,
        prefix: listing::text(call, "prefix"),
        delimiter: listing::text(call, "delimiter"),
        after,
        limit,
    }
}

/// Reads one page. A page of limit 0 is not truncated.
pub async fn page(ctx: &Context, list: ListObjects) -> Result<ListPage<ListedObject>, Error> {
    if list.limit == 0 {
        return Ok(ListPage { items: Vec::new(), truncated: false });
    }
    Ok(queries::list(&*ctx.catalog, Consistency::Linearizable, list).await?)
}
