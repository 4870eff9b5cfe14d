//! Lists the audit log by merging the records of all Raft groups. The state machine's `apply` writes the records.

use std::cmp::Reverse;

use futures::future::try_join_all;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::AUDIT_LEVEL;
use vaultaire_proto::row::audit::{Attribution, AuditRecord};
use vaultaire_proto::{CatalogError, Consistency, GroupId};
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::pages::{bad_token, page_size};
use vaultaire_runtime::{admin, handlers};

use crate::users::{self, IdentityContext};

const PAGE_MAX: usize = 1000;

handlers! {
    context: IdentityContext;
    ListAuditRecordsRequest => list, reads;
}

async fn list(
    ctx: &IdentityContext,
    request: admin::ListAuditRecordsRequest,
) -> Result<admin::ListAuditRecordsResponse, Error> {
    let (catalog, limit) = (ctx.proposer.catalog(), page_size(request.page_size, PAGE_MAX));
    if !queries::knows(catalog, AUDIT_LEVEL).await? {
        return Err(CatalogError::Unsupported.into());
    }
    let user = match request.user.as_str() {
        "" => None,
        name => Some(users::find_even_deleted(ctx, name).await?),
    };
    let mut positions = positions(&request.page_token, usize::from(catalog.cluster().shards) + 1)?;
    let pages = (0..).zip(positions.clone()).map(|(group, before)| {
        queries::audit_records(
            catalog,
            Consistency::Linearizable,
            GroupId(group),
            before,
            user,
            request.text.clone(),
            limit + 1,
        )
    });
    let mut found = Vec::new();
    for (group, page) in try_join_all(pages).await?.into_iter().enumerate() {
        positions[group] = page.first().map_or(0, |newest| newest.number + 1);
        found.extend(page.into_iter().map(|record| (group, record)));
    }
    // The time of a group never goes back, so this keeps the order of each.
    found.sort_by_key(|(_, record)| Reverse(record.at));
    let (has_more, mut records) = (found.len() > limit, Vec::new());
    for (group, record) in found.into_iter().take(limit) {
        positions[group] = record.number;
        records.push(to_proto(ctx, record).await?);
    }
    let positions: Vec<String> = positions.iter().map(u64::to_string).collect();
    let next_page_token = if has_more { positions.join("-") } else { String::new() };
    Ok(admin::ListAuditRecordsResponse { records, next_page_token })
}

/// Parses a page token: for each group, the record number before which the listing continues.
fn positions(token: &str, groups: usize) -> Result<Vec<u64>, Error> {
    if token.is_empty() {
        return Ok(vec![u64::MAX; groups]);
    }
    let numbers: Option<Vec<u64>> = token.split('-').map(|number| number.parse().ok()).collect();
    numbers.filter(|numbers| numbers.len() == groups).ok_or_else(bad_token)
}

async fn to_proto(ctx: &IdentityContext, record: AuditRecord) -> Result<admin::AuditRecord, Error> {
    let Attribution { user, access_key, via, address, action, subject, principal, details, .. } =
        record.attribution;
    let user = match user {
        Some(user) => buckets::owner(&ctx.proposer, user).await?,
        None => String::new(),
    };
    Ok(admin::AuditRecord {
        at_ms: record.at.0,
        user,
        access_key,
        via,
        address,
        action,
        subject,
        principal,
        details,
    })
}
