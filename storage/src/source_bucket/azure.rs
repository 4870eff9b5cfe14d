//! Makes an Azure container look like a read-only S3 source bucket (the bucket behind an adopted bucket).
//! Requests, responses and errors are translated, so that all other code deals with S3 only.
//!
//! `objects` has GET and HEAD, `lists` the lists; this file signs and sends.

pub mod objects;
mod lists;

use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use object_store::StaticCredentialProvider;
use object_store::azure::{
    AzureAccessKey, AzureAuthorizer, AzureCredential, AzureCredentialProvider,
    MicrosoftAzureBuilder, split_sas,
};
use object_store::client::HttpRequestBody;
use quick_xml::escape::escape;
use vaultaire_proto::row::source_bucket::SourceBucket;

use super::refusal::{self, SourceError};
use super::{AnswerBody, Effort, SourceClient, SourceRequest, documents, whole};
use crate::error::Source;
use crate::outbound::body::Body;
use crate::outbound::escaping::query_string;

type Answer = Response<AnswerBody>;

/// Azure's error codes, and their S3 equivalents.
const ERRORS: [(&str, StatusCode, &str); 8] = [
    ("AccountIsDisabled", StatusCode::FORBIDDEN, "AccountProblem"),
    ("AuthenticationFailed", StatusCode::FORBIDDEN, "SignatureDoesNotMatch"),
    ("BlobArchived", StatusCode::FORBIDDEN, "InvalidObjectState"),
    ("BlobNotFound", StatusCode::NOT_FOUND, "NoSuchKey"),
    ("ConditionNotMet", StatusCode::PRECONDITION_FAILED, "PreconditionFailed"),
    ("ContainerNotFound", StatusCode::NOT_FOUND, "NoSuchBucket"),
    ("InvalidRange", StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange"),
    ("ServerBusy", StatusCode::SERVICE_UNAVAILABLE, "SlowDown"),
];

/// The secret is the account's key or a shared access signature. Without one, the machine's identity is used.
pub(super) fn credentials(
    source_bucket: &SourceBucket,
    secret: Option<&str>,
) -> Result<AzureCredentialProvider, Source> {
    let credential =
        match secret {
            Some(token) if token.contains("sig=") => AzureCredential::SASToken(split_sas(token)?),
            Some(key) => AzureCredential::AccessKey(AzureAccessKey::try_new(key).map_err(
                |_| "the secret is neither an account key nor a shared access signature",
            )?),
            None => {
                let builder =
                    MicrosoftAzureBuilder::from_env().with_account(&source_bucket.azure_account);
                return Ok(Arc::clone(
                    builder.with_container_name(&source_bucket.name).build()?.credentials(),
                ));
            }
        };
    Ok(Arc::new(StaticCredentialProvider::new(credential)))
}

/// A request without its body.
struct Read<'a> {
    method: Method,
    key: &'a str,
    query: Vec<(&'a str, &'a str)>,
    headers: HeaderMap,
}

#[derive(Clone, Copy)]
pub(super) struct Container<'a> {
    pub client: &'a SourceClient,
    pub credentials: &'a AzureCredentialProvider,
    pub effort: Effort,
}

impl Container<'_> {
    /// Returns the response that S3 would send, errors included.
    pub async fn answer(self, request: SourceRequest<'_>) -> Result<Answer, SourceError> {
        let SourceRequest { method, key, query, headers, .. } = request;
        let request = Read { method, key, query, headers };
        let has = |wanted: &str| request.query.iter().any(|(name, _)| *name == wanted);
        let is_about_all = |allowed: fn(&(&str, &str)) -> bool| request.query.iter().all(allowed);
        match (request.method.is_safe(), request.key) {
            (true, "") if is_about_all(|(name, _)| lists::PARAMETERS.contains(name)) => {
                lists::answer(self, &request).await
            }
            (true, "") if has("versioning") => {
                Ok(document("<VersioningConfiguration/>".to_owned()))
            }
            (true, key) if !key.is_empty() && is_ambiguous(key) => Ok(error(
                StatusCode::NOT_FOUND,
                "NoSuchKey",
                "Azure would interpret this key as a different key.",
            )),
            (true, key) if !key.is_empty() && has("tagging") => self.tags(key).await,
            (true, key) if !key.is_empty() && is_about_all(objects::is_known) => {
                objects::answer(self, &request).await
            }
            _ => Ok(error(
                StatusCode::NOT_IMPLEMENTED,
                "NotImplemented",
                "The bucket is an Azure container, which supports only reading objects and tags, and listing.",
            )),
        }
    }

    async fn tags(self, key: &str) -> Result<Answer, SourceError> {
        let answer = self.send(Method::GET, key, &[("comp", "tags")], HeaderMap::new()).await?;
        if !answer.status().is_success() {
            return Ok(answer);
        }
        let tags = documents::tags(without_mark(&whole(answer.into_body()).await?))?.into_iter();
        let tags = tags.map(|(key, value)| {
            format!("<Tag>{}{}</Tag>", element("Key", &key), element("Value", &value))
        });
        Ok(document(format!("<Tagging><TagSet>{}</TagSet></Tagging>", String::from_iter(tags))))
    }

    /// Returns Azure's own answer, or its error as one of S3.
    async fn send(
        self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
        headers: HeaderMap,
    ) -> Result<Answer, SourceError> {
        let credential =
            self.credentials.get_credential().await.map_err(|error| refusal::keyless(&error))?;
        let signed = self.signed(&credential, method, (key, query), headers);
        let signed = signed.map_err(|error| SourceError::Unsendable(error.to_string()))?;
        let answer =
            self.client.transmit(signed.map(|_| Body::Bytes(Bytes::new())), self.effort).await?;
        let (status, code) = (answer.status(), answer.headers().get("x-ms-error-code"));
        let Some(code) =
            code.and_then(|code| code.to_str().ok()).filter(|_| status.as_u16() >= 400)
        else {
            return Ok(answer);
        };
        // Azure's messages reveal details of the cluster's signature, so only the code is passed on.
        let message = format!("Azure answers {code}.");
        Ok(match ERRORS.into_iter().find(|(known, ..)| *known == code) {
            Some((_, status, code)) => error(status, code, &message),
            None if status == StatusCode::UNAUTHORIZED => {
                error(StatusCode::FORBIDDEN, "InvalidToken", &message)
            }
            None if status == StatusCode::FORBIDDEN => error(status, "AccessDenied", &message),
            None => error(status, "InvalidRequest", &message),
        })
    }

    fn signed(
        self,
        credential: &AzureCredential,
        method: Method,
        (key, query): (&str, &[(&str, &str)]),
        headers: HeaderMap,
    ) -> Result<Request<HttpRequestBody>, Source> {
        let SourceBucket { url, azure_account: account, .. } = self.client.source_bucket();
        // An emulator has the account in its path.
        let has_account =
            url.parse::<Uri>()?.host().is_some_and(|host| host.starts_with(&format!("{account}.")));
        let mut url = if has_account { url.clone() } else { format!("{url}/{account}") };
        url.extend(["/", &self.client.place_of(key), &query_string(query)]);
        let mut request =
            Request::builder().method(method).uri(url).body(HttpRequestBody::empty())?;
        *request.headers_mut() = headers;
        AzureAuthorizer::new(credential, account).try_authorize(&mut request)?;
        Ok(request)
    }
}

/// Azure treats a backslash as a slash, and drops trailing dots from each segment. Permissions are checked
/// for the key as it was sent, so such a key could reach an object that its sender may not read.
fn is_ambiguous(key: &str) -> bool {
    key.contains('\\') || key.split('/').any(|part| part.ends_with('.'))
}

/// Azure's documents begin with a byte order mark.
fn without_mark(document: &[u8]) -> &[u8] {
    document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document)
}

fn element(name: &str, text: &str) -> String {
    format!("<{name}>{}</{name}>", escape(text))
}

fn document(text: String) -> Answer {
    let bytes = Bytes::from(format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{text}"));
    let length = bytes.len();
    let mut answer: Answer = Response::new(Box::pin(stream::iter([Ok(bytes)])));
    answer.headers_mut().insert("content-length", length.into());
    answer.headers_mut().insert("content-type", http::HeaderValue::from_static("application/xml"));
    answer
}

fn error(status: StatusCode, code: &str, message: &str) -> Answer {
    let mut answer = document(format!(
        "<Error>{}{}</Error>",
        element("Code", code),
        element("Message", message)
    ));
    *answer.status_mut() = status;
    answer
}
