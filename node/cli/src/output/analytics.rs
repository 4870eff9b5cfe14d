//! Formats the last run of an inventory or of an export to PostgreSQL.

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::output::time;

pub fn cut_short() -> Error {
    Error::Unmet(
        "the node stopped before the operation completed: run the command again".to_owned(),
    )
}

pub fn run_to_json(run: &admin::NightlyRun) -> Value {
    json!({ "completed_ms": run.completed_ms, "rows": run.rows, "problem": run.problem })
}

pub fn run_in_words(run: &admin::NightlyRun) -> String {
    match (run.problem.as_str(), run.completed_ms) {
        ("", Some(completed_ms)) => format!("{}, {} row(s)", time(completed_ms), run.rows),
        ("", None) => "none yet".to_owned(),
        (problem, _) => format!("failed: {}", problem.replace(char::is_control, " ")),
    }
}
