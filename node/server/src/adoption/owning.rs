//! Admin calls for an adopted bucket in the mode `own`, which migrates its objects from the source bucket into the
//! cluster: the preconditions, changes of mode, and status. `vaultaire_migration` moves the objects.

use vaultaire_cluster::error::Error;
use vaultaire_data::backends;
use vaultaire_data::data::deletion_guard::RELEASE;
use vaultaire_data::data::source_buckets;
use vaultaire_learner::live::terms;
use vaultaire_learner::stake::rounded;
use vaultaire_migration::orders::OwnOptions;
use vaultaire_migration::{MigrationState, sites};
use vaultaire_planning::learning::adopted::{Adopted, store, tiering};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::Occasion;
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::migration::{Audit, Migration};
use vaultaire_proto::row::source_bucket::{AdoptionMode, SourceBucket};
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{BucketId, BucketName, ObjectKey, Operation, Rejection, TimeMs};
use vaultaire_runtime::admin::{self, MigrationOrder, OutOfBandWriteDecision};
use vaultaire_runtime::grpc::names;
use vaultaire_storage::source_bucket::ownership_marker::{self, OwnershipMarker};
use vaultaire_storage::source_bucket::survey::Survey;

use super::FRESH;
use crate::adoption::AdoptionContext;

/// More than the changes of mode in one rollback.
const ROLLBACK_RETRIES_MAX: usize = 5;

const OUT_OF_BAND_WRITES_PAGE: usize = 200;
const LOOKUPS_MAX: usize = 1000;

const UNENCRYPTED: &str = "the source bucket encrypts new objects, but the cluster encrypts \
    nothing until you run `vaultaire encryption export`";

/// Fails if the catalog could diverge from the source bucket, or if migrated objects would lose their encryption.
pub async fn check_migratable(
    ctx: &AdoptionContext,
    source_bucket: &SourceBucket,
    survey: &Survey,
) -> Result<(), Error> {
    ctx.control.ensure_supported(&Operation::PurgeSource { bucket: BucketId::default() }).await?;
    let encrypts = queries::key_ring(ctx.proposer.catalog(), FRESH).await?.1 > 0;
    let why = match (survey.versioning.as_deref(), survey.has_expiry) {
        (None, _) => {
            "it is not known whether it has versions; grant the key s3:GetBucketVersioning"
        }
        (_, None) => {
            "its lifecycle rules are not known, and may delete objects; grant the key \
             s3:GetLifecycleConfiguration, and remove rules that are in neither the S3 nor the \
             Google format"
        }
        (_, Some(true)) => {
            "a lifecycle rule of the source bucket deletes objects or versions, which only the \
             cluster may do during a migration; disable that rule"
        }
        _ if !encrypts && is_encrypted(survey) => UNENCRYPTED,
        _ if !encrypts && survey.encryption.is_none() => {
            "it is not known whether it is encrypted; grant the key \
             s3:GetEncryptionConfiguration, or run `vaultaire encryption export`"
        }
        _ => return Ok(()),
    };
    Err(Error::Unmet(format!(
        "bucket {} cannot be migrated: {why}; nothing was changed",
        source_bucket.name
    )))
}

/// Fails if the bucket would gain versioning at the end of its migration.
pub async fn check_versioning(
    ctx: &AdoptionContext,
    name: &BucketName,
    survey: &Survey,
) -> Result<(), Error> {
    if survey.versioning.as_deref() == Some("Enabled") {
        return Ok(());
    }

    match sites::versioning_conflict(ctx.proposer.catalog(), name).await? {
        Some(conflict) => Err(Error::Unmet(format!("nothing was changed: {conflict}"))),
        None => Ok(()),
    }
}

fn is_encrypted(survey: &Survey) -> bool {
    survey.encryption.as_ref().is_some_and(|algorithm| !algorithm.is_empty())
}

/// Returns an error message if the source bucket's ownership marker is not that of this bucket, which may be new.
pub fn foreign_ownership_marker(
    ctx: &AdoptionContext,
    row: Option<&Bucket>,
    survey: &Survey,
) -> Option<String> {
    let found = survey.ownership_marker.as_ref()?;
    let is_own = row.is_some_and(|row| {
        OwnershipMarker::new(ctx.proposer.catalog().cluster(), row.id).succeeds(found)
    });
    (!is_own).then(|| {
        format!(
            "cluster {:?} is migrating it, and may have objects that the source bucket lacks; \
             roll the migration back there, or if that cluster is permanently lost, delete {} \
             from the source bucket",
            found.cluster,
            ownership_marker::KEY
        )
    })
}

/// Starts the migration or the rollback that leads to the requested mode.
pub async fn change_mode(
    ctx: &AdoptionContext,
    adopted: &Adopted,
    mode: admin::AdoptionMode,
    options: OwnOptions,
) -> Result<(), Error> {
    let migration = MigrationState::read(&ctx.proposer, &ctx.migrator, adopted.row.id).await?;
    if mode == admin::AdoptionMode::Own {
        // The tags that tiering plans have set would otherwise be migrated with their objects.
        if !migration.mode.has_rows() {
            tiering::stop(&ctx.planning, &adopted.row).await?;
            tiering::remove_tags(&ctx.planning, adopted).await?;
        }
        return migration.own(options).await;
    }
    if let Some(accepts) = options.accepts_unverified {
        migration.accept_unverified(accepts).await?;
    }
    if let Some(keeps_originals) = options.keeps_originals {
        migration.keep_originals(keeps_originals).await?;
    }
    if mode == admin::AdoptionMode::Shared { roll_back(ctx, migration).await } else { Ok(()) }
}

/// A rollback that is already running changes the bucket too, so a conflict is retried with the current state.
async fn roll_back(ctx: &AdoptionContext, migration: MigrationState<'_>) -> Result<(), Error> {
    let mut outcome = migration.roll_back().await;

    for _ in 0..ROLLBACK_RETRIES_MAX {
        if !matches!(outcome, Err(Error::Rejected { rejection: Rejection::OperationAborted, .. })) {
            break;
        }

        let current =
            MigrationState::read(&ctx.proposer, &ctx.migrator, migration.row().id).await?;
        outcome = current.roll_back().await;
    }
    outcome
}

async fn named<'a>(ctx: &'a AdoptionContext, name: &str) -> Result<MigrationState<'a>, Error> {
    MigrationState::read(
        &ctx.proposer,
        &ctx.migrator,
        names::find_any_bucket(&ctx.proposer, name).await?.id,
    )
    .await
}

pub async fn order(
    ctx: &AdoptionContext,
    request: admin::OrderMigrationRequest,
) -> Result<admin::OrderMigrationResponse, Error> {
    let mut migration = named(ctx, &request.name).await?;
    match request.order() {
        MigrationOrder::Unspecified => {
            return Err(Error::Usage("specify the operation".to_owned()));
        }
        MigrationOrder::Compare => migration.compare().await?,
        MigrationOrder::ReleaseBrake => {
            migration.release_deletion_guard(backends::time_after(&ctx.proposer, RELEASE)).await?
        }
        MigrationOrder::FinishAcceptingUnlisted => {
            migration.accept_unlisted().await?;
            migration.finish(false).await?;
        }
        order @ (MigrationOrder::Finish | MigrationOrder::FinishWithoutStore) => {
            migration.finish(order == MigrationOrder::FinishWithoutStore).await?;
        }
    }

    let finishes =
        !matches!(request.order(), MigrationOrder::Compare | MigrationOrder::ReleaseBrake);
    let warning = migration.unlisted_warning().filter(|_| finishes).unwrap_or_default();
    Ok(admin::OrderMigrationResponse { warning })
}

pub async fn look_up(
    ctx: &AdoptionContext,
    request: admin::LookUpSourceObjectsRequest,
) -> Result<admin::LookUpSourceObjectsResponse, Error> {
    if request.objects.len() > LOOKUPS_MAX {
        return Err(Error::Usage(format!("look up at most {LOOKUPS_MAX} objects at a time")));
    }

    let mut wanted = Vec::new();
    for admin::SourceObject { key, version_id } in &request.objects {
        let parsed =
            ObjectKey::parse(key).map_err(|error| Error::Usage(format!("{key:?}: {error}")))?;
        wanted.push((parsed, Some(version_id.clone()).filter(|id| !id.is_empty())));
    }

    let found = named(ctx, &request.name).await?.look_up(&wanted).await?;
    let missing = request.objects.into_iter().zip(found).filter(|(_, is_found)| !is_found);
    Ok(admin::LookUpSourceObjectsResponse { missing: missing.map(|(object, _)| object).collect() })
}

pub async fn resolve(
    ctx: &AdoptionContext,
    request: admin::ResolveOutOfBandWritesRequest,
) -> Result<admin::ResolveOutOfBandWritesResponse, Error> {
    let (migration, from) = (named(ctx, &request.name).await?, format!("{}\0", request.after));
    let page =
        migration.out_of_band_writes(&request.prefix, &from, OUT_OF_BAND_WRITES_PAGE).await?;
    match request.decision() {
        OutOfBandWriteDecision::Unspecified => {}
        OutOfBandWriteDecision::KeepStore => migration.resolve(&page, Occasion::StoreWins).await?,
        OutOfBandWriteDecision::KeepCluster => {
            migration.resolve(&page, Occasion::ClusterWins).await?
        }
    }
    let left =
        migration.out_of_band_writes(&request.prefix, &from, OUT_OF_BAND_WRITES_PAGE).await?;
    let out_of_band_writes = page.into_iter().map(|out_of_band_write| admin::OutOfBandWrite {
        is_resolved: left.iter().all(|other| other.key != out_of_band_write.key),
        key: out_of_band_write.key.to_string(),
        size_bytes: out_of_band_write.found.as_ref().map(|found| found.size_bytes),
        modified_ms: out_of_band_write.found.map(|found| found.modified.0),
    });
    Ok(admin::ResolveOutOfBandWritesResponse { out_of_band_writes: out_of_band_writes.collect() })
}

pub async fn remaining(
    ctx: &AdoptionContext,
    request: admin::ListRemainingRequest,
) -> Result<admin::ListRemainingResponse, Error> {
    let migration = named(ctx, &request.name).await?;
    let page = migration.remaining(request.prefix, request.after).await?;

    // Of the moves that were given up, only the last keeps its reason.
    let refusal =
        queries::source_totals(ctx.proposer.catalog(), FRESH, migration.row().id).await?.refusal;

    let mut objects = Vec::new();
    for object in page.objects {
        let refused = refusal.strip_prefix(&format!("{:?}: ", object.key.as_str()));
        let reason = migration.failure_of(&object).await?.or(refused.map(str::to_owned));
        objects.push(admin::RemainingObject {
            key: object.key.to_string(),
            size_bytes: object.version.size_bytes,
            reason: reason.unwrap_or_default(),
            version_id: object.version.source_id().unwrap_or_default().to_owned(),
        });
    }
    Ok(admin::ListRemainingResponse { objects, continues_after: page.continues_after })
}

/// Returns the status of the migration, and its problems.
pub async fn status(
    ctx: &AdoptionContext,
    Adopted { row, source_bucket }: &Adopted,
    survey: Option<&Survey>,
) -> Result<(Option<admin::Migration>, Vec<String>), Error> {
    let (catalog, mut problems) = (ctx.proposer.catalog(), Vec::new());
    problems.extend(survey.and_then(|survey| foreign_ownership_marker(ctx, Some(row), survey)));
    let stage = match row.rules.adoption {
        Some(AdoptionMode::Indexing) => "indexing",
        Some(AdoptionMode::Owned) => "owned",
        Some(AdoptionMode::Returning | AdoptionMode::Closing | AdoptionMode::Clearing) => {
            "returning"
        }
        Some(AdoptionMode::Finishing | AdoptionMode::Finished) => "finishing",
        Some(AdoptionMode::ReadOnly | AdoptionMode::Shared) | None => {
            if problems.is_empty() && survey.is_some_and(|survey| survey.ownership_marker.is_some())
            {
                problems.push(format!(
                    "{} in the source bucket says that this cluster owns it. After a restore from \
                     an older backup, objects that had been moved are missing: use `--mode own`, \
                     then run `vaultaire cluster reconcile`. Otherwise delete that file",
                    ownership_marker::KEY
                ));
            }
            return Ok((None, problems));
        }
    };
    let Migration { terms, audit, last_audit, obstacle, .. } =
        queries::bucket_extras(catalog, FRESH, row.id).await?.migration;
    let totals = queries::source_totals(catalog, FRESH, row.id).await?;
    let is_versioned = row.versioning != Versioning::Off;
    if stage == "owned" {
        let lacks_ownership_marker = !is_versioned
            && survey.is_some_and(|survey| {
                survey.ownership_marker != Some(OwnershipMarker::new(catalog.cluster(), row.id))
            });
        problems.extend(
            lacks_ownership_marker.then(|| vaultaire_migration::without_ownership_marker(row)),
        );
        problems.extend(
            (totals.out_of_band_writes > 0)
                .then(|| source_buckets::with_out_of_band_writes(row, totals.out_of_band_writes)),
        );

        // The source bucket's settings may have changed since the migration began.
        if survey.is_some_and(is_encrypted) && queries::key_ring(catalog, FRESH).await?.1 == 0 {
            problems.push(UNENCRYPTED.to_owned());
        }
        if survey.is_some_and(|survey| survey.has_expiry == Some(true)) {
            problems.push(
                "a lifecycle rule of the source bucket deletes objects; disable it".to_owned(),
            );
        }
    }
    let is_told = obstacle.is_empty() || problems.contains(&obstacle);
    problems.extend((!is_told).then_some(obstacle));
    let transfer_nano_usd = store::book(source_bucket)?.and_then(|book| {
        rounded(&book, book.for_bytes(terms::egress(&book, "internet")?, totals.original_bytes))
            .ok()
    });

    let kept_ms = queries::cluster_status(catalog, FRESH).await?.kept_for_backups_ms;
    let collects = !terms.keeps_originals && matches!(stage, "owned" | "finishing");
    let next_deletion = if collects { first_due(ctx, row.id).await? } else { None };
    let wait_until = next_deletion
        .map(|due| due.plus_ms(kept_ms))
        .filter(|time| *time > ctx.proposer.clock().now());

    let refusal = match totals.originals {
        0 => String::new(),
        _ => vaultaire_migration::remaining::failing_move(&ctx.proposer, row.id)
            .await?
            .unwrap_or(totals.refusal),
    };

    let migration = admin::Migration {
        deletions_wait_until_ms: wait_until.map(|time| time.0),
        waits_for_backups: wait_until.is_some() && kept_ms > 0,
        stage: stage.to_owned(),
        originals: totals.originals,
        original_bytes: totals.original_bytes,
        transfer_nano_usd,
        pending_write_backs: totals.pending_write_backs,
        stale_objects: totals.stale_objects,
        out_of_band_writes: totals.out_of_band_writes,
        refusal,
        keeps_originals: terms.keeps_originals,
        checks_conditions: terms.checks_writes && terms.checks_deletions,
        audit: audit.map(shown),
        last_audit: last_audit.map(shown),
        accepts_unverified: terms.accepts_unverified,
        normalizes: rule_names(row.rules.keys),
        is_versioned,
        versions: totals.versions,
        delete_markers: totals.delete_markers,
        has_changes: totals.first_change.is_some(),
    };
    Ok((Some(migration), problems))
}

/// The earliest time at which a stale source object is due for deletion.
async fn first_due(ctx: &AdoptionContext, bucket: BucketId) -> Result<Option<TimeMs>, Error> {
    let mut oldest = Vec::new();
    for shard in ctx.proposer.shards() {
        let page = queries::stale_objects(
            ctx.proposer.catalog(),
            FRESH,
            shard,
            bucket,
            TimeMs(u64::MAX),
            1,
        );
        oldest.extend(page.await?);
    }
    Ok(oldest.iter().map(|row| row.due).min())
}

fn rule_names(rules: KeyRules) -> Vec<String> {
    let named = [
        (rules.strips_leading_slashes, "leading_slashes"),
        (rules.merges_slashes, "repeated_slashes"),
        (rules.resolves_dots, "dot_segments"),
        (rules.converts_backslashes, "backslashes"),
    ];
    named.into_iter().filter(|(applies, _)| *applies).map(|(_, name)| name.to_owned()).collect()
}

fn shown(
    Audit { attempt, began, objects, differences, example, .. }: Audit,
) -> admin::MigrationAudit {
    admin::MigrationAudit {
        is_first: attempt == 0,
        began_ms: began.0,
        objects,
        differences,
        example,
    }
}
