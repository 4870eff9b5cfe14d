//! Decides whether all writes up to a given time have been replicated to other regions. Its input is the status of
//! links: a link is one bucket with one replication destination.

use bytesize::ByteSize;

use crate::admin::{ExistingVersions, ReplicationLink};

#[derive(Debug, PartialEq, Eq)]
pub enum Backlog {
    Delivered,
    /// The text says which link is behind.
    Pending(String),
    /// Waiting does not help: a link is paused or disabled, or has changes that were not replicated.
    Stalled(String),
}

/// A disabled rule counts only while it still has a backlog. The link then has a `note` that says so.
pub fn is_in_use(link: &ReplicationLink) -> bool {
    !link.is_disabled || !link.note.is_empty()
}

pub fn check(links: &[ReplicationLink], until_ms: u64) -> Backlog {
    let mut behind =
        links.iter().filter(|link| link.complete_until_ms < Some(until_ms) || is_copying(link));

    if let Some(link) = behind.clone().find(|link| link.is_paused || link.is_disabled) {
        return Backlog::Stalled(describe(link));
    }
    if let Some(link) = behind.next() {
        return Backlog::Pending(describe(link));
    }

    let incomplete = links.iter().find(|link| exceptions(link) > 0);
    incomplete.map_or(Backlog::Delivered, |link| Backlog::Stalled(describe(link)))
}

fn describe(link: &ReplicationLink) -> String {
    let why = match link.note.as_str() {
        "" => format!("{} still pending", pending(link)),
        note => note.to_owned(),
    };
    format!("{} is not fully replicated to {}: {why}", link.bucket, link.remote)
}

/// The number and size of the pending versions.
pub fn pending(link: &ReplicationLink) -> String {
    match link.waiting {
        0 => "0".to_owned(),
        count => format!("{count} ({})", ByteSize(link.waiting_bytes)),
    }
}

/// The number of changes before the recovery point that were not replicated: failed, held or skipped.
pub fn exceptions(link: &ReplicationLink) -> u64 {
    link.failed + link.held + link.skipped
}

pub fn is_copying(link: &ReplicationLink) -> bool {
    matches!(link.existing(), ExistingVersions::Copying | ExistingVersions::Refilling)
}
