//! The dependencies that crates may have: on each other, and on libraries that only one crate may
//! use.
//!
//! The map is in `.github/ARCHITECTURE.md`. Change it there before adding a dependency here.

use toml::{Table, Value};

use crate::files::Finding;

const PROTO: &str = "vaultaire-proto";
const STORAGE: &str = "vaultaire-storage";
const LEARNER: &str = "vaultaire-learner";
const FUNCTIONS: &str = "vaultaire-functions";
const FUNCTIONS_CLIENT: &str = "vaultaire-functions-client";
const ROUTER: &str = "vaultaire-router";
const CLUSTER: &str = "vaultaire-cluster";
const RUNTIME: &str = "vaultaire-runtime";
const DATA: &str = "vaultaire-data";
const REPLICATION: &str = "vaultaire-replication";
const MIGRATION: &str = "vaultaire-migration";
const PLANNING: &str = "vaultaire-planning";
const ANALYTICS: &str = "vaultaire-analytics";
const IDENTITY: &str = "vaultaire-identity";
const KEYS: &str = "vaultaire-keys";
const NOTIFICATIONS: &str = "vaultaire-notifications";
const SERVER: &str = "vaultaire-server";
const CONSOLE: &str = "vaultaire-console";
const CLI: &str = "vaultaire";
const TESTS: &str = "vaultaire-tests";
const BENCHES: &str = "vaultaire-benches";
const CASES: &str = "vaultaire-cases";
const FEATURES: &str = "vaultaire-features";
const MODEL: &str = "vaultaire-model";
const SIMULATION: &str = "vaultaire-simulation";
const TIDY: &str = "vaultaire-tidy";
const JEPSEN: &str = "vaultaire-jepsen";

/// The server's crates, from its lowest layer to its highest. A crate may depend on those of lower
/// layers, but not on another one of its own layer.
const SERVER_LAYERS: [&[&str]; 4] = [
    &[RUNTIME],
    &[DATA],
    &[REPLICATION, MIGRATION, PLANNING, ANALYTICS, IDENTITY, KEYS, NOTIFICATIONS],
    &[SERVER],
];

/// For each crate of the workspace, those that it may depend on. `SERVER` stands for all its layers.
pub const EDGES: [(&str, &[&str]); 18] = [
    (PROTO, &[CASES]),
    (STORAGE, &[PROTO, CASES]),
    (LEARNER, &[PROTO, CASES]),
    (FUNCTIONS, &[FUNCTIONS_CLIENT]),
    (FUNCTIONS_CLIENT, &[]),
    (ROUTER, &[PROTO, STORAGE]),
    (CLUSTER, &[PROTO, STORAGE, CASES]),
    (SERVER, &[PROTO, STORAGE, LEARNER, FUNCTIONS_CLIENT, ROUTER, CLUSTER]),
    (CONSOLE, &[PROTO, LEARNER, ROUTER, CLUSTER, SERVER]),
    (CLI, &[PROTO, STORAGE, LEARNER, FUNCTIONS_CLIENT, ROUTER, CLUSTER, SERVER, CONSOLE]),
    (TESTS, &[PROTO, STORAGE, CLUSTER, SERVER]),
    (SIMULATION, &[PROTO, STORAGE, ROUTER, CLUSTER, SERVER, CASES]),
    (MODEL, &[PROTO]),
    (BENCHES, &[PROTO, STORAGE, LEARNER, CLUSTER]),
    (CASES, &[]),
    (TIDY, &[]),
    (FEATURES, &[PROTO, SERVER, CLI, TESTS, SIMULATION, BENCHES, CASES]),
    (JEPSEN, &[PROTO]),
];

/// For each library, the only crates that may depend on it. A name ending in `*` is a prefix.
pub const OWNERS: [(&str, &[&str]); 16] = [
    ("openraft*", &[CLUSTER]),
    ("fjall", &[CLUSTER]),
    ("object_store", &[STORAGE]),
    ("aws-sigv4", &[STORAGE, JEPSEN]),
    ("candle-*", &[LEARNER]),
    ("wasmtime*", &[FUNCTIONS, FEATURES]),
    ("sled", &[CONSOLE]),
    ("apollo-compiler", &[CONSOLE]),
    ("tokio-postgres*", &[ANALYTICS]),
    ("maud", &[LEARNER, CONSOLE]),
    ("s3s", &[ROUTER]),
    ("prost", &[PROTO, RUNTIME, CLI]),
    ("prost-*", &[PROTO, RUNTIME]),
    ("tonic*", &[PROTO, CLUSTER, RUNTIME, SERVER, CONSOLE, CLI, JEPSEN]),
    ("aws-sdk-*", &[TESTS, JEPSEN]),
    ("aws-smithy-http-client", &[TESTS, JEPSEN]),
];

#[derive(Debug, Clone)]
pub struct Dependency {
    pub from: String,
    pub to: String,
    pub optional: bool,
    pub is_build: bool,
}

/// Every dependency that a crate of this workspace declares, for all kinds and targets.
pub fn declared() -> Vec<Dependency> {
    let root = read_manifest(".");
    let workspace = &root["workspace"];

    let mut found = Vec::new();
    for member in workspace["members"].as_array().unwrap() {
        let manifest = read_manifest(member.as_str().unwrap());
        let package = manifest["package"]["name"].as_str().unwrap();
        let targets = manifest.get("target").and_then(Value::as_table);

        for section in targets.into_iter().flat_map(Table::values).chain([&manifest]) {
            found.extend(declared_in(section, package, &workspace["dependencies"]));
        }
    }

    assert!(!found.is_empty(), "no manifest names a dependency: the check would pass for nothing");
    found
}

fn read_manifest(folder: &str) -> Value {
    let path = crate::files::root().join(folder).join("Cargo.toml");
    toml::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

fn declared_in(section: &Value, package: &str, inherited: &Value) -> Vec<Dependency> {
    let mut found = Vec::new();
    for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
        for (name, entry) in section.get(kind).and_then(Value::as_table).into_iter().flatten() {
            // A renamed dependency counts under its real name.
            let renamed = entry.get("package").or_else(|| inherited.get(name)?.get("package"));

            found.push(Dependency {
                from: package.to_owned(),
                to: renamed.and_then(Value::as_str).unwrap_or(name).to_owned(),
                optional: entry.get("optional").and_then(Value::as_bool).unwrap_or(false),
                is_build: kind == "build-dependencies",
            });
        }
    }
    found
}

pub fn crate_edges(dependencies: &[Dependency]) -> Vec<Finding> {
    let is_ours = |name: &str| name == "vaultaire" || name.starts_with("vaultaire-");
    let mut findings = Vec::new();
    for Dependency { from, to, .. } in dependencies.iter().filter(|one| is_ours(&one.to)) {
        if !may_depend(from, to) {
            let message = format!("{from} may not depend on {to}: dependencies point at proto");
            findings.push(Finding::new(&manifest(from), 1, message));
        }
    }
    findings
}

fn may_depend(from: &str, to: &str) -> bool {
    if let (Some(upper), Some(lower)) = (server_layer(from), server_layer(to)) {
        return upper > lower;
    }

    let [from, to] = [from, to].map(|name| server_layer(name).map_or(name, |_| SERVER));
    EDGES.iter().any(|(name, targets)| *name == from && targets.contains(&to))
}

fn server_layer(name: &str) -> Option<usize> {
    SERVER_LAYERS.iter().position(|layer| layer.contains(&name))
}

pub fn library_owners(dependencies: &[Dependency]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for Dependency { from, to, .. } in dependencies {
        for (library, owners) in OWNERS {
            if matches(library, to) && !owners.contains(&from.as_str()) {
                let owners = owners.join(", ");
                let message = format!("{from} may not depend on {to}: only {owners} may know it");
                findings.push(Finding::new(&manifest(from), 1, message));
            }
        }
    }
    findings
}

/// Dependencies that need an async runtime must be optional in `proto`.
pub fn proto_runtime_is_optional(dependencies: &[Dependency]) -> Vec<Finding> {
    let needs_runtime = |name: &str| ["tokio", "tonic", "tonic-prost"].contains(&name);
    let of_proto = dependencies.iter().filter(|one| one.from == "vaultaire-proto");
    let broken = of_proto.filter(|one| needs_runtime(&one.to) && !one.optional && !one.is_build);
    let finding = |one: &Dependency| {
        let message = format!("{} must be optional, behind the feature `grpc`", one.to);
        Finding::new("proto/Cargo.toml", 1, message)
    };
    broken.map(finding).collect()
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => pattern == name,
    }
}

fn manifest(name: &str) -> String {
    let folder = name.strip_prefix("vaultaire-").unwrap_or("cli");
    let parent = match name {
        FUNCTIONS_CLIENT => return "node/functions/client/Cargo.toml".to_owned(),
        CLUSTER | SERVER | CONSOLE | CLI | FUNCTIONS => "node/",
        _ if server_layer(name).is_some() => "node/server/",
        BENCHES | CASES | FEATURES | MODEL | SIMULATION | TIDY => "tests/",
        _ => "",
    };
    format!("{parent}{folder}/Cargo.toml")
}
