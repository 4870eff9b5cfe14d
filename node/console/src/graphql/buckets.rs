//! The GraphQL resolvers for buckets and their objects. They read the catalog directly, so each field checks the
//! permission that the equivalent S3 request would need. Callers who may view the cluster see all buckets and their totals.

use std::cell::OnceCell;

use apollo_compiler::resolvers::{ObjectValue, ResolveInfo, ResolvedValue};
use serde_json::{Value, json};
use vaultaire_analytics::costs;
use vaultaire_analytics::inventory::facts::{ObjectFacts, dollars};
use vaultaire_analytics::inventory::search::{ObjectFilter, ObjectSearch};
use vaultaire_proto::catalog::queries::{self, PAGE};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketName, Consistency, ObjectKey, TimeMs};
use vaultaire_router::headers::class_of;
use vaultaire_router::http_date::iso8601;
use vaultaire_router::operation::S3Operation;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::{self, BUCKETS};

use crate::graphql::context::{QueryContext, Resolved, length, plain, text, time};
use crate::html::words::bare;
use crate::problem::{PageResult, Problem, optional};
use crate::s3::lists::ListScope;

/// A cursor is this and the last key that was looked at, so that it is never empty.
const CURSOR: &str = "after:";

pub struct BucketNode<'a> {
    ctx: &'a QueryContext<'a>,
    row: Bucket,
    sums: OnceCell<PageResult<admin::Bucket>>,
}

struct ObjectPage<'a> {
    bucket: &'a BucketNode<'a>,
    found: Vec<ObjectFacts>,
    scanned: usize,
    /// None: there are no more.
    continues_after: Option<String>,
    reads_known_until: Option<TimeMs>,
}

struct ObjectNode<'a>(&'a BucketNode<'a>, &'a ObjectFacts);

impl<'a> BucketNode<'a> {
    /// As in S3, anybody may learn that a name is taken.
    pub fn find(ctx: &'a QueryContext<'a>, name: &str) -> PageResult<Option<Self>> {
        let row = optional(ctx.wait(names::find_any_bucket(
            &ctx.visit.console.admin.proposer,
            &format!("{BUCKETS}{name}"),
        )))?;
        Ok(row.map(|row| Self { ctx, row, sums: OnceCell::new() }))
    }

    pub fn page(ctx: &'a QueryContext<'a>, after: &str, first: usize) -> PageResult<Vec<Self>> {
        let visit = ctx.visit;
        if visit.may_view() {
            let after = (!after.is_empty())
                .then(|| BucketName::parse(after))
                .transpose()
                .map_err(|why| Problem::input(why.to_string()))?;
            let rows = ctx.wait(queries::buckets(
                visit.console.admin.proposer.catalog(),
                Consistency::Linearizable,
                after,
                String::new(),
                first,
            ))?;
            return Ok(rows
                .into_iter()
                .map(|row| Self { ctx, row, sums: OnceCell::new() })
                .collect());
        }
        let (mut names, mut token) = (Vec::new(), Some(String::new()));
        while let Some(from) = token.filter(|_| names.len() < first) {
            let (page, next) = ctx.wait(visit.s3.buckets(&from, PAGE))?;
            names.extend(page.into_iter().filter(|name| name.as_str() > after));
            token = Some(next).filter(|next| !next.is_empty());
        }
        names.iter().take(first).filter_map(|name| Self::find(ctx, name).transpose()).collect()
    }

    fn may(&self, operation: S3Operation, key: Option<&ObjectKey>) -> PageResult<bool> {
        let refusal = self.ctx.visit.s3.0.refusal(operation, &self.row, key.cloned());
        Ok(self.ctx.wait(refusal)?.is_none())
    }

    fn require(&self, operation: S3Operation, key: Option<&ObjectKey>) -> PageResult<()> {
        let refused = || {
            Problem::forbidden(format!(
                "Access denied: you need permission for {}.",
                operation.name()
            ))
        };
        self.may(operation, key)?.then_some(()).ok_or_else(refused)
    }

    /// Authorizes a search like the equivalent ListObjectsV2 request.
    fn require_listing(&self, prefix: &str, max_keys: usize) -> PageResult<()> {
        key_of(prefix)?;
        let max_keys = max_keys.to_string();
        let parameters = [("prefix", prefix), ("max-keys", max_keys.as_str())];
        let refusal =
            self.ctx.visit.s3.0.listing_refusal(S3Operation::ListObjectsV2, &self.row, &parameters);

        match self.ctx.wait(refusal)? {
            None => Ok(()),
            Some(_) => {
                Err(Problem::forbidden("Access denied: you need permission for ListObjectsV2."))
            }
        }
    }

    fn sums(&self) -> PageResult<&admin::Bucket> {
        let read = || {
            if !self.ctx.visit.may_view() {
                self.require(S3Operation::ListObjectsV2, None)?;
            }
            let request = admin::GetBucketRequest { name: format!("{BUCKETS}{}", self.row.name) };
            Ok(self.ctx.wait(self.ctx.visit.ask_about_own(request))?.bucket.unwrap_or_default())
        };
        self.sums.get_or_init(read).as_ref().map_err(Clone::clone)
    }

    fn month_usd(&self) -> PageResult<Option<f64>> {
        let (ctx, sums) = (self.ctx, self.sums()?);
        if sums.is_adopted {
            return Ok(None);
        }
        let pages = usize::from(sums.objects <= ctx.rows_left().min(PAGE) as u64);
        ctx.count_rows(pages * sums.objects as usize);
        Ok(ctx
            .wait(costs::of_bucket(
                &ctx.visit.console.admin.analytics,
                &self.row,
                &ctx.savings()?.tiers,
                pages,
            ))?
            .month_nano_usd
            .map(dollars))
    }

    fn objects(&'a self, field: &ResolveInfo<'_>) -> PageResult<ObjectPage<'a>> {
        let (ctx, prefix, first) = (self.ctx, text(field, "prefix"), length(field, "first"));
        let (filter, after) = (filter(field)?, position(text(field, "after"))?);
        self.require_listing(prefix, first)?;
        if self.row.rules.is_forwarded() {
            return Err(Problem::input(
                "This bucket is adopted, so only the source bucket has its object metadata.",
            ));
        }
        if let Some(tier) = &filter.tier {
            require_tier(ctx, tier)?;
        }

        let asks_for_tags = filter.tag.is_some();
        let mut search =
            ctx.wait(ObjectSearch::begin(&ctx.visit.console.admin.analytics, &self.row, filter))?;
        let mut page = ObjectPage {
            bucket: self,
            found: Vec::new(),
            scanned: 0,
            continues_after: Some(after),
            reads_known_until: search.reads_known_until(),
        };
        while let (Some(after), left @ 1..) = (page.continues_after.clone(), ctx.rows_left()) {
            let read = ctx.wait(search.page(
                prefix.to_owned(),
                after,
                left.min(PAGE).min(first + page.scanned),
            ))?;
            ctx.count_rows(read.scanned);
            for (number, facts) in read.found {
                let key = facts.key.as_str().to_owned();
                if !asks_for_tags || self.may(S3Operation::GetObjectTagging, Some(&facts.key))? {
                    page.found.push(facts);
                }
                if page.found.len() == first {
                    let continues_after =
                        if number == read.scanned { read.last_key } else { Some(key) };
                    return Ok(ObjectPage {
                        scanned: page.scanned + number,
                        continues_after,
                        ..page
                    });
                }
            }
            (page.scanned, page.continues_after) = (page.scanned + read.scanned, read.last_key);
        }
        Ok(page)
    }
}

impl ObjectValue for BucketNode<'_> {
    fn type_name(&self) -> &str {
        "Bucket"
    }

    fn resolve_field<'a>(&'a self, field: &'a ResolveInfo<'a>) -> Resolved<'a> {
        let (name, has_rows) = (self.row.name.as_str(), !self.row.rules.is_forwarded());
        let value = match field.field_name() {
            "objects" => return Ok(ResolvedValue::object(self.objects(field)?)),
            "name" => json!(name),
            "owner" => json!(bare(&self.sums()?.owner)),
            "created" => json!(time(self.sums()?.created_ms)),
            "objectCount" => json!(has_rows.then_some(self.sums()?.objects)),
            "size" => json!(has_rows.then_some(self.sums()?.size_bytes)),
            "monthUsd" => json!(self.month_usd()?),
            "savedUsd" => {
                self.sums()?;
                json!(
                    self.ctx
                        .savings()?
                        .buckets
                        .get(name)
                        .map(|own| dollars(own.all_hot.saturating_sub(own.paid)))
                )
            }
            _ => return Err(self.unknown_field_error(field)),
        };
        Ok(plain(field, value))
    }
}

impl ObjectValue for ObjectPage<'_> {
    fn type_name(&self) -> &str {
        "ObjectPage"
    }

    fn resolve_field<'a>(&'a self, field: &'a ResolveInfo<'a>) -> Resolved<'a> {
        let value = match field.field_name() {
            "nodes" => {
                return Ok(ResolvedValue::list(
                    self.found
                        .iter()
                        .map(|facts| ResolvedValue::object(ObjectNode(self.bucket, facts))),
                ));
            }
            "scanned" => json!(self.scanned),
            "endCursor" => json!(self.continues_after.as_ref().map(|key| format!("{CURSOR}{key}"))),
            "readsKnownUntil" => json!(self.reads_known_until.map(iso8601)),
            _ => return Err(self.unknown_field_error(field)),
        };
        Ok(plain(field, value))
    }
}

impl ObjectValue for ObjectNode<'_> {
    fn type_name(&self) -> &str {
        "Object"
    }

    fn resolve_field<'a>(&'a self, field: &'a ResolveInfo<'a>) -> Resolved<'a> {
        let Self(bucket, facts) = self;
        let Some(version) = facts.version() else { return Ok(ResolvedValue::null()) };
        let attributes =
            |operation| bucket.require(operation, Some(&facts.key)).map(|()| &version.attributes);
        let value = match field.field_name() {
            "key" => json!(facts.key.as_str()),
            "size" => json!(version.size_bytes),
            "modified" => json!(iso8601(version.modified)),
            "etag" => json!(version.etag.to_string()),
            "storageClass" => json!(class_of(version)),
            "tier" => json!(facts.tier),
            "monthUsd" => json!(facts.month_usd()),
            "lastRead" => json!(facts.reads.and_then(|reads| reads.last()).map(iso8601)),
            "reads30d" => json!(facts.reads.map(|reads| reads.recent)),
            "contentType" => json!(attributes(S3Operation::HeadObject)?.headers.content_type),
            "tags" => attributes(S3Operation::GetObjectTagging)?
                .tags
                .iter()
                .map(|(name, value)| json!({ "name": name, "value": value }))
                .collect(),
            "explain" => self.costs().into(),
            "versions" => self.versions(length(field, "first"))?,
            _ => return Err(self.unknown_field_error(field)),
        };
        Ok(plain(field, value))
    }
}

impl ObjectNode<'_> {
    fn costs(&self) -> Option<Value> {
        let costs = self.1.quotes(TimeMs(self.0.ctx.visit.now_ms()))?.into_iter().map(|(tier, quote)| {
            json!({ "tier": tier, "monthUsd": dollars(quote.month), "moveUsd": dollars(quote.moving), "readUsd": dollars(quote.read) })
        });
        Some(costs.collect())
    }

    fn versions(&self, limit: usize) -> PageResult<Value> {
        let (BucketNode { ctx, row, .. }, key) = (self.0, self.1.key.as_str());
        let listed = ctx.wait(
            ctx.visit
                .s3
                .versions(ListScope { limit, ..ListScope::tree(row.name.as_str(), key, "") }, ""),
        )?;
        let versions = listed.entries.iter().filter(|one| one.key == key).map(|one| {
            json!({ "id": one.version, "modified": time(one.modified_ms), "size": one.size_bytes, "isDeleteMarker": one.is_marker })
        });
        Ok(versions.collect())
    }
}

fn filter(field: &ResolveInfo<'_>) -> PageResult<ObjectFilter> {
    let given = serde_json::from_value::<Option<_>>(json!(field.arguments().get("where")));
    Ok(given
        .map_err(|_| Problem::input("Sizes and days in `where` must be non-negative integers."))?
        .unwrap_or_default())
}

/// Refuses a name that no backend has ever had as its tier. Objects can still name the tier of a
/// draining, lost or removed backend, so these stay searchable.
fn require_tier(ctx: &QueryContext<'_>, name: &str) -> PageResult<()> {
    let console = &ctx.visit.console.admin;
    let mut tiers = console.analytics.targets.tiers();
    if tiers.iter().any(|tier| tier == name) {
        return Ok(());
    }

    let backends =
        ctx.wait(queries::backends(console.proposer.catalog(), Consistency::Linearizable))?;
    if backends.iter().any(|backend| backend.tier() == name) {
        return Ok(());
    }

    // Listing the tiers requires the same permission as `Query.tiers`.
    let advice = if ctx.visit.may_view() {
        tiers.sort();
        format!("The tiers are: {}.", tiers.join(", "))
    } else {
        "Use a name from the `tier` field of an object.".to_owned()
    };
    Err(Problem::input(format!("There is no tier {name:?}. {advice}")))
}

fn position(cursor: &str) -> PageResult<String> {
    let key = cursor
        .strip_prefix(CURSOR)
        .filter(|key| key.len() <= ObjectKey::LEN_MAX)
        .or(cursor.is_empty().then_some(""));
    key.map(str::to_owned)
        .ok_or_else(|| Problem::input("`after` must be the `endCursor` of the previous page."))
}

fn key_of(prefix: &str) -> PageResult<Option<ObjectKey>> {
    (!prefix.is_empty())
        .then(|| ObjectKey::parse(prefix))
        .transpose()
        .map_err(|invalid| Problem::input(format!("A prefix {}.", invalid.why)))
}
