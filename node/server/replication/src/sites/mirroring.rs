//! Turns on mirroring, with which all deletions replicate between sites, for sites that joined under an earlier
//! release.

use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_proto::Operation;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::MIRROR_LEVEL;
use vaultaire_proto::site::call::{MirrorSurvey, SiteAnswer, SiteRequest};
use vaultaire_proto::site::change::SiteChange;
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::field;
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::{admin, handlers};

use crate::regions::ReplicationContext;
use crate::sites::client::{SiteClient, SiteError};
use crate::sites::entries::{self, FRESH, Roster, STALE};
use crate::sites::{condition, deletions};

const ANSWER_MAX: Duration = Duration::from_secs(25);

handlers! {
    context: ReplicationContext;
    MirrorSitesRequest => mirror, |request| Effect::on("sites").unless(request.validate_only);
}

type Setting = fn(&MirrorSurvey) -> &[u8];

/// One bucket at this site, and its copies at the others.
struct Copies<'a> {
    entry: &'a SiteEntry,
    own: &'a MirrorSurvey,
    others: Vec<&'a MirrorSurvey>,
}

async fn mirror(
    ctx: &ReplicationContext,
    request: admin::MirrorSitesRequest,
) -> Result<admin::MirrorSitesResponse, Error> {
    let roster = Roster::require(ctx).await?;
    let own = survey(ctx).await?;
    let others = survey_others(ctx, &roster).await?;

    let is_unknown = |name: &&String| own.iter().all(|bucket| bucket.name != **name);
    if let Some(name) = request.excepted_buckets.iter().find(is_unknown) {
        return Err(Error::Usage(format!("nothing was changed: the sites share no bucket {name}")));
    }

    let shared = condition::shared_buckets(ctx).await?;
    let mirrored = shared.iter().filter(|row| row.rules.is_mirrored);
    let mirrored = Vec::from_iter(mirrored.map(|row| row.name.to_string()));

    let mut buckets = Vec::new();
    let mut changes = Vec::new();
    for bucket in &own {
        let subject = SubjectKind::Bucket.named(&bucket.name);
        let Some(entry) = entries::find(ctx, FRESH, subject).await? else { continue };

        let others = others.iter().filter(|other| other.name == bucket.name).collect();
        let copies = Copies { entry: &entry, own: bucket, others };
        let is_excepted = request.excepted_buckets.contains(&bucket.name);

        let mut conflict = None;
        if !is_excepted && !mirrored.contains(&bucket.name) {
            conflict = deletions::expiration_conflict(ctx, &roster, &bucket.name).await?;
        }

        let mut plan = copies.plan(is_excepted || conflict.is_some(), &mut changes);
        plan.notes.extend(conflict);
        buckets.push(plan);
    }

    // Mirroring is enabled last, so that the exceptions for buckets are already in place.
    changes.push(SiteChange::Mirror);
    if !request.validate_only {
        for change in changes {
            ctx.control.propose("site replication", Operation::ChangeSites(change)).await?;
        }
        entries::settle_buckets(ctx).await?;
    }
    Ok(admin::MirrorSitesResponse { buckets })
}

impl Copies<'_> {
    fn plan(&self, is_excepted: bool, changes: &mut Vec<SiteChange>) -> admin::MirrorPlan {
        let name = &self.own.name;
        let mut plan = admin::MirrorPlan { bucket: name.clone(), ..Default::default() };
        let mut set = |option: &str, is_on| {
            if self.entry.is_set(option) != is_on {
                let field = option.to_owned();
                changes.push(SiteChange::SetOption { bucket: name.clone(), field, is_on });
            }
        };

        if is_excepted {
            set(field::SHARES_EXPIRATION, false);
            plan.notes.push("its expiration rules and its deletions stay local".to_owned());
            return plan;
        }

        let settings: [(_, _, Setting); 2] = [
            (field::OPTIONS[0], "--expiration", |survey| &survey.expiration),
            (field::OPTIONS[1], "--retention", |survey| &survey.retention),
        ];
        for ((option, setting), flag, value_of) in settings {
            let own = value_of(self.own);
            let differing = self.others.iter().map(|other| value_of(other));
            let differing = Vec::from_iter(differing.filter(|value| *value != own));

            if !self.entry.is_set(option) && differing.iter().any(|value| !value.is_empty()) {
                plan.notes.push(format!(
                    "the sites differ in the {setting}: run `vaultaire site bucket {name} {flag} on` at the site whose setting should apply to all"
                ));
                continue;
            }

            if !differing.is_empty() {
                plan.notes.push(format!("the other sites receive this site's {setting}"));
            }
            set(option, true);
            plan.is_mirrored |= option == field::SHARES_EXPIRATION;
        }

        let all = self.others.iter().copied().chain([self.own]);
        plan.deleted_versions = all.map(|survey| survey.erased_elsewhere).sum();
        plan
    }
}

/// The shared buckets of this site.
pub(super) async fn survey(ctx: &ReplicationContext) -> Result<Vec<MirrorSurvey>, Error> {
    let catalog = ctx.proposer.catalog();
    if queries::cluster_status(catalog, FRESH).await?.command_level < MIRROR_LEVEL {
        return Err(Error::Unmet(
            "mirroring needs all nodes of all sites to be upgraded".to_owned(),
        ));
    }

    let first = Some(SubjectKind::Bucket.named(""));
    let settings = entries::read_all(ctx, first, entries::inventory).await?;

    let mut surveys = Vec::new();
    for bucket in condition::shared_buckets(ctx).await? {
        let name = bucket.name.to_string();
        let Some(entry) = settings.iter().find(|entry| entry.subject.name == name) else {
            continue;
        };

        let mut erased_elsewhere = 0;
        for shard in ctx.proposer.shards() {
            erased_elsewhere += queries::erased_elsewhere(catalog, STALE, shard, bucket.id).await?;
        }

        let expiration = entry.value(field::EXPIRATION);
        let retention = entry.value(field::RETENTION);
        surveys.push(MirrorSurvey { name, expiration, retention, erased_elsewhere });
    }
    Ok(surveys)
}

async fn survey_others(
    ctx: &ReplicationContext,
    roster: &Roster,
) -> Result<Vec<MirrorSurvey>, Error> {
    let mut surveys = Vec::new();

    for peer in Vec::from_iter(roster.peers()) {
        let client = SiteClient::of_peer(ctx, roster, &peer).await?;
        let answer = match client.ask(SiteRequest::PlanMirroring, ANSWER_MAX).await {
            Ok(SiteAnswer::Planned { buckets }) => Ok(buckets),
            Ok(_) => Err(SiteError::unexpected()),
            Err(error) => Err(error),
        };

        surveys.extend(answer.map_err(|error| {
            Error::Unmet(format!(
                "nothing was changed: site {} {error}. Mirroring needs all sites to be running, and upgraded from 0bab28d",
                peer.name
            ))
        })?);
    }
    Ok(surveys)
}
