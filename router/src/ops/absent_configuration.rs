//! The GET operations of bucket configurations that are not supported. Each returns S3's response for a bucket
//! without that configuration, or its fixed value.

use crate::access;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::fixed_configuration::{self, ACCELERATION};
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    match call.operation {
        S3Operation::GetBucketLogging => Ok(empty("BucketLoggingStatus")),
        S3Operation::GetBucketAccelerateConfiguration => {
            let is_suspended =
                fixed_configuration::is_switched_off(ctx, &bucket, ACCELERATION).await?;
            Ok(one("AccelerateConfiguration", |xml| {
                if is_suspended {
                    xml.element("Status", "Suspended");
                }
            }))
        }
        S3Operation::GetBucketRequestPayment => Ok(one("RequestPaymentConfiguration", |xml| {
            xml.element("Payer", "BucketOwner");
        })),
        // `ops.rs` sends no other operation here.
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
