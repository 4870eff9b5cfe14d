//! What every request to the console passes. A website that somebody visits while signed in can neither
//! read nor press anything here, be it a page in a bucket on the next port.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Request, StatusCode};
use futures::future::BoxFuture;
use vaultaire_router::reply::{Payload, Reply, set_header};
use vaultaire_router::server::Responder;

use crate::html::frame;
use crate::problem::{Outcome, Problem};
use crate::request::{PageRequest, header};
use crate::routes::{self, Route};
use crate::{Console, session};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; media-src 'self'; \
    connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

pub const PAGES_AT_ONCE: usize = 32;
const PAGE_MAX: Duration = Duration::from_secs(60);

pub struct Front(pub Arc<Console>);

impl Responder for Front {
    fn respond(&self, request: Request<Payload>) -> BoxFuture<'static, Reply> {
        let mut request = PageRequest::new(Arc::clone(&self.0), request);
        Box::pin(async move {
            let outcome = answer(&mut request).await;
            let mut reply =
                outcome.unwrap_or_else(|problem| frame::refusal(&request, None, &problem));
            set_header(&mut reply, "cross-origin-resource-policy", "same-origin");
            set_header(&mut reply, "cross-origin-opener-policy", "same-origin");
            guarded(reply)
        })
    }
}

async fn answer(request: &mut PageRequest) -> Outcome {
    if let Some(asset) = frame::asset(request.path().trim_start_matches('/')) {
        return Ok(asset);
    }
    let route = routes::find(&request.head.method, request.path())
        .ok_or_else(|| Problem::absent("There is no such page."))?;
    let public_url = request.console.settings.public_url.as_deref();
    let is_pressed = !request.head.method.is_safe() && !matches!(route, Route::Program(_));
    if is_pressed && !is_from_here(&request.head.headers, public_url) {
        return Err(Problem::forbidden(
            "This was sent by another website, so nothing was done. Behind a proxy, set `public_url` in `[http]` to the address in your browser.",
        ));
    }
    request.read_form().await?;
    match route {
        Route::Open(page) | Route::Program(page) => page(request).await,
        Route::SignedIn(page) => {
            let Some(visit) = session::resume(request).await? else {
                return Ok(session::ask_to_sign_in(request));
            };
            Ok(bounded(request, page(&visit))
                .await
                .unwrap_or_else(|problem| frame::refusal(request, Some(&visit.person), &problem)))
        }
    }
}

/// A change is never cut off, and a download has its turn only until it begins.
async fn bounded(request: &PageRequest, page: BoxFuture<'_, Outcome>) -> Outcome {
    if !request.head.method.is_safe() {
        return page.await;
    }
    let in_turn = async {
        let _turn = request.console.page_turns.acquire().await;
        page.await
    };
    let late = |_| {
        Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "This page took more than a minute. Try it again, or on another node.",
        )
    };
    tokio::time::timeout(PAGE_MAX, in_turn).await.map_err(late)?
}

/// Adds the headers that every answer has, unless it has its own.
pub fn guarded(mut reply: Reply) -> Reply {
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        reply.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    reply
}

/// Browsers send `Sec-Fetch-Site` only over TLS and to their own machine.
fn is_from_here(headers: &HeaderMap, public_url: Option<&str>) -> bool {
    match (header(headers, "sec-fetch-site"), header(headers, "origin")) {
        ("", origin) => {
            Some(origin) == public_url
                || origin.split_once("://").is_some_and(|(_, host)| host == header(headers, "host"))
        }
        (site, _) => site == "same-origin",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_pages_may_press_anything() {
        for (site, origin, is_own) in [
            ("same-origin", "https://proxy.example", true),
            ("same-site", "http://node:9002", false),
            ("cross-site", "https://storage.example", false),
            ("", "http://node:9002", true),
            ("", "https://storage.example", true),
            ("", "http://node:9000", false),
            ("", "null", false),
            ("", "", false),
        ] {
            let pairs = [("sec-fetch-site", site), ("origin", origin), ("host", "node:9002")];
            let headers =
                pairs.map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_static(value)));
            assert_eq!(
                is_from_here(&HeaderMap::from_iter(headers), Some("https://storage.example")),
                is_own,
                "{site} {origin}"
            );
        }
    }
}
