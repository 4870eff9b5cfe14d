//! `/graphql`, as <https://graphql.github.io/graphql-over-http> specifies it. It executes nothing itself.
//!
//! Another website cannot query on a visitor's behalf, even with GET: the endpoint ignores cookies,
//! and sends no challenge that would make a browser remember a key.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use serde_json::{Map, Value, json};
use vaultaire_router::reply::set_header;

use crate::html::frame;
use crate::pages::ask::media_type::MediaType;
use crate::pages::ask::{QUESTION_BYTES_MAX, answer, not_built, too_long};
use crate::problem::{PageResult, Problem};
use crate::query_types::{Answer, AnswerKind, Question};
use crate::request::PageRequest;
use crate::session;

const ARRIVAL_MAX: Duration = Duration::from_secs(30);

const EXPECTED_BODY: &str =
    r#"Send JSON such as {"query": "{ buckets { name } }"}, with Content-Type: application/json"#;

pub async fn serve(request: &PageRequest) -> PageResult {
    let negotiated = MediaType::negotiate(&request.head.headers);
    let media_type = negotiated.unwrap_or(MediaType::Json);

    let outcome = if negotiated.is_some() {
        request.console.limits.queries.run(&request.slot, execute(request, media_type)).await
    } else {
        Err(Problem::new(
            StatusCode::NOT_ACCEPTABLE,
            "`Accept` must allow application/graphql-response+json or application/json.",
        ))
    };
    let (status, body) = match outcome {
        Ok(Answer { kind, body }) => (status_of(kind, &request.head.method, media_type), body),
        Err(problem) => {
            (problem.status, json!({ "errors": [{ "message": problem.message }] }).to_string())
        }
    };

    let mut reply = frame::with_status(status, frame::plain(body));
    set_header(&mut reply, "content-type", media_type.content_type());
    set_header(&mut reply, "vary", "accept");
    if status == StatusCode::METHOD_NOT_ALLOWED {
        set_header(&mut reply, "allow", "POST");
    }
    Ok(reply)
}

pub async fn refuse_method(_: &PageRequest) -> PageResult {
    let body = json!({ "errors": [{ "message": "Send a query with GET or POST." }] }).to_string();

    let mut reply = frame::with_status(StatusCode::METHOD_NOT_ALLOWED, frame::plain(body));
    set_header(&mut reply, "content-type", MediaType::Json.content_type());
    set_header(&mut reply, "allow", "GET, POST");
    Ok(reply)
}

async fn execute(request: &PageRequest, media_type: MediaType) -> PageResult<Answer> {
    // This precedes authentication, so that it also reaches somebody who opens the address in a browser.
    if !cfg!(feature = "graphql") {
        return Err(not_built());
    }

    let is_post = request.head.method == Method::POST;
    let content_type = request.header("content-type").to_ascii_lowercase();
    if is_post && !content_type.starts_with("application/json") {
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, EXPECTED_BODY));
    }

    let visit = session::of_program(request).await?;
    let question = if is_post { from_body(request, media_type).await? } else { from_url(request)? };
    answer(&visit, question).await
}

fn status_of(kind: AnswerKind, method: &Method, media_type: MediaType) -> StatusCode {
    match kind {
        AnswerKind::Executed => StatusCode::OK,
        AnswerKind::Mutation if method.is_safe() => StatusCode::METHOD_NOT_ALLOWED,
        AnswerKind::Invalid | AnswerKind::Mutation => match media_type {
            MediaType::Json => StatusCode::OK,
            MediaType::GraphqlResponse => StatusCode::BAD_REQUEST,
        },
    }
}

async fn from_body(request: &PageRequest, media_type: MediaType) -> PageResult<Question> {
    let read = tokio::time::timeout(
        ARRIVAL_MAX,
        request.take_body().store_all_limited(QUESTION_BYTES_MAX),
    )
    .await;
    let Ok(Ok(body)) = read else { return Err(too_long()) };
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);

    let malformed = |error: serde_json::Error| Problem::input(format!("{EXPECTED_BODY} ({error})"));
    let question: Question = serde_json::from_slice(body).map_err(malformed)?;

    // Released clients may send any `extensions`: PHP, for example, encodes an empty map as `[]`.
    if media_type == MediaType::GraphqlResponse {
        let parameters: Map<String, Value> = serde_json::from_slice(body).map_err(malformed)?;
        if !matches!(parameters.get("extensions"), None | Some(Value::Null | Value::Object(_))) {
            return Err(not_an_object("extensions"));
        }
    }
    Ok(question)
}

/// An empty parameter counts as absent.
fn from_url(request: &PageRequest) -> PageResult<Question> {
    if !request.has("query") {
        return Err(Problem::input("The URL has no `query` parameter."));
    }

    // No extension is supported, so only their form is checked.
    object_parameter(request, "extensions")?;

    let operation_name = request.field("operationName");
    Ok(Question {
        query: request.field("query").to_owned(),
        variables: object_parameter(request, "variables")?,
        operation_name: (!operation_name.is_empty()).then(|| operation_name.to_owned()),
    })
}

fn object_parameter(request: &PageRequest, name: &str) -> PageResult<Option<Map<String, Value>>> {
    if !request.has(name) {
        return Ok(None);
    }
    serde_json::from_str(request.field(name)).map_err(|_| not_an_object(name))
}

fn not_an_object(name: &str) -> Problem {
    Problem::input(format!("`{name}` must be a JSON object."))
}
