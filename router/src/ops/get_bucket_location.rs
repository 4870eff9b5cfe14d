//! GetBucketLocation. As at AWS, the location of a bucket in us-east-1 is empty.

use crate::access;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::markup::{Markup, NAMESPACE};
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;

    // Scripts match this short document as text, so it has AWS's exact form.
    let mut xml = Markup::new();
    if bucket.region == "us-east-1" {
        xml.verbatim(&format!("<LocationConstraint xmlns=\"{NAMESPACE}\"/>"));
    } else {
        xml.open_root("LocationConstraint").text(&bucket.region).close("LocationConstraint");
    }

    Ok(reply::raw_xml(xml.finish()))
}
