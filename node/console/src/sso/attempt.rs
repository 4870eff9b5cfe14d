//! SSO sign-ins in progress. Each has an encrypted cookie of its own, so any node can complete it and browser
//! tabs do not interfere.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use vaultaire_cluster::data_dir::secrets::generate_token;
use vaultaire_router::reply::Reply;

use crate::problem::{PageResult, Problem};
use crate::request::PageRequest;

/// A fixed set, since proxies limit the size of headers.
const COOKIES: [&str; 5] = ["company", "company-2", "company-3", "company-4", "company-5"];
const LIFETIME: Duration = Duration::from_secs(10 * 60);

/// A cookie has 4 KiB.
const TARGET_LEN_MAX: usize = 2000;

#[derive(Serialize, Deserialize)]
pub struct Attempt {
    pub state: String,
    pub nonce: String,
    pub verifier: String,
    pub to: String,
    #[serde(default)]
    began_ms: u64,
}

impl Attempt {
    pub fn new(request: &PageRequest) -> Self {
        let random = || generate_token().expose().to_owned();
        let to =
            Some(request.text("to")).filter(|to| to.len() <= TARGET_LEN_MAX).unwrap_or_default();
        Self {
            state: random(),
            nonce: random(),
            verifier: random() + &random(),
            to,
            began_ms: request.now_ms(),
        }
    }

    /// Takes an unused cookie, or that of the oldest attempt.
    pub fn store(&self, request: &PageRequest, reply: &mut Reply) -> PageResult<()> {
        let mut cookies = COOKIES;
        cookies
            .sort_by_cached_key(|cookie| Self::read(request, cookie).map(|other| other.began_ms));

        let text = serde_json::to_string(self).map_err(Problem::internal)?;
        request.set_cookie(reply, cookies[0], &text, LIFETIME);
        Ok(())
    }

    /// The attempt that the provider's redirect belongs to, and its cookie.
    pub fn find(request: &PageRequest) -> PageResult<(Self, &'static str)> {
        let mut all =
            COOKIES.into_iter().filter_map(|cookie| Some((Self::read(request, cookie)?, cookie)));
        all.find(|(attempt, _)| attempt.state == request.field("state")).ok_or_else(|| {
            Problem::forbidden("This sign-in has expired, or was started in another browser or at another address. Sign in again.")
        })
    }

    fn read(request: &PageRequest, cookie: &str) -> Option<Self> {
        serde_json::from_str(&request.cookie(cookie)?).ok()
    }
}
