//! Bucket configurations that are not supported. Reading one gives S3's answer for a bucket without
//! it, or its fixed value. Deleting one succeeds.

use http::StatusCode;

use crate::access;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::Operation;
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let absent = |code: Code| Err(Error::new(code).detail("BucketName", bucket.name.as_str()));
    match call.operation {
        Operation::GetBucketWebsite => absent(Code::NoSuchWebsiteConfiguration),
        Operation::GetBucketLogging => Ok(empty("BucketLoggingStatus")),
        Operation::GetBucketAccelerateConfiguration => Ok(empty("AccelerateConfiguration")),
        Operation::GetBucketRequestPayment => Ok(one("RequestPaymentConfiguration", |xml| {
            xml.element("Payer", "BucketOwner");
        })),
        Operation::DeleteBucketWebsite => Ok(reply::empty(StatusCode::NO_CONTENT)),
        // `s3.rs` sends no other operation here.
        _ => Err(Error::new(Code::NotImplemented)),
    }
}

fn empty(name: &str) -> Reply {
    one(name, |_| {})
}

fn one(name: &str, content: impl FnOnce(&mut Markup)) -> Reply {
    let mut xml = Markup::new();
    xml.open_root(name);
    content(&mut xml);
    xml.close(name);
    reply::raw_xml(xml.finish())
}
