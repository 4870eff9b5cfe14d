//! The layers of the server. A top-level module imports only from its own layer and from lower
//! ones, features do not import each other, and no modules import each other in a cycle.
//!
//! The layers are described in `.github/ARCHITECTURE.md`. Unit tests are exempt, because they drive
//! a module with the workers above it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::files::{Finding, Source};
use crate::imports;

const SOURCES: &str = "node/server/src/";

/// From the bottom to the top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Layer {
    Runtime,
    Data,
    Feature,
    Top,
}

/// The layer, name and modules of each group. Only the feature layer has several groups.
const GROUPS: [(Layer, &str, &[&str]); 10] = [
    (
        Layer::Runtime,
        "the runtime",
        &[
            "access_buffer",
            "accounts",
            "admin",
            "config",
            "grpc",
            "log_clock",
            "metrics",
            "outbox",
            "outside",
            "passphrase",
            "providers",
            "settle",
            "time",
            "workers",
        ],
    ),
    (
        Layer::Data,
        "data management",
        &[
            "accesses",
            "archives",
            "backends",
            "backup",
            "buckets",
            "data",
            "decommission",
            "evacuation",
            "functions",
            "garbage",
            "lifecycle",
            "members",
            "operations",
            "packs",
            "pricing",
            "recovery",
            "region_clients",
            "repair",
            "tiers",
            "verify",
            "world",
        ],
    ),
    (Layer::Feature, "replication", &["regions"]),
    (Layer::Feature, "migration", &["custody"]),
    (Layer::Feature, "tiering plans", &["learning"]),
    (Layer::Feature, "analytics", &["costs", "export_schedule", "inventory", "postgres"]),
    (Layer::Feature, "identity", &["audit", "quotas", "roles", "shares", "sign_in", "users"]),
    (Layer::Feature, "encryption keys", &["encryption"]),
    (Layer::Feature, "notifications", &["webhooks"]),
    (Layer::Top, "start-up and the admin API", &["admin_port", "adoption", "observe", "start"]),
];

/// One top-level module's use of another.
struct Import<'source> {
    from: &'source str,
    to: String,
    path: &'source str,
    line: usize,
}

pub fn check(sources: &[Source]) -> Vec<Finding> {
    let mut modules = BTreeMap::new();
    let mut imports = Vec::new();
    for source in sources {
        let Some(module_path) = module_path(source) else { continue };
        let from = module_path[0];
        modules.entry(from).or_insert(source.path.as_str());
        if source.is_unit_test_file() {
            continue;
        }

        for (name, line) in imports::top_level_names(&source.text, module_path.len()) {
            // `#[macro_export]` puts this macro of `grpc` at the root of the crate.
            let to = if name == "handlers" { "grpc".to_owned() } else { name };
            if to != from {
                imports.push(Import { from, to, path: &source.path, line });
            }
        }
    }
    assert!(!modules.is_empty(), "{SOURCES} has no modules: the check would pass for nothing");

    let mut findings = Vec::new();
    for (module, path) in modules {
        if group_of(module).is_none() {
            let message = format!("`{module}` has no layer: add it to tests/tidy/layers.rs");
            findings.push(Finding::new(path, 1, message));
        }
    }
    findings.extend(imports.iter().filter_map(wrong_direction));
    findings.extend(cycles(&imports));
    findings
}

/// The modules that lead to a file of the server. `None` for other files, and for `lib.rs`.
fn module_path(source: &Source) -> Option<Vec<&str>> {
    let path = source.path.strip_prefix(SOURCES)?.strip_suffix(".rs")?;
    (path != "lib").then(|| path.split('/').collect())
}

fn group_of(module: &str) -> Option<(Layer, &'static str)> {
    let found = GROUPS.iter().find(|(_, _, modules)| modules.contains(&module));
    found.map(|(layer, name, _)| (*layer, *name))
}

fn wrong_direction(import: &Import<'_>) -> Option<Finding> {
    let Import { from, to, path, line } = import;
    let (own_layer, own_group) = group_of(from)?;

    let problem = match group_of(to) {
        None => "which has no layer".to_owned(),
        Some((layer, group)) if layer > own_layer => format!("which is above it, in {group}"),
        Some((layer, group)) if layer == own_layer && group != own_group => {
            format!("which belongs to another feature, {group}")
        }
        Some(_) => return None,
    };
    let advice = "move the shared code down, or pass it in from `start`";
    Some(Finding::new(path, *line, format!("`{from}` imports `{to}`, {problem}: {advice}")))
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
