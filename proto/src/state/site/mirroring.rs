//! Decides whether sites mirror their buckets, which means that all deletions replicate. Each site publishes a flag,
//! and all must have it. So an upgrade changes nothing by itself, and neither does a site that an earlier release has
//! joined.

use crate::site::entry::SiteEntry;
use crate::site::subject::SubjectKind;
use crate::site::{field, membership};
use crate::state::context::Context;
use crate::state::site::rules;
use crate::state::{cluster_status, rows, site_changes};

/// A new site follows the others, and the first one mirrors.
pub(super) fn begin(context: &Context<'_>, own: &mut SiteEntry, known: &[SiteEntry]) {
    let others = Vec::from_iter(known.iter().filter(|one| one.subject != own.subject).cloned());

    if rules::supports_mirroring(context.tables)
        && (known.is_empty() || membership::is_mirroring(&others))
    {
        own.write(field::MIRRORS, rows::site::stamp(context), field::flag(true));
    }
}

pub(super) fn turn_on(context: &mut Context<'_>) {
    for mut entry in rows::site::of_kind(context.tables, SubjectKind::Member) {
        if entry.exists() && !entry.is_set(field::MIRRORS) {
            entry.write(field::MIRRORS, rows::site::stamp(context), field::flag(true));
            rows::site::put(context, entry);
        }
    }
    refresh(context);
}

/// Publishes how this site encrypts objects, and brings the buckets in line with the flags of all.
pub(crate) fn refresh(context: &mut Context<'_>) {
    let Some(site) = rows::site::membership(context.tables)
        .filter(|_| rules::supports_mirroring(context.tables))
    else {
        return;
    };

    let mut own = rows::site::get_or_new(context.tables, &SubjectKind::Member.named(&site.name));
    let encrypts_all = cluster_status::get(context.tables).exported_ring_key > 0;
    if encrypts_all && own.exists() && !own.is_set(field::ENCRYPTS_ALL) {
        own.write(field::ENCRYPTS_ALL, rows::site::stamp(context), field::flag(true));
        rows::site::put(context, own);
    }

    site_changes::publish_key_names(context);
    rules::maintain_all(context);
}
