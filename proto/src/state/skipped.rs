//! Counts the versions that replication rules select but that will not be sent, for example because the rule is
//! disabled. The recovery point must report them as exceptions. They get no queue rows, so that lifecycle rules and
//! tiering treat them as usual.

use crate::id::BucketId;
use crate::object::VersionEntry;
use crate::object::replication_status::ReplicationStatus;
use crate::row::link::Link;
use crate::row::replication::ReplicationRule;
use crate::row::tombstone::Removal;
use crate::state::context::Context;
use crate::state::{rows, upgrade};
use crate::tables::Reader;

/// Counts one version, but only from command level 22 on, because replicas of older releases would not count it.
pub(crate) fn count(context: &Context<'_>, link: &mut Link) {
    if upgrade::is_complete(context.tables) {
        link.skipped = link.skipped.saturating_add(1);
    }
}

/// Counts a change for each disabled link that has a rule which would have sent it.
pub(crate) fn count_while_disabled(
    context: &mut Context<'_>,
    bucket: BucketId,
    rules: &[ReplicationRule],
    would_send: impl Fn(&ReplicationRule) -> bool,
) {
    let disabled = rules.iter().filter(|rule| !rule.is_enabled && would_send(rule));
    let mut links: Vec<_> = disabled.map(ReplicationRule::link).collect();
    links.sort();
    links.dedup();

    for id in links {
        rows::unsent::with_link(context, bucket, id, |context, link| {
            if link.is_disabled && upgrade::is_complete(context.tables) {
                count(context, link);
                link.skipped_at = context.now;
            }
        });
    }
}

/// Whether the destination serves another object if it misses this removal. Other regions keep a data
/// version that is removed here, but a plain S3 service follows the current version.
pub(crate) fn is_visible_there(reader: &dyn Reader, remote: &str, removal: Removal) -> bool {
    removal.is_of_marker() || removal == Removal::Erased && rows::unsent::is_foreign(reader, remote)
}

/// Whether replication of existing versions selects this version, but skips it because it is archived.
pub(crate) fn is_left_in_archive(rule: &ReplicationRule, entry: &VersionEntry) -> bool {
    let is_archived = matches!(entry, VersionEntry::Object(version) if version.archived.is_some());
    is_archived
        && entry.replication() == ReplicationStatus::Unasked
        && rule.sends_existing
        && !rule.restores_archives
        && !rule.excludes(entry)
}
