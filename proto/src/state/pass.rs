//! Passes over a bucket: they queue versions from before a rule, and all versions again for a region that has
//! lost some. A pass goes in pages, and stays only a little ahead of what is sent.

use crate::catalog::{ListItem, ListVersions, ListedVersion};
use crate::command::VersionSelector;
use crate::object::VersionEntry;
use crate::object::replication::ReplicationStatus;
use crate::row::link::{Lane, Link, Pass};
use crate::row::replication::ReplicationRule;
use crate::state::context::Context;
use crate::state::query::merge::Listing;
use crate::state::unsent::{self, Wanted};
use crate::state::version;

/// Versions that one command looks at.
const PAGE: usize = 250;
/// A pass pauses while so many of its versions wait.
pub const AHEAD_MAX: u64 = 10_000;

/// Starts at the first key. A refill that has not ended stays one, also if its last versions are parked.
pub(crate) fn begin(link: &mut Link) {
    let was_refill = link.pass.as_ref().is_some_and(|pass| pass.is_refill);
    let is_refill = was_refill && (link.is_copying() || link.parked.count > 0);
    link.pass = Some(Pass { is_refill, ..Pass::default() });
}

/// Withdraws the mark until the destination has been offered everything once more.
pub(crate) fn begin_refill(link: &mut Link) {
    link.pass = Some(Pass { is_refill: true, ..Pass::default() });
}

/// Looks at the next page, and returns whether another one can follow at once.
pub(crate) fn go_on(context: &mut Context<'_>, link: &mut Link) -> bool {
    let pass = link.pass.clone().filter(|pass| !pass.has_ended && link.existing.count < AHEAD_MAX);
    let Some(mut pass) = pass else { return false };
    let list = ListVersions {
        bucket: link.bucket,
        key_marker: pass.after.as_ref().map(|(key, _)| key.to_string()).unwrap_or_default(),
        version_marker: pass.after.as_ref().map(|(_, id)| VersionSelector::Id(*id)),
        limit: PAGE,
        ..ListVersions::default()
    };
    let page = list.page(context.tables);
    let mut rules = unsent::rules(context.tables, link.bucket);
    rules.retain(|rule| rule.link() == link.id);
    for item in page.items {
        let ListItem::Entry(ListedVersion { key, entry, .. }) = item else { continue };
        pass.seen_bytes = pass.seen_bytes.saturating_add(entry.size_bytes());
        let rule = rules.iter().find(|rule| rule.selects(&key, entry.tags()));
        if let Some(rule) = rule.filter(|rule| wants(rule, &entry)) {
            let wanted =
                Wanted { key: &key, entry: &entry, rule, lane: Lane::Existing, is_whole: true };
            unsent::queue(context, link, wanted);
            if matches!(entry.replication(), ReplicationStatus::Unasked | ReplicationStatus::Failed)
            {
                let queued = entry.clone().with_replication(ReplicationStatus::Completed);
                version::update_entry(context, link.bucket, &key, &queued);
            }
        }
        pass.after = Some((key, entry.id()));
    }
    link.pass = Some(Pass { has_ended: !page.truncated, awaited: link.next, ..pass });
    page.truncated
}

/// What other regions wrote is sent too: they may be lost.
fn wants(rule: &ReplicationRule, entry: &VersionEntry) -> bool {
    let (can_travel, needs_restore) = match entry {
        VersionEntry::Object(version) => (!rule.excludes(entry), version.archived.is_some()),
        VersionEntry::DeleteMarker(_) => (rule.sends_markers, false),
    };
    can_travel
        && match entry.replication() {
            ReplicationStatus::Local => false,
            ReplicationStatus::Unasked => {
                rule.sends_existing && (rule.restores_archives || !needs_restore)
            }
            ReplicationStatus::Completed
            | ReplicationStatus::Pending
            | ReplicationStatus::Failed
            | ReplicationStatus::Replica => true,
        }
}
