//! The few S3 requests that the simulated provider of `vaultaire dev --demo-adopt` answers. It checks no signature:
//! it listens on this machine only, and has only made-up data.

use std::collections::HashMap;
use std::convert::Infallible;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use chrono::{DateTime, Utc};
use futures::stream;
use tokio::net::TcpListener;

use super::SharedProvider;
use super::provider::{BUCKET, LOGS, Object, Provider};

type Parameters = HashMap<String, String>;

static ZEROS: [u8; 1 << 16] = [0; 1 << 16];

pub async fn serve(listener: TcpListener, provider: SharedProvider) {
    if let Err(error) =
        axum::serve(listener, axum::Router::new().fallback(answer).with_state(provider)).await
    {
        tracing::error!(%error, "the simulated provider has stopped");
    }
}

async fn answer(
    State(provider): State<SharedProvider>,
    (method, uri): (Method, Uri),
    Query(parameters): Query<Parameters>,
    body: String,
) -> Response {
    let (provider, path) = (&mut *provider.lock(), uri.path().trim_start_matches('/'));
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    let class = provider.objects.get(key).map_or("", |object| &object.class);
    let prices = provider.prices(class).requests;
    provider.bill.requests += match method {
        Method::PUT => prices.put.0,
        Method::DELETE => 0,
        _ if parameters.contains_key("list-type") => prices.list.0,
        _ => prices.get.0,
    } as f64;

    if bucket == BUCKET && parameters.contains_key("list-type") {
        provider.apply_rules();
    }

    let found = match (bucket, key) {
        (BUCKET | LOGS, "") => {
            of_bucket(provider, bucket, &parameters).map(IntoResponse::into_response)
        }
        (BUCKET, key) if parameters.contains_key("tagging") => provider
            .objects
            .get_mut(key)
            .map(|object| tagging(object, &method, body).into_response()),
        (BUCKET, key) if method.is_safe() => provider.objects.get(key).map(content),
        (LOGS, key) => provider.logs.get(key).map(|file| file.text.clone().into_response()),
        _ => None,
    };
    found.unwrap_or_else(|| {
        (StatusCode::NOT_FOUND, "<Error><Code>NoSuchKey</Code></Error>").into_response()
    })
}

/// All keys fit into one page.
fn of_bucket(provider: &Provider, bucket: &str, parameters: &Parameters) -> Option<String> {
    if parameters.contains_key("lifecycle") {
        let rule = |[key, value, class]: &[String; 3]| {
            format!(
                "<Rule><ID>vaultaire-{class}</ID><Status>Enabled</Status><Filter><Tag><Key>{key}</Key><Value>{value}</Value></Tag></Filter>\
                 <Transition><Days>30</Days><StorageClass>{class}</StorageClass></Transition></Rule>"
            )
        };
        let rules: String = provider.rules.iter().map(rule).collect();
        return Some(format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>"));
    }
    parameters.get("list-type")?;
    let prefix = parameters.get("prefix").map_or("", String::as_str);
    let objects = if bucket == LOGS { &provider.logs } else { &provider.objects };
    let entries = objects.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(key, object)| {
        let (Object { size_bytes, class, .. }, modified) = (object, modified(object).format("%Y-%m-%dT%H:%M:%S.000Z"));
        format!("<Contents><Key>{key}</Key><LastModified>{modified}</LastModified><Size>{size_bytes}</Size><StorageClass>{class}</StorageClass></Contents>")
    });
    let entries: String = entries.collect();
    Some(format!(
        "<ListBucketResult><Name>{bucket}</Name><IsTruncated>false</IsTruncated>{entries}</ListBucketResult>"
    ))
}

fn tagging(object: &mut Object, method: &Method, body: String) -> String {
    if method.is_safe() {
        return object.tagging.clone().unwrap_or_else(|| "<Tagging><TagSet/></Tagging>".to_owned());
    }
    object.tagging = (method == Method::PUT).then_some(body);
    String::new()
}

/// The content of an object: as many zero bytes as its size.
fn content(object: &Object) -> Response {
    let size_bytes = object.size_bytes;
    let headers = [
        ("content-length", size_bytes.to_string()),
        ("etag", format!("\"{size_bytes:032x}\"")),
        ("last-modified", modified(object).format("%a, %d %b %Y %H:%M:%S GMT").to_string()),
        ("x-amz-storage-class", object.class.clone()),
    ];
    let chunks = (0..size_bytes).step_by(ZEROS.len()).map(move |sent| {
        Ok::<_, Infallible>(Bytes::from_static(
            &ZEROS[..(size_bytes - sent).min(ZEROS.len() as u64) as usize],
        ))
    });
    (headers, Body::from_stream(stream::iter(chunks))).into_response()
}

fn modified(object: &Object) -> DateTime<Utc> {
    DateTime::from_timestamp(object.modified_s.cast_signed(), 0).unwrap_or_default()
}
