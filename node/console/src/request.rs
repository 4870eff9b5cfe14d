//! A request from a browser before authentication: its query and form fields, and its encrypted cookies.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, Request};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use parking_lot::Mutex;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_router::audit::CONSOLE;
use vaultaire_router::local::LocalClient;
use vaultaire_router::reply::{Payload, Reply};

use crate::Console;
use crate::address::link;
use crate::admission::Slot;
use crate::problem::{PageResult, Problem};

const FORM_BYTES_MAX: usize = 1024 * 1024;
const FORM_WAIT_MAX: Duration = Duration::from_secs(30);

pub struct PageRequest {
    pub console: Arc<Console>,
    pub head: Parts,
    /// Keys travel in the query, since browsers change the ends of lines in forms.
    query: Vec<(String, String)>,
    pub form: Vec<(String, String)>,
    body: Mutex<Payload>,
    pub slot: Slot,
    /// The path and query of the console page that the request came from.
    pub referring_page: Option<String>,
}

impl PageRequest {
    pub fn new(console: Arc<Console>, request: Request<Payload>) -> Self {
        let (head, body) = request.into_parts();
        let query = pairs(head.uri.query().unwrap_or_default().as_bytes());
        Self {
            console,
            head,
            query,
            form: Vec::new(),
            body: Mutex::new(body),
            slot: Slot::default(),
            referring_page: None,
        }
    }

    pub async fn read_form(&mut self) -> PageResult<()> {
        if self.head.method == Method::POST
            && self.header("content-type").starts_with("application/x-www-form-urlencoded")
        {
            let read = tokio::time::timeout(
                FORM_WAIT_MAX,
                self.take_body().store_all_limited(FORM_BYTES_MAX),
            )
            .await;
            let Ok(Ok(bytes)) = read else {
                return Err(Problem::input("The form is incomplete or larger than 1 MiB."));
            };
            self.form = pairs(&bytes);
        }
        Ok(())
    }

    pub fn take_body(&self) -> Payload {
        std::mem::take(&mut self.body.lock())
    }

    pub fn path(&self) -> &str {
        self.head.uri.path()
    }

    /// Whether the query has this parameter, even without a value.
    pub fn has_parameter(&self, name: &str) -> bool {
        self.query.iter().any(|(given, _)| given == name)
    }

    /// The path with its query.
    pub fn target(&self) -> &str {
        self.head.uri.path_and_query().map_or("/", |target| target.as_str())
    }

    /// The same with other values for some fields.
    pub fn target_with(&self, changed: &[(&str, &str)]) -> String {
        let all = self.query.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let kept = all.filter(|(name, _)| changed.iter().all(|(other, _)| other != name));
        link(self.path(), &kept.chain(changed.iter().copied()).collect::<Vec<_>>())
    }

    pub fn header(&self, name: &str) -> &str {
        header(&self.head.headers, name)
    }

    /// Empty if it is absent.
    pub fn field(&self, name: &str) -> &str {
        self.fields(name).first().copied().unwrap_or_default()
    }

    pub fn fields(&self, name: &str) -> Vec<&str> {
        let named = self.form.iter().chain(&self.query).filter(|(own, _)| own == name);
        named.map(|(_, value)| value.as_str()).collect()
    }

    pub fn has(&self, name: &str) -> bool {
        !self.field(name).is_empty()
    }

    /// A field that the user has typed or pasted, trimmed and with normalized line ends.
    pub fn text(&self, name: &str) -> String {
        self.field(name).trim().replace("\r\n", "\n")
    }

    /// None: the field is empty.
    pub fn number<T: FromStr>(&self, name: &str) -> PageResult<Option<T>> {
        let text = self.text(name);
        let wrong = |_| Problem::input(format!("{text:?} is not a valid value for \"{name}\"."));
        (!text.is_empty()).then(|| text.parse().map_err(wrong)).transpose()
    }

    /// An anonymous S3 client with the address of the request's sender.
    pub fn sender(&self) -> LocalClient {
        let connection = self.head.extensions.get().copied().unwrap_or_default();
        LocalClient::new(self.console.s3.clone(), connection, &self.head.headers)
    }

    pub fn is_over_tls(&self) -> bool {
        let is_public = |url: &String| url.strip_prefix("https://") == Some(self.header("host"));
        self.sender().is_over_tls()
            || self.header("origin").starts_with("https://")
            || self.console.settings.public_url.iter().any(is_public)
    }

    pub fn now_ms(&self) -> u64 {
        self.console.admin.proposer.clock().wall().0
    }

    /// A page on another port of this host can add a cookie of the same name. Then neither counts.
    pub fn cookie(&self, purpose: &str) -> Option<String> {
        let start = format!("{}=", self.cookie_name(purpose));
        let lines = self.head.headers.get_all("cookie").into_iter();
        let all = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let own: Vec<_> =
            all.filter_map(|pair| pair.trim_ascii().strip_prefix(start.as_bytes())).collect();
        let [value] = own[..] else { return None };
        self.console.admin.cipher.decrypt_ticket(purpose, &BASE64.decode(value).ok()?)
    }

    /// `SameSite=Strict` would leave it out on the way back from an identity provider.
    pub fn set_cookie(&self, reply: &mut Reply, purpose: &str, text: &str, kept: Duration) {
        let value = BASE64.encode(self.console.admin.cipher.encrypt_ticket(purpose, text));
        let (name, secure) =
            (self.cookie_name(purpose), if self.is_over_tls() { "; Secure" } else { "" });
        let line = format!(
            "{name}={value}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax{secure}",
            kept.as_secs()
        );
        if let Ok(line) = HeaderValue::try_from(line) {
            reply.headers_mut().append("set-cookie", line);
        }
    }

    pub fn remove_cookie(&self, reply: &mut Reply, purpose: &str) {
        self.set_cookie(reply, purpose, "", Duration::ZERO);
    }

    /// Cookies ignore ports, and two clusters may share a host.
    fn cookie_name(&self, purpose: &str) -> String {
        let cluster = self.console.admin.proposer.catalog().cluster().cluster;
        format!("vaultaire-{}-{purpose}", hex::encode(&cluster.0[12..]))
    }
}

/// Empty if it is absent, or no text.
pub fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| str::from_utf8(value.as_bytes()).ok()).unwrap_or_default()
}

fn pairs(encoded: &[u8]) -> Vec<(String, String)> {
    form_urlencoded::parse(encoded).into_owned().collect()
}

/// The origin of a change, for its audit record.
pub fn caller(request: &PageRequest) -> Attribution {
    Attribution {
        via: CONSOLE.to_owned(),
        address: request.sender().address(),
        ..Attribution::default()
    }
}
