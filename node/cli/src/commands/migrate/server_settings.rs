//! Detects the settings of the source that apply to the whole server, and that no bucket's documents show: its
//! default for cross-origin requests, and its KMS keys.

use std::collections::BTreeSet;

use reqwest::header::{ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_METHOD};
use reqwest::header::{HeaderValue, ORIGIN};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_storage::provider::Provider;
use vaultaire_storage::source_bucket::SourceRequest;

use super::Args;
use super::session::Session;
use super::source::{BucketAtSource, required};
use crate::client::{Client, refused};

/// No allowlist has this origin, so a server that accepts it accepts all.
const ANY_ORIGIN: &str = "https://migration.invalid";

/// The patterns with a scheme make responses name the origin, which requests with credentials need.
const ALLOW_ALL_ORIGINS: &str = "<CORSConfiguration><CORSRule>\
    <AllowedOrigin>https://*</AllowedOrigin><AllowedOrigin>http://*</AllowedOrigin>\
    <AllowedOrigin>*</AllowedOrigin><AllowedHeader>*</AllowedHeader>\
    <AllowedMethod>GET</AllowedMethod><AllowedMethod>HEAD</AllowedMethod>\
    <AllowedMethod>PUT</AllowedMethod><AllowedMethod>POST</AllowedMethod>\
    <AllowedMethod>DELETE</AllowedMethod>\
    <ExposeHeader>ETag</ExposeHeader><ExposeHeader>Date</ExposeHeader>\
    <ExposeHeader>Location</ExposeHeader><ExposeHeader>Accept-Ranges</ExposeHeader>\
    <ExposeHeader>Content-Range</ExposeHeader><ExposeHeader>Content-Encoding</ExposeHeader>\
    <ExposeHeader>Content-Disposition</ExposeHeader><ExposeHeader>Retry-After</ExposeHeader>\
    <ExposeHeader>x-amz-bucket-region</ExposeHeader><ExposeHeader>x-amz-request-id</ExposeHeader>\
    <ExposeHeader>x-amz-version-id</ExposeHeader><ExposeHeader>x-amz-delete-marker</ExposeHeader>\
    </CORSRule></CORSConfiguration>";

const KEY_LIST_BYTES_MAX: usize = 1 << 20;

/// The CORS rules that are in effect at the source.
pub struct Cors {
    /// Empty: there are none that can be detected.
    pub xml: String,
    pub note: Option<&'static str>,
}

#[derive(Deserialize)]
struct ListedKey {
    name: String,
}

pub async fn cors(source: &BucketAtSource, args: &Args) -> Result<Cors, Error> {
    let xml = required(source, "cors").await?;
    let is_minio = source.capabilities().provider == Provider::Minio || args.has_minio_files();
    if !xml.is_empty() || !is_minio {
        return Ok(Cors { xml, note: None });
    }

    if allows_all_origins(source).await? {
        return Ok(Cors { xml: ALLOW_ALL_ORIGINS.to_owned(), note: None });
    }
    let note = "the source allows cross-origin requests from some origins at most, which cannot be \
                detected; if browsers use the bucket, set its CORS rules or s3.cors_origins before \
                you switch the endpoint";
    Ok(Cors { xml, note: Some(note) })
}

async fn allows_all_origins(source: &BucketAtSource) -> Result<bool, Error> {
    let mut request = SourceRequest { method: Method::OPTIONS, ..SourceRequest::default() };
    request.headers.insert(ORIGIN, HeaderValue::from_static(ANY_ORIGIN));
    request.headers.insert(ACCESS_CONTROL_REQUEST_METHOD, HeaderValue::from_static("PUT"));

    match source.client.send(request).await {
        Ok(answer) => {
            let allowed = answer.headers().get(ACCESS_CONTROL_ALLOW_ORIGIN);
            Ok(allowed.is_some_and(|origin| origin == ANY_ORIGIN || origin == "*"))
        }
        // A proxy refuses in any way it likes. Another request tells that from an outage.
        Err(_) => required(source, "cors").await.map(|_| false),
    }
}

/// The names of MinIO's KMS keys that the cluster has never had. The error is a note.
pub async fn missing_kms_keys(
    session: &Session,
    ring: &admin::GetKeyRingResponse,
) -> Result<BTreeSet<String>, String> {
    let query = vec![("pattern", "*")];
    let listing = session.source.minio_document("kms/v1/key/list", query, KEY_LIST_BYTES_MAX).await;

    let keys = match listing {
        // The server has no KMS.
        Err(error) if error.has_status(StatusCode::NOT_IMPLEMENTED) => Ok(None),
        Err(error) => Err(format!("the source {error}")),
        Ok(json) => serde_json::from_slice::<Option<Vec<ListedKey>>>(&json)
            .map_err(|error| error.to_string()),
    };
    let keys = keys.map_err(|why| {
        format!(
            "MinIO's KMS keys cannot be listed ({why}). Uploads that name one fail after the \
             cutover, unless you first create a key of that name with `vaultaire encryption key \
             create`"
        )
    })?;

    let names = keys.into_iter().flatten().map(|key| key.name);
    Ok(names.filter(|name| ring.named.iter().all(|key| key.name != *name)).collect())
}

/// Returns a note if the cluster refuses the key.
pub async fn create_kms_key(client: &Client, name: &str) -> Result<Option<String>, Error> {
    let ring = client.call(admin::GetKeyRingRequest {}).await?;
    if ring.named.iter().any(|key| key.name == name) {
        return Ok(None);
    }

    let request = admin::CreateNamedKeyRequest { name: name.to_owned(), manager: None };
    let refusals = [Code::InvalidArgument, Code::FailedPrecondition, Code::PermissionDenied];
    match client.try_call(&request).await {
        Ok(_) => Ok(None),
        Err(status) if refusals.contains(&status.code()) => Ok(Some(format!(
            "uploads that name the KMS key {name:?} fail after the cutover, because the key cannot \
             be created: {}",
            status.message()
        ))),
        Err(status) => Err(refused(status)),
    }
}
