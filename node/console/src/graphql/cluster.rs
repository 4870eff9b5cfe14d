//! The root of GraphQL queries, and the resolvers of the fields that the admin API answers.

use apollo_compiler::resolvers::{ObjectValue, ResolveInfo, ResolvedValue};
use serde_json::{Value, json};
use vaultaire_analytics::inventory::facts::dollars;
use vaultaire_learner::live::savings::Day;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::USERS;

use crate::graphql::buckets::BucketNode;
use crate::graphql::context::{QueryContext, Resolved, length, plain, text, time};
use crate::html::words::{bare, variant};
use crate::person::ClusterRight;

pub struct Root<'a>(pub &'a QueryContext<'a>);

impl ObjectValue for Root<'_> {
    fn type_name(&self) -> &str {
        "Query"
    }

    fn resolve_field<'a>(&'a self, field: &'a ResolveInfo<'a>) -> Resolved<'a> {
        let (ctx, visit) = (self.0, self.0.visit);
        let value = match field.field_name() {
            "bucket" => {
                return Ok(ResolvedValue::nullable_object(BucketNode::find(
                    ctx,
                    text(field, "name"),
                )?));
            }
            "buckets" => {
                let page = BucketNode::page(ctx, text(field, "after"), length(field, "first"))?;
                return Ok(ResolvedValue::list(page.into_iter().map(ResolvedValue::object)));
            }
            "nodes" => {
                ctx.wait(visit.ask(admin::GetInfoRequest {}))?.nodes.iter().map(node).collect()
            }
            "backends" => ctx
                .wait(visit.ask(admin::GetStatusRequest {}))?
                .backends
                .iter()
                .map(backend)
                .collect(),
            "tiers" => {
                ctx.wait(visit.ask(admin::ListTiersRequest {}))?.tiers.iter().map(tier).collect()
            }
            "operations" => ctx
                .wait(visit.ask(admin::ListOperationsRequest {}))?
                .operations
                .iter()
                .map(operation)
                .collect(),
            "savings" => {
                visit.require(ClusterRight::View)?;
                ctx.savings()?
                    .days
                    .iter()
                    .rev()
                    .take(length(field, "days"))
                    .rev()
                    .map(day)
                    .collect()
            }
            "audit" => {
                let page = ctx.wait(
                    visit.ask(admin::ListAuditRecordsRequest {
                        page_size: length(field, "first") as u32,
                        page_token: text(field, "after").to_owned(),
                        user: filled(text(field, "user"))
                            .map(|name| format!("{USERS}{name}"))
                            .unwrap_or_default(),
                        text: text(field, "text").to_owned(),
                    }),
                )?;
                json!({ "nodes": Value::from_iter(page.records.iter().map(record)), "endCursor": filled(&page.next_page_token) })
            }
            _ => return Err(self.unknown_field_error(field)),
        };
        Ok(plain(field, value))
    }
}

fn node(node: &admin::NodeInfo) -> Value {
    let problems =
        Vec::from_iter(node.problems.iter().map(String::as_str).chain(filled(&node.error)));
    json!({ "id": bare(&node.name), "name": node.node_name, "role": variant(node.role().as_str_name()), "version": node.version, "problems": problems })
}

fn backend(backend: &admin::Backend) -> Value {
    json!({
        "name": bare(&backend.name), "kind": backend.kind, "state": variant(backend.state().as_str_name()),
        "size": backend.live_bytes, "freeSize": backend.free_bytes, "problem": filled(&backend.problem),
    })
}

fn tier(tier: &admin::Tier) -> Value {
    json!({ "name": bare(&tier.name), "price": filled(&tier.price), "size": tier.live_bytes, "takesNewObjects": tier.takes_new_objects })
}

fn operation(operation: &admin::Operation) -> Value {
    let (kind, unit) =
        (variant(operation.kind().as_str_name()), variant(operation.unit().as_str_name()));
    json!({ "kind": kind, "subject": operation.subject, "left": operation.left, "unit": unit })
}

fn day(day: &Day) -> Value {
    json!({ "day": day.day, "allHotUsd": dollars(day.all_hot), "paidUsd": dollars(day.paid) })
}

fn record(record: &admin::AuditRecord) -> Value {
    let admin::AuditRecord { at_ms, user, via, address, action, subject, .. } = record;
    json!({
        "at": time(*at_ms),
        "user": filled(bare(user)),
        "accessKey": filled(&record.access_key),
        "principal": filled(&record.principal),
        "via": via,
        "address": address,
        "action": action,
        "subject": subject,
        "details": filled(&record.details),
    })
}

fn filled(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}
