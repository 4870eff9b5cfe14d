//! No top-level modules of one of the server's crates import each other in a cycle. The crates are the
//! server's layers, whose order `edges.rs` checks.
//!
//! Unit tests are exempt, because they drive a module with the workers above it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::files::{Finding, Source};
use crate::imports;

const SERVER: &str = "node/server/";

/// One top-level module's use of another.
struct Import<'source> {
    from: &'source str,
    to: String,
    path: &'source str,
    line: usize,
}

pub fn check(sources: &[Source]) -> Vec<Finding> {
    let mut crates = BTreeMap::<&str, Vec<Import<'_>>>::new();
    for source in sources.iter().filter(|source| !source.is_unit_test_file()) {
        let Some((folder, module_path)) = module_path(source) else { continue };
        let from = module_path[0];

        let named = imports::top_level_names(&source.text, module_path.len());
        let others = named.into_iter().filter(|(to, _)| to != from);
        let found = others.map(|(to, line)| Import { from, to, path: &source.path, line });
        crates.entry(folder).or_default().extend(found);
    }
    assert!(!crates.is_empty(), "{SERVER} has no modules: the check would pass for nothing");

    crates.values().flat_map(|imports| cycles(imports)).collect()
}

/// The crate's folder and the modules that lead to a file of the server. `None` for other files, and
/// for `lib.rs`.
fn module_path(source: &Source) -> Option<(&str, Vec<&str>)> {
    let path = source.path.strip_prefix(SERVER)?.strip_suffix(".rs")?;
    let (folder, modules) = path.split_once("src/")?;
    (modules != "lib").then(|| (folder, modules.split('/').collect()))
}

/// Reports the first import of each pair of modules that lies on a cycle.
fn cycles(imports: &[Import<'_>]) -> Vec<Finding> {
    let mut graph = BTreeMap::<&str, BTreeSet<&str>>::new();
    let mut firsts = Vec::new();
    for import in imports {
        if graph.entry(import.from).or_default().insert(&import.to) {
            firsts.push(import);
        }
    }

    let finding = |import: &Import<'_>| {
        let way_back = shortest_path(&graph, &import.to, import.from)?;
        let message = format!("import cycle: {} -> {}", import.from, way_back.join(" -> "));
        Some(Finding::new(import.path, import.line, message))
    };
    firsts.into_iter().filter_map(finding).collect()
}

fn shortest_path<'name>(
    graph: &BTreeMap<&'name str, BTreeSet<&'name str>>,
    start: &'name str,
    end: &str,
) -> Option<Vec<&'name str>> {
    let mut seen = BTreeSet::from([start]);
    let mut paths = VecDeque::from([vec![start]]);

    while let Some(path) = paths.pop_front() {
        let last = path[path.len() - 1];
        if last == end {
            return Some(path);
        }
        for &next in graph.get(last).into_iter().flatten() {
            if seen.insert(next) {
                paths.push_back([path.as_slice(), &[next]].concat());
            }
        }
    }
    None
}
