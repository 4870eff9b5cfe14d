//! A GraphQL request and its response, which exist also in a build without GraphQL.

use serde::Deserialize;
use serde_json::{Map, Value};

pub const SCHEMA_TEXT: &str = include_str!("../schema.graphql");

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(not(feature = "graphql"), allow(dead_code, reason = "this build answers none"))]
pub struct Question {
    pub query: String,
    pub variables: Option<Map<String, Value>>,
    pub operation_name: Option<String>,
}

pub struct Answer {
    pub kind: AnswerKind,
    /// JSON, with its fields in the order of the query.
    pub body: String,
}

#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "graphql"), allow(dead_code, reason = "this build answers none"))]
pub enum AnswerKind {
    /// The body has `data`, and errors for the fields that failed.
    Executed,
    /// The query was refused before execution, so the body has no `data`.
    Invalid,
    /// Refused like an invalid query. Over GET, it has its own status.
    Mutation,
}
