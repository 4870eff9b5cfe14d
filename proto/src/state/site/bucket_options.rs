//! Applies the commands with which an operator excludes a bucket from site replication, includes it again, or chooses
//! which of its settings the sites share.

use crate::rejection::Rejection;
use crate::site::field;
use crate::site::subject::SubjectKind;
use crate::state::context::Context;
use crate::state::site::{epochs, export, merge};
use crate::state::{rows, site_limits};

pub(super) fn exclude(context: &mut Context<'_>, name: &str) {
    let mut entry = rows::site::get_or_new(context.tables, &SubjectKind::Bucket.named(name));
    let is_unconfirmed = epochs::has_unrelated_buckets(&entry) || entry.is_set(field::NEEDS_REVIEW);
    if !entry.is_excluded() || is_unconfirmed {
        epochs::begin_exclusion(context, &mut entry);
        merge::put_into_effect(context, entry);
    }
}

pub(super) fn note_compared(context: &mut Context<'_>, name: &str, epoch: u64) {
    let entry = rows::site::get(context.tables, &SubjectKind::Bucket.named(name));
    let Some(mut entry) = entry.filter(|entry| entry.epoch == epoch) else { return };

    entry.local.compared_epoch = epoch;
    rows::site::put(context, entry);
}

/// Shares an excluded bucket again, or one that was kept after its deletion at another site.
pub(super) fn include(context: &mut Context<'_>, name: &str) -> Result<(), Rejection> {
    let entry = rows::site::get(context.tables, &SubjectKind::Bucket.named(name));
    let Some(mut entry) = entry.filter(|entry| entry.is_excluded() || entry.local.is_kept) else {
        return Ok(());
    };
    site_limits::check_room_for_any(context.tables)?;

    if entry.is_excluded() {
        entry.delete();
    }
    epochs::detach(&mut entry);
    merge::put_into_effect(context, entry);

    // The record replicates, so a site that forgets the inclusion learns of it again.
    let mut entry = rows::site::get_or_new(context.tables, &SubjectKind::Bucket.named(name));
    let epoch = entry.epoch.to_be_bytes().to_vec();
    entry.write(field::INCLUDED, rows::site::stamp(context), epoch);
    rows::site::put(context, entry);
    Ok(())
}

/// Turning an option on makes this site's setting that of all sites.
pub(super) fn set_option(
    context: &mut Context<'_>,
    name: &str,
    option: &str,
    is_on: bool,
) -> Result<(), Rejection> {
    let known = field::OPTIONS.into_iter().find(|(one, _)| *one == option);
    let (_, setting) = known.ok_or(Rejection::Malformed)?;
    let entry = rows::site::get(context.tables, &SubjectKind::Bucket.named(name));
    let entry = entry.filter(|entry| entry.exists() && entry.local.epoch == entry.epoch);
    let mut entry = entry.ok_or(Rejection::NoSuchBucket)?;

    let stamp = rows::site::stamp(context);
    entry.write(option, stamp, field::flag(is_on));
    let local = export::fields(context.tables, &entry).unwrap_or_default();
    entry.write(setting, stamp, local.get(setting).to_vec());
    merge::put_into_effect(context, entry);
    Ok(())
}
