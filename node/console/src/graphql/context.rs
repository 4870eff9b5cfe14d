//! The state that the resolvers of one GraphQL query share: the user, and the remaining budget of time and rows.

use std::cell::{Cell, OnceCell};
use std::time::Instant;

use apollo_compiler::resolvers::{FieldError, ObjectValue, ResolveInfo, ResolvedValue};
use axum::http::StatusCode;
use serde_json::Value;
use tokio::runtime::Handle;
use vaultaire_learner::live::savings::Savings;
use vaultaire_proto::TimeMs;
use vaultaire_router::http_date::iso8601;

use crate::graphql::limits::{REST_PER_ROW, ROWS_MAX, SEARCH_MAX, TIME_MAX};
use crate::problem::{PageResult, Problem};
use crate::visit::Visit;

pub type Resolved<'a> = Result<ResolvedValue<'a>, FieldError>;

pub struct QueryContext<'a> {
    pub visit: &'a Visit<'a>,
    runtime: Handle,
    began: Instant,
    rows_read: Cell<usize>,
    savings: OnceCell<PageResult<Savings>>,
}

/// An object all of whose fields are at hand.
struct PlainObject<'a>(&'a str, Value);

impl<'a> QueryContext<'a> {
    pub fn new(visit: &'a Visit<'a>, runtime: Handle) -> Self {
        Self {
            visit,
            runtime,
            began: Instant::now(),
            rows_read: Cell::new(0),
            savings: OnceCell::new(),
        }
    }

    /// Runs asynchronous work on the query's own thread.
    pub fn wait<T, E: Into<Problem>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> PageResult<T> {
        let late = || {
            Problem::input(format!(
                "The query took more than {} seconds. Request less data at a time.",
                TIME_MAX.as_secs()
            ))
        };
        let left = TIME_MAX.checked_sub(self.began.elapsed()).ok_or_else(late)?;
        let limited = self
            .visit
            .console
            .admin
            .stop
            .run_until_cancelled(async { tokio::time::timeout(left, work).await });
        let ended = self.runtime.block_on(limited).ok_or_else(|| {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, "The node is stopping.")
        })?;
        ended.map_err(|_| late())?.map_err(Into::into)
    }

    /// How many rows a search may still examine.
    pub fn rows_left(&self) -> usize {
        if self.began.elapsed() < SEARCH_MAX {
            ROWS_MAX.saturating_sub(self.rows_read.get())
        } else {
            0
        }
    }

    pub fn count_rows(&self, rows: usize) {
        self.rows_read.update(|read| read + rows);
    }

    pub fn rest(&self) {
        let rest = async { tokio::time::sleep(REST_PER_ROW * self.rows_read.get() as u32).await };
        self.runtime.block_on(self.visit.console.admin.stop.run_until_cancelled(rest));
    }

    pub fn savings(&self) -> PageResult<&Savings> {
        let read =
            || self.wait(self.visit.console.admin.planner.savings()).map(Option::unwrap_or_default);
        self.savings.get_or_init(read).as_ref().map_err(Clone::clone)
    }
}

/// JSON as the value of a field. The schema says which types its objects have.
pub fn plain<'a>(field: &ResolveInfo<'a>, value: Value) -> ResolvedValue<'a> {
    match value {
        Value::Array(items) => {
            ResolvedValue::list(Vec::from_iter(items.into_iter().map(|item| plain(field, item))))
        }
        Value::Object(_) => ResolvedValue::object(PlainObject(
            field.field_definition().ty.inner_named_type(),
            value,
        )),
        leaf => ResolvedValue::leaf(leaf),
    }
}

/// Empty if it is not given.
pub fn text<'a>(field: &ResolveInfo<'a>, argument: &str) -> &'a str {
    field.arguments().get(argument).and_then(|value| value.as_str()).unwrap_or_default()
}

/// The length of a list, which `limits` has checked.
pub fn length(field: &ResolveInfo<'_>, argument: &str) -> usize {
    field.arguments().get(argument).and_then(|value| value.as_u64()).unwrap_or(1) as usize
}

pub fn time(ms: u64) -> String {
    iso8601(TimeMs(ms))
}

impl ObjectValue for PlainObject<'_> {
    fn type_name(&self) -> &str {
        self.0
    }

    fn resolve_field<'a>(&'a self, field: &'a ResolveInfo<'a>) -> Resolved<'a> {
        Ok(plain(
            field,
            self.1.get(field.field_name()).ok_or_else(|| self.unknown_field_error(field))?.clone(),
        ))
    }
}

impl From<Problem> for FieldError {
    fn from(Problem { message, .. }: Problem) -> Self {
        Self { message }
    }
}
