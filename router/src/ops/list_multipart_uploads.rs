//! ListMultipartUploads: uploads that were neither completed nor aborted.

use std::collections::btree_map::{BTreeMap, Entry};

use s3s::dto;
use vaultaire_proto::catalog::{ListPage, ListUploads, ListedUpload, queries};
use vaultaire_proto::{Consistency, UploadId};

use crate::call::{Call, Context};
use crate::error::Error;
use crate::listing::{self, Encoding};
use crate::reply::{self, Reply};
use crate::{access, acl, checksum, headers, http_date, limits};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let encoding = Encoding::of(&call)?;
    let limit = call.count("max-uploads", limits::LIST_PAGE_MAX)?;
    let key_marker = listing::text(&call, "key-marker");
    // S3 ignores an upload marker without its key.
    let marker_text = call
        .query
        .get("upload-id-marker")
        .filter(|text| !text.is_empty() && !key_marker.is_empty());
    let upload_marker = marker_text.map(UploadId::parse).transpose();
    let list = ListUploads {
        bucket: bucket.id,
        prefix: listing::text(&call, "prefix"),
        delimiter: listing::text(&call, "delimiter"),
        key_marker: key_marker.clone(),
        upload_marker: upload_marker
            .map_err(|_| Error::argument("upload-id-marker", "Invalid uploadId marker"))?,
        limit,
    };
    let (prefix, delimiter) = (list.prefix.clone(), list.delimiter.clone());
    let page = page(ctx, list).await?;
    let (mut owners, mut uploads) = (BTreeMap::new(), Vec::new());
    for listed in listing::entries(&page) {
        let owner = match owners.entry(listed.upload.owner) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(acl::owner(ctx, listed.upload.owner).await?),
        };
        uploads.push(line(listed, encoding, owner));
    }
    let (next_key, last) = next(&page);
    reply::xml(&dto::ListMultipartUploadsOutput {
        bucket: Some(bucket.name.as_str().to_owned()),
        common_prefixes: listing::prefixes(&page, encoding),
        delimiter: encoding.named(&delimiter),
        encoding_type: encoding.echo(),
        is_truncated: Some(page.truncated),
        key_marker: Some(encoding.name(&key_marker)),
        max_uploads: listing::int(limit),
        next_key_marker: Some(encoding.name(&next_key.unwrap_or_default())),
        next_upload_id_marker: Some(last.map(|listed| listed.id.to_string()).unwrap_or_default()),
        prefix: Some(encoding.name(&prefix)),
        request_charged: None,
        upload_id_marker: Some(marker_text.unwrap_or_default().to_owned()),
        uploads: Some(uploads),
    })
}

/// Unlike in other listings, AWS sends the markers on the last page too.
fn next(page: &ListPage<ListedUpload>) -> (Option<String>, Option<&ListedUpload>) {
    if page.truncated {
        return listing::next(page, |listed| &listed.key);
    }

    let last = listing::entries(page).last();
    (last.map(|listed| listed.key.as_str().to_owned()), last)
}

/// Reads one page. A page of limit 0 is not truncated.
pub async fn page(ctx: &Context, list: ListUploads) -> Result<ListPage<ListedUpload>, Error> {
    if list.limit == 0 {
        return Ok(ListPage { items: Vec::new(), truncated: false });
    }
    Ok(queries::list_uploads(&*ctx.catalog, Consistency::Linearizable, list).await?)
}

fn line(listed: &ListedUpload, encoding: Encoding, owner: &dto::Owner) -> dto::MultipartUpload {
    let sum = listed.upload.checksum;
    let class = headers::shown_class(&listed.upload.attributes.storage_class).to_owned();
    dto::MultipartUpload {
        checksum_algorithm: sum
            .map(|(sum, _)| dto::ChecksumAlgorithm::from_static(checksum::name(sum))),
        checksum_type: sum
            .map(|(_, scope)| dto::ChecksumType::from_static(checksum::scope_name(scope))),
        initiated: Some(http_date::timestamp(listed.upload.created)),
        initiator: Some(dto::Initiator {
            display_name: owner.display_name.clone(),
            id: owner.id.clone(),
        }),
        key: Some(encoding.name(listed.key.as_str())),
        owner: Some(owner.clone()),
        storage_class: Some(dto::StorageClass::from(class)),
        upload_id: Some(listed.id.to_string()),
    }
}
