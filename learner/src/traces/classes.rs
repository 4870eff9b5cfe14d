//! The kinds of workload in synthetic access logs, one file each. Each file names the studies that it follows.

pub mod backup;
pub mod datasets;
pub mod documents;
pub mod eos;
pub mod iot;
pub mod lake;
pub mod media;
pub mod service_logs;
pub mod web;

use std::fmt;

use crate::error::Error;
use crate::traces::calendar::Calendar;
use crate::traces::draft::Draft;
use crate::traces::random::RandomStream;

/// Names of the workload classes, in the order of `Class`.
pub const CLASSES: [&str; 8] =
    ["media", "backup", "logs", "lake", "ml-datasets", "web", "documents", "iot"];

/// The behaviour of one prefix. Its parameters are random, so prefixes differ.
pub trait Workload: fmt::Debug {
    /// Generates a log with about this many objects.
    fn fill(&self, draft: &mut Draft, objects: u64, stream: &mut RandomStream);

    /// An object's key without the prefix.
    fn key(&self, name: u64) -> String;
}

/// A kind of workload. Each has a bucket with its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    Media,
    Backup,
    Logs,
    Lake,
    MlDatasets,
    Web,
    Documents,
    Iot,
}

impl Class {
    /// In the order of `CLASSES`.
    pub const ALL: [Self; CLASSES.len()] = [
        Self::Media,
        Self::Backup,
        Self::Logs,
        Self::Lake,
        Self::MlDatasets,
        Self::Web,
        Self::Documents,
        Self::Iot,
    ];

    pub fn named(name: &str) -> Result<Self, Error> {
        let mut known = Self::ALL.into_iter();
        known
            .find(|class| class.name() == name)
            .ok_or_else(|| Error::NoSuchClass { name: name.to_owned(), known: CLASSES.join(", ") })
    }

    pub fn name(self) -> &'static str {
        CLASSES[self as usize]
    }

    /// The name of its prefixes, without their numbers. In the order of `CLASSES`.
    pub fn prefix(self) -> &'static str {
        ["album", "host", "service", "table", "set", "site", "team", "site"][self as usize]
    }

    /// A prefix with random parameters.
    pub fn draw(self, calendar: Calendar, stream: &mut RandomStream) -> Box<dyn Workload> {
        match self {
            Self::Media => Box::new(media::Media::draw(stream)),
            Self::Backup => Box::new(backup::Backup::draw(stream)),
            Self::Logs => Box::new(service_logs::ServiceLogs::draw(calendar, stream)),
            Self::Lake => Box::new(lake::Lake::draw(calendar, stream)),
            Self::MlDatasets => Box::new(datasets::Datasets::draw(stream)),
            Self::Web => Box::new(web::Web::draw(stream)),
            Self::Documents => Box::new(documents::Documents::draw(stream)),
            Self::Iot => Box::new(iot::Iot::draw(calendar, stream)),
        }
    }
}

/// Added to days in names, since days before the log are negative.
const DAYS_BEFORE: i64 = 1 << 16;

/// The name of the object with this number on a day.
fn dated(day: i64, number: u64) -> u64 {
    (((day + DAYS_BEFORE) as u64) << 32) | number
}

/// The day of a name, such as `2025-01-31`.
fn date_of(calendar: Calendar, day: u64, between: char) -> String {
    let date = calendar.date(day as i64 - DAYS_BEFORE);
    format!("{:04}{between}{:02}{between}{:02}", date.year, date.month, date.day)
}

#[cfg(test)]
mod tests;
