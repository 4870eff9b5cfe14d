//! Passes the calls of MinIO's admin API, which `mc admin` sends to the S3 port, on to the node.

use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, StatusCode};
use s3s::Body;
use vaultaire_proto::BucketName;

use crate::access;
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::interfaces::MinioAdminCall;
use crate::reply::{self, Reply};

/// Whether a request with the path of an admin call is one. The path is also that of a key in a bucket named `minio`.
pub async fn is_meant(ctx: &Context, headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).and_then(|value| value.to_str().ok());
    if agent.is_some_and(|agent| agent.contains("madmin-go")) {
        return true;
    }

    let Ok(name) = BucketName::parse("minio") else { return true };
    matches!(access::read(ctx, &name).await, Ok(None))
}

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let admin = ctx.settings.minio_admin.as_ref();
    let admin = admin.ok_or_else(|| Error::new(Code::NotImplemented))?;

    // As on the admin port, a presigned URL and temporary credentials administer nothing.
    call.identity.signer()?;
    if !call.headers.contains_key(AUTHORIZATION) || call.identity.session.is_some() {
        let message = "Access Denied: admin calls need a long-term access key, and a signature in the header.";
        return Err(Error::with(Code::AccessDenied, message));
    }

    // A newer client falls back to this version after that status.
    let path = call.object_key()?.as_str().to_owned();
    let Some(name) = path.strip_prefix("v3/") else {
        let message = "Only version 3 of the admin API is served.".to_owned();
        let code = "XMinioAdminVersionMismatch";
        return Err(Error::foreign(code, StatusCode::UPGRADE_REQUIRED, Some(message)));
    };

    let body = xml::bytes(ctx, &mut call).await?;
    let Call { query, headers, identity, address, .. } = call;
    let call = MinioAdminCall {
        name: name.to_owned(),
        query,
        body,
        access_key: identity.access_key,
        connection: address.connection,
        headers,
    };
    let (status, body) = admin.answer(call).await?;

    let mut answer = Reply::new(Body::from(body));
    *answer.status_mut() = status;
    reply::set_header(&mut answer, CONTENT_TYPE, "application/json");
    Ok(answer)
}
