//! The manual's reference tables are made from the code: commands from `--help`, settings from the
//! comments of their fields, and metrics from their declarations.

use std::path::{Path, PathBuf};

use crate::console::{run, vaultaire};

/// With this variable, the tests write the tables instead of failing.
const UPDATE: &str = "VAULTAIRE_UPDATE_PAGES";

/// These commands do something without a subcommand.
const WITH_OWN_ACTION: [&str; 3] = ["simulate", "costs", "adopt"];

#[test]
fn the_table_of_commands_is_that_of_the_code() {
    let header = "| Command | Description |\n|---|---|";
    check_table("cli.md", "commands", header, &commands(&[]));
}

#[test]
fn the_table_of_settings_is_that_of_the_code() {
    let header = "| Setting | Description |\n|---|---|";
    let rows = settings(&config_source(), "Config", "");
    check_table("configuration.md", "settings", header, &rows);
}

#[test]
fn the_table_of_metrics_is_that_of_the_code() {
    let header = "| Metric | Labels | Description |\n|---|---|---|";
    check_table("metrics.md", "metrics", header, &metrics());
}

/// Compares the marked table of a reference page with these rows, or writes them there.
fn check_table(page: &str, name: &str, header: &str, rows: &[String]) {
    assert!(rows.len() > 40, "only {} {name} were found", rows.len());

    let path = format!("deploy/manual/reference/{page}");
    let found = read(&path);
    let marker = format!("<!-- made from the code: {name} -->\n");
    let from = found.find(&marker).expect("the page has the table") + marker.len();
    let to = from + found[from..].find("<!-- end -->").expect("the table has an end");

    let mut wanted = found.clone();
    wanted.replace_range(from..to, &format!("\n{header}\n{}\n\n", rows.join("\n")));

    if std::env::var_os(UPDATE).is_some() {
        std::fs::write(root().join(&path), wanted).expect("the page can be written");
    } else {
        assert!(found == wanted, "{path} is outdated: run this with {UPDATE}=1");
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(root().join(path)).expect("a file of the repository")
}

fn between<'text>(text: &'text str, from: &str, to: &str) -> Option<&'text str> {
    Some(text.split_once(from)?.1.split_once(to)?.0)
}

/// The commands below one, as its help lists them.
fn commands(parent: &[&str]) -> Vec<String> {
    let help = run(vaultaire(&[parent, &["-h"]].concat())).done().stdout;
    let mut rows = Vec::new();
    for (heading, lines) in help.split("\n\n").filter_map(|part| part.split_once(":\n")) {
        if ["Arguments", "Options", "Exit codes"].contains(&heading) {
            break;
        }
        if parent.is_empty() {
            rows.push(format!("| **{heading}** | |"));
        }
        let listed = lines.lines().filter_map(|line| line.trim().split_once(' '));
        for (name, about) in listed.filter(|(name, _)| *name != "help") {
            let path = [parent, &[name]].concat();
            let below = commands(&path);
            let own = format!("| `{}` | {} |", path.join(" "), about.trim());
            if below.is_empty() || WITH_OWN_ACTION.contains(&path.join(" ").as_str()) {
                rows.push(own);
            }
            rows.extend(below);
        }
    }
    rows
}

/// Every file of the configuration module, so that a new section cannot be forgotten.
fn config_source() -> String {
    let folder =
        std::fs::read_dir(root().join("node/server/runtime/src/config")).expect("a folder");
    let paths = folder.map(|entry| entry.expect("an entry of the folder").path());
    let mut files: Vec<PathBuf> = paths.filter(|path| path.is_file()).collect();
    files.sort();

    files.iter().map(read).collect()
}

/// The fields of a struct, each with its comment, name and type.
fn fields<'text>(source: &'text str, name: &str) -> Vec<(String, &'text str, &'text str)> {
    let body = between(source, &format!("struct {name} {{\n"), "\n}").unwrap_or_default();
    let (mut found, mut comment) = (Vec::new(), Vec::new());
    let mut lines = body.lines().map(str::trim);
    while let Some(line) = lines.next() {
        if line == "#[serde(skip)]" {
            // The field is no key of the file.
            comment.clear();
            lines.next();
        } else if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
        } else if let Some((name, kind)) = line.trim_start_matches("pub ").split_once(": ") {
            found.push((std::mem::take(&mut comment).join(" "), name, kind.trim_end_matches(',')));
        }
    }
    found
}

/// The keys of a section, by their full names. A field whose type has fields is a section itself.
fn settings(source: &str, section: &str, prefix: &str) -> Vec<String> {
    let mut rows = Vec::new();

    for (comment, name, kind) in fields(source, section) {
        let key = format!("{prefix}{name}");
        assert!(!comment.is_empty(), "the setting {key} needs a comment");

        let kind = kind.trim_start_matches("Option<").trim_end_matches('>');
        let below = settings(source, kind, &format!("{key}."));
        if below.is_empty() {
            rows.push(format!("| `{key}` | {comment} |"));
        } else {
            rows.push(format!("| **`[{key}]`** | {comment} |"));
            rows.extend(below);
        }
    }

    rows
}

/// All metrics by name: those that the router registers, and the rows of the server's table.
fn metrics() -> Vec<String> {
    let router = read("router/src/metrics.rs");
    let server = read("node/server/runtime/src/metrics.rs")
        + &read("node/server/runtime/src/metrics/problems.rs");
    let kinds = fields(&router, "Metrics");
    let of_router = router.split("s3.register").skip(1).filter_map(|call| {
        let (call, field) = call.split_once("metrics.")?;
        let (_, _, kind) =
            kinds.iter().find(|(_, name, _)| field.starts_with(&format!("{name}.")))?;
        metric(&router, "s3_", kind, call)
    });
    let table = between(&server, "\nmetrics! {\n", "\n}").expect("the table of metrics");
    let of_server = table.split("\";\n").map(|row| {
        let kind = between(row, ": ", " = ").expect("a row has a type");
        let alias = between(&server, &format!("type {kind} = "), ";");
        metric(&server, "", alias.unwrap_or(kind), row).expect("a row has a name and a help text")
    });
    let mut rows: Vec<String> = of_router.chain(of_server).collect();
    rows.sort();
    rows
}

/// The row of a metric, from its type and a declaration with its name and help text in quotes.
fn metric(source: &str, prefix: &str, kind: &str, declaration: &str) -> Option<String> {
    let mut quoted = declaration.split('"').skip(1).step_by(2);
    let (name, help) = (quoted.next()?, quoted.next()?);
    let unit = if declaration.contains("Unit::Seconds") { "_seconds" } else { "" };
    let total = if kind.contains("Counter") { "_total" } else { "" };
    let labels = fields(source, between(kind, "Family<", ",").unwrap_or_default());
    let labels: Vec<String> = labels.iter().map(|(_, label, _)| format!("`{label}`")).collect();
    Some(format!("| `vaultaire_{prefix}{name}{unit}{total}` | {} | {help} |", labels.join(", ")))
}
