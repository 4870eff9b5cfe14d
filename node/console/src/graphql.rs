//! Executes GraphQL queries (`Question`) against `schema.graphql`. They are read-only, and run with the permissions of
//! the signed-in user.
//!
//! A node executes one query at a time, on a low-priority thread. `limits` estimates a query's cost before it
//! runs, `cluster` and `buckets` have the resolvers, and `context` has their shared state.

mod limits;
mod context;
mod cluster;
mod buckets;

use std::sync::{Arc, LazyLock};

use apollo_compiler::ast::{Definition, OperationType};
use apollo_compiler::introspection::check_max_depth;
use apollo_compiler::parser::Parser;
use apollo_compiler::request::RequestError;
use apollo_compiler::resolvers::Execution;
use apollo_compiler::response::{GraphQLError, JsonMap};
use apollo_compiler::validation::{Valid, WithErrors};
use apollo_compiler::{ExecutableDocument, Schema};
use axum::http::Request;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use vaultaire_router::reply::Payload;

use crate::graphql::context::QueryContext;
use crate::problem::{PageResult, Problem};
use crate::query_types::{Answer, AnswerKind, Question, SCHEMA_TEXT};
use crate::request::PageRequest;
use crate::visit::Visit;

static SCHEMA: LazyLock<Valid<Schema>> =
    LazyLock::new(|| Schema::parse_and_validate(SCHEMA_TEXT, "schema").expect("a test reads it"));

const ERRORS_MAX: usize = 20;
const STACK_BYTES: usize = 16 << 20;

pub async fn answer(visit: &Visit<'_>, question: Question) -> PageResult<Answer> {
    let turn = visit.turn_to_scan().await?;
    let request = PageRequest::new(
        Arc::clone(&visit.console),
        Request::from_parts(visit.head.clone(), Payload::empty()),
    );
    let (person, s3, runtime, (tx, rx)) =
        (visit.person.clone(), visit.s3.clone(), Handle::current(), oneshot::channel());
    let thread = std::thread::Builder::new()
        .name("graphql".to_owned())
        .stack_size(STACK_BYTES)
        .spawn(move || {
            let (_turn, visit) = (turn, Visit { request: &request, person, s3 });
            limits::yield_to_others();
            let ctx = QueryContext::new(&visit, runtime);
            let answer = match execute(&ctx, &question) {
                Ok(body) => Answer { kind: AnswerKind::Executed, body },
                Err(errors) => request_error(&question, &errors),
            };

            // The client may have left.
            let _ = tx.send(answer);
            ctx.rest();
        });
    thread.map_err(Problem::internal)?;
    rx.await.map_err(Problem::internal)
}

fn execute(ctx: &QueryContext<'_>, question: &Question) -> Result<String, Vec<GraphQLError>> {
    let document = checked(question)?;
    let refused = |error: RequestError| vec![error.to_graphql_error(&document.sources)];
    let variables: JsonMap = question
        .variables
        .iter()
        .flatten()
        .map(|(name, value)| (name.as_str().into(), Value::clone(value).into()))
        .collect();
    let operation = document.operations.get(question.operation_name.as_deref()).map_err(refused)?;
    check_max_depth(&document, operation).map_err(refused)?;
    let execution = Execution::new(&SCHEMA, &document)
        .operation(operation)
        .raw_variable_values(&variables)
        .enable_schema_introspection(true);
    let mut answer = execution.execute_sync(&cluster::Root(ctx)).map_err(refused)?;
    answer.errors.truncate(ERRORS_MAX);
    serde_json::to_string(&answer).map_err(plain)
}

/// The cost is checked before validation, which takes longer.
fn checked(question: &Question) -> Result<Valid<ExecutableDocument>, Vec<GraphQLError>> {
    let mut parser = limited_parser();
    let parsed = parser.parse_executable(&SCHEMA, &question.query, "query");
    limits::check_text(&parser).map_err(plain)?;
    let listed = |failed: WithErrors<_>| {
        Vec::from_iter(failed.errors.iter().take(ERRORS_MAX).map(|error| error.to_json()))
    };
    let document = parsed.map_err(listed)?;
    limits::weigh(&document, question).map_err(plain)?;
    document.validate(&SCHEMA).map_err(listed)
}

fn request_error(question: &Question, errors: &[GraphQLError]) -> Answer {
    let kind = if is_mutation(question) { AnswerKind::Mutation } else { AnswerKind::Invalid };
    Answer { kind, body: json!({ "errors": errors }).to_string() }
}

/// Only the syntax tree shows a mutation: parsing against a schema without mutations drops it.
fn is_mutation(question: &Question) -> bool {
    let Ok(document) = limited_parser().parse_ast(&question.query, "query") else { return false };
    let wanted = question.operation_name.as_deref();

    document.definitions.iter().any(|definition| {
        let Definition::OperationDefinition(operation) = definition else { return false };
        let name = operation.name.as_ref().map(|name| name.as_str());
        operation.operation_type == OperationType::Mutation && (wanted.is_none() || wanted == name)
    })
}

fn limited_parser() -> Parser {
    Parser::new().recursion_limit(limits::NESTING_MAX).token_limit(limits::TOKENS_MAX)
}

fn plain(message: impl ToString) -> Vec<GraphQLError> {
    vec![GraphQLError::new(message.to_string(), None, &Arc::default())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::ask::EXAMPLES;

    fn refusal(query: &str) -> Option<String> {
        let variables = json!({ "many": 1001 }).as_object().cloned();
        Some(
            checked(&Question { query: query.to_owned(), variables, operation_name: None })
                .err()?[0]
                .message
                .clone(),
        )
    }

    #[test]
    fn the_examples_are_within_the_limits() {
        EXAMPLES.iter().for_each(|(name, query)| assert_eq!(refusal(query), None, "{name}"));
    }

    #[test]
    fn what_could_hurt_is_refused_with_its_limit() {
        let doubling = String::from_iter(
            (0..25).map(|at| format!("fragment f{at} on Query {{ ...f{0} ...f{0} }}", at + 1)),
        );
        for (query, why) in [
            ("{ ...a } fragment a on Query { ...a }", "refers to itself"),
            (&format!("{{ ...f0 }} {doubling} fragment f25 on Query {{ __typename }}"), "10000"),
            (&format!("{{ {} }}", "a: __typename ".repeat(10_000)), "5000"),
            (&"{ a ".repeat(100), "32"),
            ("{ buckets { objects { nodes { key } } } }", "10000"),
            ("query($many: Int!) { buckets(first: $many) { name } }", "1 to 1000"),
            ("query($other: Int! = 2000) { buckets(first: $other) { name } }", "1 to 1000"),
            ("{ savings(days: -1) { day } }", "1 to 1000"),
            ("mutation { deleteBucket }", "mutation"),
        ] {
            assert!(refusal(query).unwrap().contains(why), "{:?}", refusal(query));
        }
    }
}
