//! Finds the paths within its own crate that a Rust file names, in `use` statements and in
//! code. It follows `crate::`, `super::` and groups in braces, and skips inline test modules.

use crate::mask::{is_word, mask};

#[derive(Clone, Copy)]
struct Token<'code> {
    text: &'code str,
    line: usize,
}

/// A path from the root of its crate.
pub struct ImportedPath {
    pub segments: Vec<String>,
    pub line: usize,
}

/// `module` is the path of the file's own module: `["a", "b"]` for `a/b.rs`.
pub fn paths(text: &str, module: &[&str]) -> Vec<ImportedPath> {
    let code = mask(text);
    let tokens = without_tests(&tokens(&code));
    let mut paths = Vec::new();

    // For each open brace, the name of the inline module that it opens.
    let mut braces: Vec<Option<&str>> = Vec::new();
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        match token.text {
            "crate" | "super" if text_at(&tokens, at + 1) == "::" => {
                let start = module.iter().chain(braces.iter().flatten());
                let start = start.map(|name| (*name).to_owned()).collect();
                at = follow(&tokens, at, start, &mut paths);
                continue;
            }
            "{" => {
                braces.push((at >= 2 && tokens[at - 2].text == "mod").then(|| tokens[at - 1].text))
            }
            "}" => braces.truncate(braces.len().saturating_sub(1)),
            _ => {}
        }
        at += 1;
    }
    paths
}

/// Reads the path or group at `at`, which continues `segments`. Returns its end.
fn follow(
    tokens: &[Token<'_>],
    mut at: usize,
    mut segments: Vec<String>,
    paths: &mut Vec<ImportedPath>,
) -> usize {
    let Some(&Token { text, line }) = tokens.get(at) else { return at };
    if text == "{" {
        at += 1;
        while !matches!(text_at(tokens, at), "}" | "") {
            at = match text_at(tokens, at) {
                "," => at + 1,
                "as" => at + 2,
                _ => follow(tokens, at, segments.clone(), paths),
            };
        }
        return at + 1;
    }

    match text {
        "crate" => segments.clear(),
        "super" => segments.truncate(segments.len().saturating_sub(1)),
        "self" => {}
        name => segments.push(name.to_owned()),
    }
    if text_at(tokens, at + 1) == "::" {
        return follow(tokens, at + 2, segments, paths);
    }

    paths.push(ImportedPath { segments, line });
    at + 1
}

fn text_at<'code>(tokens: &[Token<'code>], at: usize) -> &'code str {
    tokens.get(at).map_or("", |token| token.text)
}

/// Words, `::` and single characters.
fn tokens(code: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    for (index, line) in code.lines().enumerate() {
        let mut rest = line.trim_start();
        while let Some(first) = rest.chars().next() {
            let word_len = rest.bytes().take_while(|byte| is_word(*byte)).count();
            let len = if rest.starts_with("::") { 2 } else { word_len.max(first.len_utf8()) };

            tokens.push(Token { text: &rest[..len], line: index + 1 });
            rest = rest[len..].trim_start();
        }
    }
    tokens
}

fn without_tests<'code>(tokens: &[Token<'code>]) -> Vec<Token<'code>> {
    const START: [&str; 10] = ["#", "[", "cfg", "(", "test", ")", "]", "mod", "tests", "{"];

    let mut kept = Vec::new();
    let mut open_braces = 0;
    for token in tokens {
        if open_braces > 0 {
            open_braces += i32::from(token.text == "{") - i32::from(token.text == "}");
            continue;
        }

        kept.push(*token);
        let start = kept.len().saturating_sub(START.len());
        if kept[start..].iter().map(|token| token.text).eq(START) {
            kept.truncate(start);
            open_braces = 1;
        }
    }
    kept
}
