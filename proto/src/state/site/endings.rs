//! Merges the replicated entry of a bucket that was deleted or excluded from site replication. Either ends the
//! entry's *epoch*, one lifetime of the name, but the bucket can remain: an excluded one at every site, and a deleted
//! one where it is not empty. The entry therefore keeps the last state of that epoch, so that an earlier or
//! concurrent revocation still takes effect.

use crate::site::entry::SiteEntry;
use crate::site::field;
use crate::state::context::Context;
use crate::state::rows;
use crate::state::site::{buckets, epochs, export, merge};
use crate::tables::Reader;

/// Whether a copy of an entry has a change of permissions or of shared expiration rules that none of the
/// others has.
fn has_news(copy: &SiteEntry, others: &[SiteEntry]) -> bool {
    let names = copy.registers.iter().map(|register| register.field.as_str());
    let mut of_access = names.filter(|name| field::controls_access(name) || *name == field::OWNER);
    of_access.any(|name| is_new(copy, others, name)) || has_new_expiration(copy, others)
}

fn has_new_expiration(copy: &SiteEntry, others: &[SiteEntry]) -> bool {
    copy.is_set(field::SHARES_EXPIRATION) && is_new(copy, others, field::EXPIRATION)
}

fn is_new(copy: &SiteEntry, others: &[SiteEntry], name: &str) -> bool {
    !others.is_empty() && others.iter().all(|one| one.lacks_write(copy, name))
}

/// Merges the entry of a bucket.
pub(super) fn merge(context: &mut Context<'_>, incoming: &SiteEntry) {
    let own = rows::site::get_or_new(context.tables, &incoming.subject);
    let mut ended = epochs::predecessors(incoming);
    let mut unsent = None;
    let mut needs_review = false;

    if own.is_shared_here() && incoming.epoch > own.epoch {
        // The last state of this site's bucket is unknown, because a later bucket has ended too.
        needs_review = ended.iter().any(|last| last.epoch > own.epoch);
        if needs_review {
            restrict(context, &SiteEntry::new(own.subject.clone()), false);
        }

        ended.retain(|last| last.epoch == own.epoch);
        unsent = has_news(&own, &ended).then(|| epochs::encoded(&own));
        for last in &ended {
            merge::merge_entry(context, last);
        }
    } else if has_outlasted(&own) && own.epoch <= incoming.epoch && !is_separated(&own, incoming) {
        let known = epochs::predecessors(&own);
        for last in ended.iter().filter(|last| has_news(last, &known)) {
            needs_review = true;
            restrict(context, last, has_new_expiration(last, &known));
        }
    }

    for later in missed_states(context.tables, &own, incoming) {
        needs_review = true;
        restrict(context, &later, false);
        buckets::suspend_other_owner(context, &later);
    }
    if buckets::has_missed_comparison(context.tables, &own, incoming) {
        buckets::keep_uncompared(context, own);
    }
    merge::merge_entry(context, incoming);

    let mut entry = rows::site::get_or_new(context.tables, &incoming.subject);
    let is_notable = needs_review || unsent.is_some();
    if is_notable && !epochs::has_unrelated_buckets(&entry) {
        let stamp = rows::site::stamp(context);
        if let Some(unsent) = unsent {
            entry.write_concurrently(field::PREDECESSOR, stamp, unsent);
        }
        if entry.is_excluded() {
            entry.write(field::NEEDS_REVIEW, stamp, field::flag(true));
        }
        merge::put_into_effect(context, entry);
    }
}

/// The states that a bucket has had after an inclusion which this site's copy has missed, as it does in a
/// restore. The copy stays apart from them, but must not keep permissions that they have revoked.
fn missed_states(reader: &dyn Reader, own: &SiteEntry, incoming: &SiteEntry) -> Vec<SiteEntry> {
    if export::fields(reader, own).is_none() {
        return Vec::new();
    }

    let is_missed = |later: &SiteEntry| {
        if own.is_excluded() {
            // The copy takes part in the current state if the inclusion has compared it.
            let is_apart = later.epoch < incoming.epoch || own.local.compared_epoch != own.epoch;
            return later.epoch > own.epoch && is_apart;
        }

        let missed_exclusion = own.is_shared_here() && epochs::has_missed_exclusion(own, later);
        let missed_inclusion = buckets::has_missed_inclusion(own, incoming);
        later.epoch > own.local.epoch && (missed_exclusion || missed_inclusion)
    };

    let mut states = epochs::predecessors(incoming);
    states.extend(Some(incoming).filter(|incoming| incoming.exists()).cloned());
    states.retain(is_missed);
    states
}

fn has_outlasted(own: &SiteEntry) -> bool {
    own.is_excluded() || own.local.is_kept
}

/// The settings of one owner's bucket never affect another's.
fn is_separated(own: &SiteEntry, incoming: &SiteEntry) -> bool {
    let all = [epochs::predecessors(own), epochs::predecessors(incoming)].concat();
    let mut creations = all.iter().map(|last| last.register(field::CREATED));
    let first = creations.next();
    let is_one_bucket = creations.all(|other| Some(other) == first);
    !is_one_bucket || epochs::has_unrelated_buckets(own) || epochs::has_unrelated_buckets(incoming)
}

/// Leaves the local bucket only the permissions that the other entry grants too. With
/// `includes_expiration`, it also keeps its expiration rules only if the other entry has the same.
fn restrict(context: &mut Context<'_>, other: &SiteEntry, includes_expiration: bool) {
    let stamp = rows::site::stamp(context);
    let mut combined = SiteEntry::new(other.subject.clone());
    combined.write(field::SHARES_EXPIRATION, stamp, field::flag(includes_expiration));
    let Some(local) = export::fields(context.tables, &combined) else { return };

    for (name, value) in local.0 {
        combined.write(&name, stamp, value);
        if field::controls_access(&name) || name == field::EXPIRATION {
            combined.write_concurrently(&name, stamp, other.value(&name));
        }
    }

    // It writes all that it can, and a grant that it cannot write is one fewer.
    let _ = buckets::update(context, &combined, &combined.fields());
}
