//! The house rules as tests: file headers, forbidden words, imports, dependencies between crates,
//! the layers of the server, and numbers that must never be reused.
//!
//! Each rule also has a test over a sample that breaks it, to show that the rule can fail.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod edges;
mod files;
mod imports;
mod layers;
mod layout;
mod mask;
mod numbers;
mod pages;
mod samples;
mod text;

use files::{Finding, assert_clean};

#[test]
fn the_top_level_is_the_fixed_list() {
    assert_clean(&layout::top_level(&files::paths()));
}

#[test]
fn every_file_keeps_the_rules_for_text() {
    let sources = files::sources();
    let findings: Vec<Finding> = sources.iter().flat_map(text::all_rules).collect();
    assert_clean(&findings);
}

#[test]
fn crates_depend_only_as_designed() {
    assert_clean(&edges::crate_edges(&edges::declared()));
}

#[test]
fn sibling_modules_form_no_cycle() {
    assert_clean(&layers::check(&files::sources()));
}

#[test]
fn libraries_have_one_owner() {
    assert_clean(&edges::library_owners(&edges::declared()));
}

#[test]
fn the_pure_core_needs_no_runtime() {
    assert_clean(&edges::proto_runtime_is_optional(&edges::declared()));
}

#[test]
fn stored_and_sent_numbers_are_unique() {
    let numbers = numbers::collect(&files::sources());
    assert!(
        !numbers.used.is_empty(),
        "no protobuf field was found: the check would pass for nothing"
    );
    assert_clean(&numbers::unique(&numbers));
}

#[test]
fn stored_and_sent_numbers_are_never_reused() {
    let numbers = numbers::collect(&files::sources());
    let path = files::root().join(numbers::RECORD_PATH);
    let mut record = std::fs::read_to_string(&path).unwrap();
    let new = numbers::unrecorded(&numbers, &record);
    if std::env::var_os("VAULTAIRE_TIDY_RECORD").is_some() {
        for numbered in &new {
            record.push_str(&format!("{numbered}\n"));
        }
        std::fs::write(&path, &record).unwrap();
    } else {
        let lines = new.iter().map(|numbered| {
            Finding::new(numbers::RECORD_PATH, 1, format!("add the line `{numbered}`"))
        });
        assert_clean(&lines.collect::<Vec<_>>());
    }
    assert_clean(&numbers::never_reused(&numbers, &record));
}
