//! `vaultaire costs prices`: shows, checks and compares price books, built-in ones and files.

mod bill;

use std::collections::BTreeMap;

use clap::Subcommand;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_proto::prices::{Book, base, books};

use crate::arguments::price_book::{book, read, warning};
use crate::output::{Output, line, table};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print a price book, which you can edit and pass to --prices.
    Show {
        /// A built-in price book, `builtin`, or a file [default: list the built-in price books].
        book: Option<String>,
    },
    /// Validate a price book, and warn if it is outdated.
    Check {
        /// A built-in price book, or a file.
        book: String,
    },
    /// Show the differences between two price books, each built in or a file.
    Diff { from: String, to: String },
    /// Calculate what AWS would have charged for a disk that emulates an archive.
    Bill(bill::Args),
}

pub fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Command::Show { book: None } => list(output),
        Command::Show { book: Some(name) } => {
            let (text, _) = read(&name)?;
            match output {
                Output::People => line(text.trim_end()),
                Output::Programs => output.print(&values(&text)?, String::new),
            }
        }
        Command::Check { book } => check(&book, output),
        Command::Diff { from, to } => diff(&from, &to, output),
        Command::Bill(args) => bill::run(&args, output),
    }
}

fn list(output: Output) -> Result<(), Error> {
    let mut rows = Vec::new();
    let mut values = Vec::new();
    for (name, text) in books::ALL {
        let book = Book::parse(text).map_err(|error| Error::Problem(format!("{name}: {error}")))?;
        let (date, tiers) = (book.date.to_string(), book.tiers.len());
        values
            .push(json!({ "name": name, "provider": book.provider, "date": date, "tiers": tiers }));
        rows.push(vec![(*name).to_owned(), book.provider, date, tiers.to_string()]);
    }
    output
        .print(&json!({ "books": values }), || table(&["NAME", "PROVIDER", "DATE", "TIERS"], rows))
}

fn check(name: &str, output: Output) -> Result<(), Error> {
    let book = book(name)?;
    let warning = warning(&book);
    let tiers: Vec<&str> = book.tiers.iter().map(|tier| tier.name.as_str()).collect();
    let value = json!({ "name": book.name, "date": book.date.to_string(), "tiers": tiers, "warning": warning });
    output.print(&value, || {
        let well =
            format!("{} of {}: {} tiers, all prices are valid", book.name, book.date, tiers.len());
        warning.map_or(well.clone(), |warning| format!("{well}\nwarning: {warning}"))
    })
}

fn diff(from: &str, to: &str, output: Output) -> Result<(), Error> {
    let ((from_text, _), (to_text, _)) = (read(from)?, read(to)?);
    let (former, latter) = (by_path(&from_text)?, by_path(&to_text)?);
    let mut rows = Vec::new();
    for key in former.keys().chain(latter.keys().filter(|key| !former.contains_key(*key))) {
        let of = |values: &BTreeMap<String, String>| values.get(key).cloned().unwrap_or_default();
        if former.get(key) != latter.get(key) {
            rows.push(vec![key.clone(), of(&former), of(&latter)]);
        }
    }
    let value = |row: &Vec<String>| json!({ "what": row[0], "from": row[1], "to": row[2] });
    let values: Vec<_> = rows.iter().map(value).collect();
    output.print(&json!({ "differences": values }), || match rows.is_empty() {
        true => "no differences".to_owned(),
        false => table(&["FIELD", "FROM", "TO"], rows),
    })
}

/// Every value of a book by its path, in which tiers and destinations have names, not numbers.
fn by_path(text: &str) -> Result<BTreeMap<String, String>, Error> {
    let mut values = BTreeMap::new();
    flatten("", &merged(text)?, &mut values);
    Ok(values)
}

/// The whole book, merged with the one that it is based on.
fn merged(text: &str) -> Result<toml::Value, Error> {
    let table = base::resolved(text).map_err(|error| Error::Problem(error.to_string()))?;
    Ok(toml::Value::Table(table))
}

fn flatten(place: &str, value: &toml::Value, values: &mut BTreeMap<String, String>) {
    let below =
        |name: &str| if place.is_empty() { name.to_owned() } else { format!("{place}.{name}") };
    match value {
        toml::Value::Table(fields) => {
            fields.iter().for_each(|(name, value)| flatten(&below(name), value, values));
        }
        toml::Value::Array(items) => {
            for (number, item) in items.iter().enumerate() {
                let name =
                    ["name", "to", "idle_days", "what"].iter().find_map(|field| item.get(field));
                let label = name.map_or(number.to_string(), |name| match name {
                    toml::Value::String(text) => text.clone(),
                    other => other.to_string(),
                });
                flatten(&below(&label), item, values);
            }
        }
        toml::Value::String(text) => {
            values.insert(place.to_owned(), text.clone());
        }
        other => {
            values.insert(place.to_owned(), other.to_string());
        }
    }
}

fn values(text: &str) -> Result<serde_json::Value, Error> {
    serde_json::to_value(merged(text)?).map_err(|error| Error::Problem(error.to_string()))
}
