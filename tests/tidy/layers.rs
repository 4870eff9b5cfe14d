//! No sibling modules of a product crate import each other in a cycle, and no command of the command line
//! imports another. `edges.rs` checks the order of the crates.
//!
//! Unit tests are exempt, because they drive a module with the workers above it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::files::{Finding, Source};
use crate::imports;

const PRODUCT: [&str; 5] = ["proto/", "storage/", "router/", "learner/", "node/"];
const COMMANDS: &str = "node/cli/src/commands";

/// One module's use of a sibling.
struct Import<'source> {
    from: &'source str,
    to: String,
    path: &'source str,
    line: usize,
}

pub fn check(sources: &[Source]) -> Vec<Finding> {
    let folders = imports_by_folder(sources);
    assert!(!folders.is_empty(), "no module imports another: the check would pass for nothing");

    let mut findings = Vec::from_iter(folders.values().flat_map(|imports| cycles(imports)));
    findings.extend(folders.get(COMMANDS).into_iter().flatten().map(|import| {
        let message = format!(
            "command {} imports {}: move the shared code below the commands",
            import.from, import.to
        );
        Finding::new(import.path, import.line, message)
    }));
    findings
}

/// The imports between the modules of each folder, including those of their submodules.
fn imports_by_folder(sources: &[Source]) -> BTreeMap<String, Vec<Import<'_>>> {
    let files = BTreeSet::from_iter(sources.iter().map(|source| source.path.as_str()));
    let mut folders = BTreeMap::<String, Vec<Import<'_>>>::new();

    for source in sources.iter().filter(|source| !source.is_unit_test_file()) {
        let Some((root, module)) = module_path(source) else { continue };

        for imported in imports::paths(&source.text, &module) {
            let Some(depth) =
                module.iter().zip(&imported.segments).position(|(own, other)| own != other)
            else {
                continue;
            };

            let folder = [&[root, "src"], &module[..depth]].concat().join("/");
            let to = imported.segments[depth].clone();
            if files.contains(format!("{folder}/{to}.rs").as_str()) {
                let import =
                    Import { from: module[depth], to, path: &source.path, line: imported.line };
                folders.entry(folder).or_default().push(import);
            }
        }
    }
    folders
}

/// The crate's folder and the modules that lead to a product file. `None` for other files, and for the
/// root of a crate.
fn module_path(source: &Source) -> Option<(&str, Vec<&str>)> {
    let (root, modules) = source.path.strip_suffix(".rs")?.split_once("/src/")?;
    let is_product = PRODUCT.iter().any(|folder| source.path.starts_with(folder));

    (is_product && !["lib", "main"].contains(&modules))
        .then(|| (root, modules.split('/').collect()))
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
