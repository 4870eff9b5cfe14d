//! The status lines of an adopted bucket.

pub mod saving;

use vaultaire_runtime::admin;

pub fn given_back(name: &str, answer: &admin::UnadoptBucketResponse) -> String {
    let admin::Adoption { source_bucket, url, .. } = answer.adoption.clone().unwrap_or_default();
    let first = format!(
        "{name} is no longer served here. All its objects are in bucket {source_bucket} at {url}."
    );
    block(&first, saving::left_behind(answer))
}

pub type Line = (&'static str, String);

pub fn block(first: &str, lines: Vec<Line>) -> String {
    lines
        .into_iter()
        .fold(first.to_owned(), |text, (label, line)| format!("{text}\n  {label:11} {line}"))
}
