//! Connects `object_store` to a cloud endpoint. It records the status and error code of each response in
//! `outbound::observe`, because the library's own errors hide them.

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};

use crate::backends::cloud::client::Http;
use crate::backends::cloud::late;
use crate::failure::{Verdict, element};
use crate::outbound::client::Retried;
use crate::outbound::observe::{NoCredentials, note};

/// Gives the library clients to send its requests with, whose responses are recorded.
#[derive(Clone, Debug)]
pub struct Connector {
    http: Http,
    host: String,
}

impl Connector {
    /// Only responses from the endpoint's host concern blobs. Other hosts issue credentials.
    pub fn new(endpoint: &str, http: Http) -> Self {
        let host = endpoint.parse::<http::Uri>().ok();
        let host = host.as_ref().and_then(http::Uri::host).unwrap_or_default().to_owned();
        Self { http, host }
    }

    /// The client for requests to the store.
    pub fn store(&self) -> HttpClient {
        self.observer(false)
    }

    fn observer(&self, allows_http: bool) -> HttpClient {
        let Self { http, host } = self.clone();
        HttpClient::new(Observer { http, host, allows_http })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library enables plain HTTP when it requests credentials from the instance metadata service.
        let allow_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        Ok(self.observer(allow_http.as_deref() == Some("true")))
    }
}

#[derive(Debug)]
struct Observer {
    http: Http,
    host: String,
    /// Whether credentials may be requested over plain HTTP.
    allows_http: bool,
}

impl Observer {
    /// Asks another host for credentials. Its refusal says nothing about a blob.
    async fn ask_for_credentials(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_machine = self.allows_http && request.uri().scheme_str() == Some("http");
        let client = if is_machine { &self.http.machine } else { &self.http.credentials };
        let response = client.execute(request).await;
        let why = match &response {
            Ok(response) => match response.status().as_u16() {
                200..=299 => None,
                408 | 429 => Some(NoCredentials::Unavailable),
                400..=499 => Some(NoCredentials::Unset),
                _ => Some(NoCredentials::Unavailable),
            },
            Err(_) => Some(NoCredentials::Unavailable),
        };
        note(|seen| seen.no_credentials = why);
        response
    }
}

#[async_trait]
impl HttpService for Observer {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !request.uri().host().is_some_and(|host| host.eq_ignore_ascii_case(&self.host)) {
            return self.ask_for_credentials(request).await;
        }
        note(|seen| {
            (seen.status, seen.code, seen.message, seen.region) = (None, None, None, None);
            if std::mem::take(&mut seen.awaits_retry) {
                request.extensions_mut().insert(Retried);
            }
        });
        let is_document = late::is_answered_by_document(&request);
        let response = self.http.store.execute(request).await.inspect_err(note_no_response)?;
        let status = response.status();
        // Redirections lead to other regions, and requests are signed for one.
        let is_error = !status.is_success() && !status.is_informational();
        let may_be_late = status.is_success() && is_document;
        if !is_error && !may_be_late {
            return Ok(response);
        }
        note(|seen| seen.status = is_error.then_some(status.as_u16()));
        let (mut parts, body) = response.into_parts();
        let header = |name| parts.headers.get(name)?.to_str().ok().map(str::to_owned);
        let (region, azure_code) = (header("x-amz-bucket-region"), header("x-ms-error-code"));
        note(|seen| seen.region = region);
        let document = body.bytes().await.inspect_err(note_no_response)?;
        let is_late = !is_error && late::is_error(&document);
        if is_error || is_late {
            let code = azure_code.or_else(|| element(&document, "Code"));
            let message = element(&document, "Message");
            if is_late {
                parts.status = late::status(code.as_deref());
            }
            let verdict = Verdict::of_response(parts.status, code.as_deref());
            let status = parts.status.as_u16();
            note(|seen| {
                seen.awaits_retry = verdict != Verdict::Final;
                seen.status = Some(status);
                seen.code = code;
                seen.message = message;
                seen.may_have_acted |= match status {
                    // A 503 means that nothing was done, unless it was reported in the body of a 200 response.
                    503 => is_late,
                    // Not implemented.
                    501 => false,
                    408 | 500..=599 => true,
                    _ => false,
                };
            });
        }
        Ok(HttpResponse::from_parts(parts, document.into()))
    }
}

fn note_no_response(error: &HttpError) {
    note(|seen| {
        seen.awaits_retry = true;
        // Without a connection nothing was sent.
        seen.may_have_acted |= error.kind() != HttpErrorKind::Connect;
    });
}
