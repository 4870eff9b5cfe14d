//! The entry point of every console request: routing, concurrency limits, the session check and security headers.
//! It prevents cross-site requests: another website that a signed-in user visits can neither read nor change anything
//! here, even if it is served from a bucket on another port of the same host.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue, Method, Request, Uri};
use futures::future::BoxFuture;
use vaultaire_router::reply::{Payload, Reply, set_header};
use vaultaire_router::server::Responder;

use crate::html::frame;
use crate::person::ClusterRight;
use crate::problem::{PageResult, Problem};
use crate::request::{PageRequest, header};
use crate::routes::{self, Page, Route};
use crate::{Console, session};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; media-src 'self'; \
    connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

pub struct Front(pub Arc<Console>);

impl Responder for Front {
    fn respond(&self, request: Request<Payload>) -> BoxFuture<'static, Reply> {
        let mut request = PageRequest::new(Arc::clone(&self.0), request);
        request.referring_page = referring_page(&request);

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

fn referring_page(request: &PageRequest) -> Option<String> {
    let from = request.header("referer").parse::<Uri>().ok()?;
    routes::find(&Method::GET, from.path())?;
    Some(from.path_and_query()?.to_string())
}

async fn answer(request: &mut PageRequest) -> PageResult {
    if let Some(asset) = frame::asset(request.path().trim_start_matches('/')) {
        return Ok(asset);
    }
    let route = routes::find(&request.head.method, request.path())
        .ok_or_else(|| Problem::absent("There is no such page."))?;
    let public_url = request.console.settings.public_url.as_deref();
    let is_pressed = !request.head.method.is_safe() && !matches!(route, Route::Program(_));
    if is_pressed && !is_from_here(&request.head.headers, public_url) {
        return Err(Problem::forbidden(
            "This request came from another website and was refused. Behind a proxy, set `public_url` in `[http]` to the address in your browser.",
        ));
    }
    request.read_form().await?;

    let request = &*request;
    let limits = &request.console.limits;
    let (page, right) = match route {
        // The handler applies its own limit, so that a refusal is JSON too.
        Route::Program(page) => return page(request).await,
        Route::Open(page) => return limits.sign_ins.run(&request.slot, page(request)).await,
        Route::SignedIn(page) => (page, ClusterRight::None),
        Route::Operator(page) => (page, ClusterRight::Operate),
    };

    let limit = if request.head.method.is_safe() {
        &limits.pages
    } else if routes::BULK.contains(&request.path()) {
        &limits.bulk
    } else {
        &limits.changes
    };
    limit.run(&request.slot, signed_in(request, page, right)).await
}

async fn signed_in(request: &PageRequest, page: Page, right: ClusterRight) -> PageResult {
    let Some(visit) = session::resume(request).await? else {
        return Ok(session::ask_to_sign_in(request));
    };

    let outcome = match visit.require(right) {
        Ok(()) => page(&visit).await,
        Err(problem) => Err(problem),
    };
    Ok(outcome.unwrap_or_else(|problem| frame::refusal(request, Some(&visit.person), &problem)))
}

/// Adds the security headers that every response has, unless it has set them itself.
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
