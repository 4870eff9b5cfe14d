//! Limits the cost of one GraphQL query. No type of the schema contains itself, so no query is deeper than five fields.

use std::time::Duration;

use apollo_compiler::ExecutableDocument;
use apollo_compiler::executable::{Field, Operation, Selection, SelectionSet};
use apollo_compiler::parser::Parser;

use crate::query_types::Question;

pub const TIME_MAX: Duration = Duration::from_secs(5);
/// A search ends sooner, which leaves time for the fields of what it has found.
pub const SEARCH_MAX: Duration = Duration::from_secs(3);
pub const ROWS_MAX: usize = 100_000;
/// The next query waits this long for each row that was read, so that searches leave most of the time to S3.
pub const REST_PER_ROW: Duration = Duration::from_micros(25);

pub const TOKENS_MAX: usize = 5000;
/// The deepest nesting of braces and fragments. Tools need twenty levels to read the schema.
pub const NESTING_MAX: usize = 32;

/// Each field counts once for every item of the lists around it.
const COMPLEXITY_MAX: u64 = 10_000;
const LIST_MAX: u64 = 1000;
/// The assumed length of a list that has no length argument.
const SHORT_LIST: u64 = 4;

pub fn check_text(parser: &Parser) -> Result<(), String> {
    if parser.tokens_reached() > TOKENS_MAX {
        return Err(format!("The query has more than {TOKENS_MAX} tokens."));
    }
    check_nesting(parser.recursion_reached())
}

/// Estimates the query's cost. It stops at the limit, so it is quick however far the fragments expand.
pub fn weigh(document: &ExecutableDocument, question: &Question) -> Result<(), String> {
    let operation = document
        .operations
        .get(question.operation_name.as_deref())
        .map_err(|error| error.message().to_string())?;
    Scales { document, operation, question, weight: 0 }.add(&operation.selection_set, 1, 0)
}

/// Only Linux gives each thread a priority of its own.
pub fn yield_to_others() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::setpriority_process(None, 10) {
        tracing::debug!(%error, "a question runs with the priority of the node");
    }
}

struct Scales<'a> {
    document: &'a ExecutableDocument,
    operation: &'a Operation,
    question: &'a Question,
    weight: u64,
}

impl Scales<'_> {
    fn add(&mut self, set: &SelectionSet, times: u64, nesting: usize) -> Result<(), String> {
        check_nesting(nesting)?;
        for selection in &set.selections {
            self.weight +=
                times * selection.as_field().map_or(1, |field| weight_of(&set.ty, &field.name));
            if self.weight > COMPLEXITY_MAX {
                return Err(format!(
                    "The complexity of the query is above {COMPLEXITY_MAX}. Request fewer fields, or a smaller `first`."
                ));
            }
            match selection {
                Selection::Field(field) => self.add(
                    &field.selection_set,
                    times * self.length(&set.ty, field)?,
                    nesting + 1,
                )?,
                Selection::InlineFragment(fragment) => {
                    self.add(&fragment.selection_set, times, nesting + 1)?
                }
                Selection::FragmentSpread(spread) => {
                    if let Some(fragment) = spread.fragment_def(self.document) {
                        self.add(&fragment.selection_set, times, nesting + 1)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// The length of a page counts at the field that has its argument.
    fn length(&self, parent: &str, field: &Field) -> Result<u64, String> {
        let Some((name, given)) = ["first", "days"]
            .into_iter()
            .find_map(|name| Some((name, field.argument_by_name(name).ok()?)))
        else {
            return Ok(if field.ty().is_list() && !parent.ends_with("Page") {
                SHORT_LIST
            } else {
                1
            });
        };
        let length = match given.as_variable() {
            None => given.to_i32().map(i64::from),
            Some(variable) => {
                match self.question.variables.as_ref().and_then(|all| all.get(variable.as_str())) {
                    Some(value) => value.as_i64(),
                    None => self.default_of(variable, field, name).map(i64::from),
                }
            }
        };
        let length = length
            .and_then(|length| u64::try_from(length).ok())
            .filter(|length| (1..=LIST_MAX).contains(length));
        length.ok_or_else(|| format!("`{name}` must be 1 to {LIST_MAX}."))
    }

    fn default_of(&self, variable: &str, field: &Field, argument: &str) -> Option<i32> {
        let declared =
            self.operation.variables.iter().find(|declared| declared.name == variable)?;
        declared
            .default_value
            .as_ref()
            .or(field.definition.argument_by_name(argument)?.default_value.as_ref())?
            .to_i32()
    }
}

/// Some fields ask all nodes or all shards.
fn weight_of(parent: &str, field: &str) -> u64 {
    match (parent, field) {
        ("Query", "audit") => 1000,
        ("Query", _) => 100,
        ("Bucket", "objects" | "monthUsd") | ("Object", "versions") => 10,
        _ => 1,
    }
}

fn check_nesting(depth: usize) -> Result<(), String> {
    match depth <= NESTING_MAX {
        true => Ok(()),
        false => Err(format!(
            "The query is nested more than {NESTING_MAX} times, or a fragment refers to itself."
        )),
    }
}
