//! The status of all sites. Each site reports what it has still to send, and its own conflicts.

use std::time::Duration;

use futures::future::join_all;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::GroupId;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::replication::LINKS_MAX;
use vaultaire_proto::site::call::{SiteAnswer, SiteDirection, SiteRequest};
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::entry::{SEQUENCES_PER_MS, SiteEntry};
use vaultaire_proto::site::field;
use vaultaire_proto::site::membership::{JoinPhase, SiteMember, is_mirroring};
use vaultaire_proto::site::problem::Problem;
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_runtime::admin::{self, ExistingVersions};
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::handlers;

use crate::regions::{self, ReplicationContext, site_health};
use crate::sites::client::{SiteClient, SiteError};
use crate::sites::conflicts::narrowed_note;
use crate::sites::entries::{self, FRESH, Roster, STALE};
use crate::sites::obstacles;

const ANSWER_MAX: Duration = Duration::from_secs(4);
const COUNTED_MAX: usize = 1000;
const NOTES_MAX: usize = 100;

handlers! {
    context: ReplicationContext;
    GetSiteStatusRequest => status, reads;
}

/// One site's backlog to each other site, and its warnings.
type Report = (Vec<SiteDirection>, Vec<String>);

async fn status(
    ctx: &ReplicationContext,
    _: admin::GetSiteStatusRequest,
) -> Result<admin::GetSiteStatusResponse, Error> {
    let mut answer = admin::GetSiteStatusResponse::default();
    let Some(roster) = Roster::read(ctx, FRESH).await? else { return Ok(answer) };
    answer.name.clone_from(&roster.membership.name);
    answer.is_mirroring = is_mirroring(&roster.entries);

    let members: Vec<SiteMember> = roster.members().collect();
    let reports = join_all(members.iter().map(|member| report_of(ctx, &roster, member))).await;
    for (SiteMember { name, url, is_pending, .. }, report) in members.into_iter().zip(reports) {
        let mut site = admin::Site { name, url, is_pending, ..Default::default() };
        match report? {
            Ok((directions, notes)) => {
                answer.directions.extend(directions.into_iter().map(|one| shown(&site.name, one)));
                site.notes = notes;
            }
            Err(_) if is_pending => {
                site.problem = format!(
                    "has not completed its join: repeat `vaultaire site join` there, or run `vaultaire site remove {}`",
                    site.name
                );
            }
            Err(error) => site.problem = error.to_string(),
        }
        answer.sites.push(site);
    }

    let buckets =
        entries::read_all(ctx, Some(SubjectKind::Bucket.named("")), entries::stored).await?;
    let is_mirroring = answer.is_mirroring;
    let has_options = |bucket: &admin::SiteBucket| {
        let has_option = bucket.replicates_expiration || bucket.replicates_retention;
        bucket.is_excluded || has_option || is_mirroring && !bucket.is_absent
    };
    answer.buckets = buckets.iter().map(options_of).filter(has_options).collect();
    Ok(answer)
}

/// The outer error is a local failure, and the inner one concerns the other site.
pub(super) async fn report_of(
    ctx: &ReplicationContext,
    roster: &Roster,
    site: &SiteMember,
) -> Result<Result<Report, SiteError>, Error> {
    if site.name == roster.membership.name {
        return Ok(Ok((outgoing(ctx, roster).await?, notes(ctx, roster).await?)));
    }

    let client = SiteClient::of_peer(ctx, roster, site).await?;
    Ok(client.ask(SiteRequest::Status, ANSWER_MAX).await.and_then(|answer| match answer {
        SiteAnswer::Status { directions, notes } => Ok((directions, notes)),
        _ => Err(SiteError::unexpected()),
    }))
}

/// This site's backlog to each other site.
pub(super) async fn outgoing(
    ctx: &ReplicationContext,
    roster: &Roster,
) -> Result<Vec<SiteDirection>, Error> {
    let links = regions::status::links(ctx, None).await?.0;
    let remotes = region_clients::all(ctx.proposer.catalog(), STALE).await?;

    let first_bucket = Some(SubjectKind::Bucket.named(""));
    let attention = entries::read_all(ctx, first_bucket, entries::needing_attention).await?;
    let has_unsent_buckets = attention.iter().any(is_unsent_bucket);

    // A site that is still joining has identities and buckets that it has not published yet.
    let unpublished = u64::from(roster.membership.phase != JoinPhase::Joined);

    let mut directions = Vec::new();
    for peer in roster.peers().filter(|peer| !peer.is_pending) {
        let pending = unacknowledged(ctx, roster, &peer, COUNTED_MAX).await?;
        let mut direction = SiteDirection {
            pending_changes: (pending.len() as u64).max(unpublished),
            change_lag_ms: lag_ms(ctx, &pending),
            agreement: roster.membership.progress(&peer.access_key).agreement,
            to: peer.name,
            has_unsent_buckets,
            ..SiteDirection::default()
        };

        if remotes.iter().all(|remote| remote.name != direction.to) {
            direction.has_unsent_buckets = true;
            "the site has no remote yet, so no object is sent; a role must not have its name"
                .clone_into(&mut direction.note);
        }
        for link in links.iter().filter(|link| link.remote == direction.to) {
            let is_copying =
                [ExistingVersions::Copying, ExistingVersions::Refilling].contains(&link.existing());
            direction.pending_versions += link.waiting;
            direction.version_lag_ms = direction.version_lag_ms.max(link.lag_ms);
            direction.blocked_versions += link.failed + link.held + link.skipped;
            direction.copying_buckets += u64::from(is_copying);
            direction.lacks_recovery_point |= link.complete_until_ms.is_none();
            if direction.note.is_empty() && !link.note.is_empty() {
                direction.note = format!("bucket {}: {}", link.bucket, link.note);
            }
        }
        directions.push(direction);
    }
    Ok(directions)
}

/// A bucket that this site has, but does not replicate because of a conflict.
fn is_unsent_bucket(entry: &SiteEntry) -> bool {
    let is_separated =
        matches!(entry.local.problem, Some(Problem::DifferentOwners | Problem::MigratedName));
    is_separated || entry.subject.kind == SubjectKind::Bucket && entry.is_outdated()
}

/// For each other site, the age of the oldest change of an identity or setting that it lacks.
pub(super) async fn change_lags(
    ctx: &ReplicationContext,
    roster: &Roster,
) -> Result<Vec<(String, u64)>, Error> {
    let mut lags = Vec::new();
    for peer in roster.peers().filter(|peer| !peer.is_pending) {
        let oldest = unacknowledged(ctx, roster, &peer, 1).await?;
        lags.push((peer.name, lag_ms(ctx, &oldest)));
    }
    Ok(lags)
}

async fn unacknowledged(
    ctx: &ReplicationContext,
    roster: &Roster,
    peer: &SiteMember,
    limit: usize,
) -> Result<Vec<SiteEntry>, Error> {
    let after = roster.membership.progress(&peer.access_key).acknowledged;
    if after == roster.membership.sequence {
        return Ok(Vec::new());
    }
    Ok(entries::view(ctx, STALE, SiteQuery::Changes { after, limit }).await?.entries)
}

fn lag_ms(ctx: &ReplicationContext, pending: &[SiteEntry]) -> u64 {
    let now = ctx.proposer.clock().now();
    pending
        .first()
        .map_or(0, |oldest| now.0.saturating_sub(oldest.local.sequence / SEQUENCES_PER_MS))
}

pub(super) async fn notes(ctx: &ReplicationContext, roster: &Roster) -> Result<Vec<String>, Error> {
    let mut notes = Vec::new();
    if roster.membership.phase != JoinPhase::Joined {
        notes.push("the first exchange of identities and settings is in progress".to_owned());
    }

    notes.extend(roster.membership.removal());
    if roster.membership.is_restored {
        let note = "the site was restored, and acknowledges no change until you run `vaultaire replication remote resume SITE`";
        notes.push(note.to_owned());
    }

    // All shards have the same links.
    let links = queries::links(ctx.proposer.catalog(), STALE, GroupId(1), None).await?.links.len();
    if links > LINKS_MAX {
        notes.push(format!(
            "the site has {links} pairs of a bucket and a destination, and refuses new buckets above {LINKS_MAX}; delete or exclude some"
        ));
    }

    let query = SiteQuery::Attention { after: None, limit: NOTES_MAX };
    let view = entries::view(ctx, STALE, query).await?;
    notes.extend(view.entries.iter().map(note_of));
    notes.extend(obstacles::notes(ctx).await?.into_iter().take(NOTES_MAX));

    let problems = site_health::problems(&ctx.proposer).await?;
    notes.extend(problems.into_iter().take(NOTES_MAX).map(|problem| problem.message));
    Ok(notes)
}

fn note_of(entry: &SiteEntry) -> String {
    let subject = &entry.subject;
    if let Some(problem) = &entry.local.problem {
        return format!("{subject}: {}", problem.describe(&subject.name));
    }

    let conflicts = entry.conflicts().join(", ");
    if entry.has_namesakes() {
        let review = match conflicts.as_str() {
            "" => String::new(),
            fields => format!(", and set these again, which differed: {fields}"),
        };
        return format!(
            "{subject} was created at several sites concurrently, and is disabled; if these are different people, delete the access keys of one and transfer their buckets; then run `vaultaire user enable {}`{review}",
            subject.name
        );
    }

    if conflicts.is_empty() {
        return narrowed_note(subject);
    }
    format!(
        "{subject} was changed at several sites concurrently ({conflicts}); review the result, and set the intended value at any site"
    )
}

pub(super) fn options_of(entry: &SiteEntry) -> admin::SiteBucket {
    admin::SiteBucket {
        name: entry.subject.name.clone(),
        is_excluded: entry.is_excluded(),
        is_absent: !entry.exists(),
        replicates_expiration: entry.is_set(field::SHARES_EXPIRATION),
        replicates_retention: entry.is_set(field::SHARES_RETENTION),
    }
}

fn shown(from: &str, direction: SiteDirection) -> admin::SiteLag {
    admin::SiteLag {
        from: from.to_owned(),
        to: direction.to,
        pending_changes: direction.pending_changes,
        change_lag_ms: direction.change_lag_ms,
        pending_versions: direction.pending_versions,
        version_lag_ms: direction.version_lag_ms,
        blocked_versions: direction.blocked_versions,
        copying_buckets: direction.copying_buckets,
        note: direction.note,
        agreed_at_ms: direction.agreement.agreed_at.map(|time| time.0),
        differences: direction.agreement.differences,
    }
}
