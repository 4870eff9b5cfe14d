//! Reads a price book, which is built in or a file.

use std::path::{Path, PathBuf};

use chrono::Datelike;
use vaultaire_cluster::error::Error;
use vaultaire_proto::prices::calendar::Date;
use vaultaire_proto::prices::{Book, books};

/// Older prices cause a warning.
const FRESH_DAYS: u64 = 365;

/// A built-in book by its name, or a file.
pub fn book(name: &str) -> Result<Book, Error> {
    read(name).map(|(_, book)| book)
}

/// A warning about prices that are old or from the future. The book can still be used.
pub fn warning(book: &Book) -> Option<String> {
    if book.date > today() {
        return Some(format!(
            "the prices of {} are dated {}, which is in the future: set the date on which they were retrieved",
            book.name, book.date
        ));
    }
    let days = today().day_number().saturating_sub(book.date.day_number());
    (days > FRESH_DAYS).then(|| {
        format!(
            "the prices of {} are dated {}, {days} days ago: compare them with {}",
            book.name,
            book.date,
            book.sources.join(", ")
        )
    })
}

pub fn read(name: &str) -> Result<(String, Book), Error> {
    let text = match books::text(name) {
        Some(text) => text.to_owned(),
        None => file(Path::new(name))?,
    };
    let fail = |message| Error::Config { path: PathBuf::from(name), message };
    let book = Book::parse(&text).map_err(|error| fail(error.to_string()))?;
    Ok((text, book))
}

fn file(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|source| {
        let known: Vec<&str> = books::names().collect();
        let message = format!("{source}; give a file, or one of {}", known.join(", "));
        Error::Config { path: path.to_owned(), message }
    })
}

fn today() -> Date {
    let now = chrono::Utc::now().date_naive();
    Date {
        year: u32::try_from(now.year()).unwrap_or(0),
        month: u8::try_from(now.month()).unwrap_or(1),
        day: u8::try_from(now.day()).unwrap_or(1),
    }
}

/// A file's content, or else the name of a built-in book as a node takes it.
pub fn book_text(book: &str) -> Result<String, Error> {
    let path = PathBuf::from(book);
    match path.exists() {
        true => std::fs::read_to_string(&path).map_err(|source| Error::file("read", &path, source)),
        false => Ok(format!("builtin/{book}")),
    }
}
