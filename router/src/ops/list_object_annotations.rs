//! ListObjectAnnotations: always an empty list, since annotations are not supported. Clients request it before they
//! copy an object in parts.

use crate::access;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::lookup::Manifest;
use crate::markup::Markup;
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let key = call.object_key()?;
    access::object::named(ctx, &call, &bucket, Manifest::LeaveOut).await?;
    let mut xml = Markup::new();
    xml.open_root("ListObjectAnnotationsOutput")
        .element("Bucket", bucket.name.as_str())
        .element("Key", key.as_str())
        .element("AnnotationCount", "0")
        .close("ListObjectAnnotationsOutput");
    Ok(reply::raw_xml(xml.finish()))
}
