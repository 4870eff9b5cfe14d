//! Rules for the text of single files: header, forbidden words, imports, reasons for exceptions.

use crate::files::{Finding, Source};
use crate::mask::{is_word, mask};

/// Whether people write this file. Lock files and lists of tests or numbers are data.
pub fn is_written_by_hand(source: &Source) -> bool {
    const EXTENSIONS: [&str; 8] = ["rs", "proto", "py", "js", "mjs", "sh", "toml", "md"];
    EXTENSIONS.iter().any(|extension| source.has_extension(extension))
        || source.text.starts_with("#!")
}

pub fn all_rules(source: &Source) -> Vec<Finding> {
    let mut rules: Vec<fn(&Source) -> Vec<Finding>> = vec![forbidden_words, machine_paths];
    if source.is_rust() {
        rules.extend([header, glob_imports, re_exports, allow_reasons, modules_first]);
    }
    rules.iter().flat_map(|rule| rule(source)).collect()
}

pub fn header(source: &Source) -> Vec<Finding> {
    if source.text.starts_with("//! ") {
        return Vec::new();
    }
    let message = "the first line must be a `//!` comment: say what the file is and what it is not";
    vec![Finding::new(&source.path, 1, message)]
}

/// Finds notes about unfinished work, and code that is unfinished or switched off.
pub fn forbidden_words(source: &Source) -> Vec<Finding> {
    if !is_written_by_hand(source) {
        return Vec::new();
    }
    // Assembled from parts, so that this file does not break its own rule.
    let notes = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("XX", "X")];
    let mut findings = words(source, &source.text, &notes, "finish it or file an issue");
    if source.is_rust() {
        let traces = ["dbg!", "todo!", "unimplemented!", "#[ignore"];
        let fix = "no unfinished or switched-off code on main";
        findings.extend(words(source, &mask(&source.text), &traces, fix));
    }
    findings
}

fn words(source: &Source, text: &str, wanted: &[&str], fix: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for word in wanted {
        for (at, _) in text.match_indices(word) {
            let bytes = text.as_bytes();
            let longer_before = at > 0 && is_word(bytes[at - 1]);
            let longer_after = bytes.get(at + word.len()).is_some_and(|byte| is_word(*byte));
            if !longer_before && !longer_after {
                let message = format!("`{word}` is not allowed: {fix}");
                findings.push(Finding::new(&source.path, line_of(text, at), message));
            }
        }
    }
    findings
}

/// The first line of the unit tests: a `mod` after `#[cfg(test)]`, which closes the file.
fn first_test_line(text: &str) -> usize {
    let lines: Vec<&str> = text.lines().collect();
    let found = lines
        .windows(2)
        .position(|pair| pair[0].trim() == "#[cfg(test)]" && pair[1].trim().starts_with("mod "));
    found.map_or(usize::MAX, |index| index + 1)
}

pub fn glob_imports(source: &Source) -> Vec<Finding> {
    if source.is_unit_test_file() {
        return Vec::new();
    }
    let masked = mask(&source.text);
    let tests_from = first_test_line(&masked);
    let mut findings = Vec::new();
    for (at, _) in masked.match_indices("::*") {
        let statement = masked[..at].rfind(';').map_or(0, |end| end + 1);
        let is_use = masked[statement..at].split_whitespace().any(|word| word == "use");
        let line = line_of(&masked, at);
        if is_use && line < tests_from {
            let message = "glob import outside tests: name what is used";
            findings.push(Finding::new(&source.path, line, message));
        }
    }
    findings
}

pub fn re_exports(source: &Source) -> Vec<Finding> {
    if source.path == "proto/src/lib.rs" {
        return Vec::new();
    }
    let is_re_export = |line: &str| {
        let line = line.trim_start();
        line.starts_with("pub use ") || (line.starts_with("pub(") && line.contains(") use "))
    };
    let masked = mask(&source.text);
    let lines = masked.lines().enumerate().filter(|(_, line)| is_re_export(line));
    let message = "re-export: only proto/src/lib.rs has them, name the true path";
    lines.map(|(index, _)| Finding::new(&source.path, index + 1, message)).collect()
}

pub fn allow_reasons(source: &Source) -> Vec<Finding> {
    let masked = mask(&source.text);
    let mut findings = Vec::new();
    for opening in ["#[allow(", "#![allow(", "#[expect(", "#![expect("] {
        for (at, _) in masked.match_indices(opening) {
            let end = masked[at..].find(']').map_or(masked.len(), |end| at + end);
            if !masked[at..end].contains("reason") {
                let message = "an exception needs `reason = \"…\"`: say why the lint is wrong here";
                findings.push(Finding::new(&source.path, line_of(&masked, at), message));
            }
        }
    }
    findings
}

/// `mod` lines must come before all other items. `mod tests` closes the file.
pub fn modules_first(source: &Source) -> Vec<Finding> {
    const ITEMS: [&str; 7] = ["use ", "fn ", "struct ", "enum ", "impl", "const ", "type "];
    let masked = mask(&source.text);
    let mut item_seen = false;
    let mut findings = Vec::new();
    for (index, line) in masked.lines().enumerate() {
        let item = line.strip_prefix("pub ").unwrap_or(line);
        item_seen |= ITEMS.iter().any(|start| item.starts_with(start));
        let is_module = item.starts_with("mod ") || line.starts_with("pub(crate) mod ");
        let is_file = is_module && line.ends_with(';') && line != "mod tests;";
        if is_file && item_seen {
            let message = "`mod` lines come first, in reading order";
            findings.push(Finding::new(&source.path, index + 1, message));
        }
    }
    findings
}

/// Finds paths that exist on only one machine, and registry addresses in lock files.
pub fn machine_paths(source: &Source) -> Vec<Finding> {
    // Assembled from parts, so that this file does not break its own rule.
    let names = [["ro", "ot"], ["ho", "me"], ["wo", "rk"], ["Us", "ers"]];
    let roots = names.map(|parts| format!("/{}/", parts.concat()));
    let mut findings = Vec::new();
    for (index, line) in source.text.lines().enumerate() {
        for root in &roots {
            let continues = |before: u8| is_word(before) || b".}/*-".contains(&before);
            let mut found = line.match_indices(root);
            if found.any(|(at, _)| at == 0 || !continues(line.as_bytes()[at - 1])) {
                let advice = "derive it or take it as an argument";
                let message = format!("`{root}` is a path of one machine: {advice}");
                findings.push(Finding::new(&source.path, index + 1, message));
            }
        }
        if source.path.ends_with("package-lock.json") && line.contains("\"resolved\"") {
            let message = "strip `resolved`: it names one registry's host";
            findings.push(Finding::new(&source.path, index + 1, message));
        }
    }
    findings
}

fn line_of(text: &str, at: usize) -> usize {
    text[..at].matches('\n').count() + 1
}
