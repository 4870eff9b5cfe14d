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

/// For each crate of the workspace, those that it may depend on.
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
    (BENCHES, &[PROTO, LEARNER, CLUSTER]),
    (CASES, &[]),
    (TIDY, &[]),
    (FEATURES, &[PROTO, CLI, TESTS, SIMULATION, BENCHES, CASES]),
    (JEPSEN, &[PROTO]),
];

/// For each library, the only crates that may depend on it. A name ending in `*` is a prefix.
pub const OWNERS: [(&str, &[&str]); 16] = [
    ("openraft*", &[CLUSTER]),
    ("fjall", &[CLUSTER]),
    ("object_store", &[STORAGE]),
    ("aws-sigv4", &[STORAGE, JEPSEN]),
    ("candle-*", &[LEARNER]),
    ("wasmtime", &[FUNCTIONS, FEATURES]),
    ("sled", &[CONSOLE]),
    ("apollo-compiler", &[CONSOLE]),
    ("tokio-postgres*", &[SERVER]),
    ("maud", &[LEARNER, CONSOLE]),
    ("s3s", &[ROUTER]),
    ("prost", &[PROTO, SERVER, CLI]),
    ("prost-*", &[PROTO, SERVER]),
    ("tonic*", &[PROTO, CLUSTER, SERVER, CONSOLE, CLI, JEPSEN]),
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
        let allowed = EDGES.iter().find(|(name, _)| name == from);
        if !allowed.is_some_and(|(_, targets)| targets.contains(&to.as_str())) {
            let message = format!("{from} may not depend on {to}: dependencies point at proto");
            findings.push(Finding::new(&manifest(from), 1, message));
        }
    }
    findings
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
        BENCHES | CASES | FEATURES | MODEL | SIMULATION | TIDY => "tests/",
        _ => "",
    };
    format!("{parent}{folder}/Cargo.toml")
}
