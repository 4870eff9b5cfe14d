//! The admin calls behind `vaultaire migrate`, which adopts and migrates all buckets of another S3 server. The
//! command keeps no state of its own: it derives each next step from `GetMigration`.

mod lifecycle;
mod settings;
mod differences;
mod notifications;
mod protection;

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_migration::sites;
use vaultaire_planning::learning::adopted::Adopted;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::level::{DEFAULT_BACKUPS_LEVEL, MINIO_EVENTS_LEVEL};
use vaultaire_proto::policy::{POLICY_SYNTAX_LEVEL, Policy};
use vaultaire_proto::row::import::{ImportRecord, ImportedSettings};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{Bucket, BucketExtras, BucketPhase, Versioning};
use vaultaire_proto::{BucketId, BucketName, Consistency, Operation, TimeMs};
use vaultaire_runtime::admin::{self, MigrationStage};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::handlers;

use self::settings::Translation;
use crate::adoption::{AdoptionContext, owning};

const FRESH: Consistency = Consistency::Linearizable;

handlers! {
    context: AdoptionContext;
    GetMigrationRequest => get, reads;
    ImportBucketRequest => import,
        |request| Effect::on(&request.name).unless(request.validate_only);
}

async fn get(
    ctx: &AdoptionContext,
    request: admin::GetMigrationRequest,
) -> Result<admin::GetMigrationResponse, Error> {
    let name = names::new_bucket(&request.name)?;
    let mut response = admin::GetMigrationResponse::default();
    let Some((row, extras)) = find(ctx, &name).await? else {
        let catalog = ctx.proposer.catalog();
        response.was_deleted = catalog.supports(DEFAULT_BACKUPS_LEVEL)
            && queries::imported_from(catalog, FRESH, name.to_string()).await?.import.is_some();
        response.set_stage(MigrationStage::Absent);
        return Ok(response);
    };
    if !is_from(&extras, &source_of(&request.url, &name)) {
        response.set_stage(MigrationStage::NameTaken);
        return Ok(response);
    }

    response.is_imported = extras.import.is_some();
    let record = extras.import.unwrap_or_default();
    response.set_stage(stage_of(row.rules.adoption, &record));
    response.owner = buckets::owner(&ctx.proposer, row.owner).await?;
    response.check = record.compared.map(|time| admin::SourceCheck {
        compared_ms: time.0,
        has_searched_drives: record.has_searched_drives,
    });

    if let Some(source_bucket) = extras.source_bucket {
        let adopted = Adopted { row, source_bucket };
        (response.migration, response.problems) = owning::status(ctx, &adopted, None).await?;
    }
    Ok(response)
}

async fn find(
    ctx: &AdoptionContext,
    name: &BucketName,
) -> Result<Option<(Bucket, BucketExtras)>, Error> {
    let catalog = ctx.proposer.catalog();
    let row = queries::bucket(catalog, FRESH, name.clone()).await?;
    let Some(row) = row.filter(|row| row.phase != BucketPhase::Deleted) else { return Ok(None) };

    let extras = queries::bucket_extras(catalog, FRESH, row.id).await?;
    Ok(Some((row, extras)))
}

fn source_of(url: &str, name: &BucketName) -> String {
    format!("{url}/{name}")
}

fn is_from(extras: &BucketExtras, source: &str) -> bool {
    match (&extras.source_bucket, &extras.import) {
        (Some(source_bucket), _) => {
            format!("{}/{}", source_bucket.url, source_bucket.name) == source
        }
        (None, Some(record)) => record.source == source,
        (None, None) => false,
    }
}

fn stage_of(mode: Option<AdoptionMode>, record: &ImportRecord) -> MigrationStage {
    match mode {
        Some(AdoptionMode::ReadOnly) => MigrationStage::ReadOnly,
        Some(AdoptionMode::Shared) => MigrationStage::Shared,
        Some(AdoptionMode::Indexing) => MigrationStage::Indexing,
        Some(AdoptionMode::Owned) => MigrationStage::Moving,
        Some(AdoptionMode::Returning | AdoptionMode::Closing | AdoptionMode::Clearing) => {
            MigrationStage::RollingBack
        }
        Some(AdoptionMode::Finishing | AdoptionMode::Finished) => MigrationStage::Verifying,
        None if record.is_complete => MigrationStage::Complete,
        None => MigrationStage::Detached,
    }
}

/// Refuses a policy that some node could not read during an upgrade. `Translation` reports other errors.
async fn check_policy_syntax(
    ctx: &AdoptionContext,
    name: &BucketName,
    text: &str,
) -> Result<(), Error> {
    let Ok(policy) = Policy::parse(text, name.as_str()) else { return Ok(()) };
    let catalog = ctx.proposer.catalog();
    let is_supported = catalog.supports(POLICY_SYNTAX_LEVEL)
        || queries::knows(catalog, POLICY_SYNTAX_LEVEL).await?;
    policy.check_syntax(is_supported).map_err(|error| Error::Usage(error.to_string()))
}

async fn import(
    ctx: &AdoptionContext,
    request: admin::ImportBucketRequest,
) -> Result<admin::ImportBucketResponse, Error> {
    ctx.control.ensure_groups()?;
    ensure_supported(ctx).await?;

    let name = names::new_bucket(&request.name)?;
    let source = source_of(&request.url, &name);
    let found = find(ctx, &name).await?.filter(|(_, extras)| is_from(extras, &source));
    let former = found.as_ref().and_then(|(_, extras)| extras.import.clone());
    if let Some(former) = &former {
        check_same_source(&name, former, &source)?;
    }
    let mut record = former.clone().unwrap_or_default();

    let asked = request.settings.unwrap_or_default();
    let Translation { settings, mut notes, expiring_rules } =
        Translation::new(&name, &asked, &record.enabled_rules)?;
    check_policy_syntax(ctx, &name, &asked.policy).await?;

    let mut conflict = None;
    let mut protections = Vec::new();
    if let Some((row, extras)) = &found {
        if !record.is_complete && !row.rules.is_forwarded() {
            protections = protection::changes(row, &asked);
        }
        if !protections.is_empty() {
            notes.push(
                "its versioning or default retention has changed at the source since the cutover, and \
                 applies only to the objects that are written after the bucket is complete"
                    .to_owned(),
            );
        }

        notes.extend(differences::notes(extras, &settings));
        conflict = differences::policy_conflict(&name, extras, &settings, asked.skips_policy);
    }

    // Only a validation is refused, so that a running migration still imports revocations.
    let row = found.as_ref().map(|(row, _)| row);
    if request.validate_only && conflict.is_none() && ends_unversioned(row, &asked) {
        conflict = sites::versioning_conflict(ctx.proposer.catalog(), &name).await?;
    }

    let webhooks = queries::webhooks(ctx.proposer.catalog(), FRESH).await?;
    let mut events = notifications::plan(&asked.notification_xml, &webhooks, found.as_ref());
    if record.is_complete {
        events = notifications::Plan::default();
    } else if !events.rules.is_empty() && !ctx.proposer.catalog().supports(MINIO_EVENTS_LEVEL) {
        events.rules.clear();
        notes.push("its notification rules are copied only once all nodes are upgraded".to_owned());
    }
    notes.extend(events.notes);

    let mut supported_settings = setting_names(&settings);
    supported_settings.extend(asked.transition.as_ref().map(|_| "transition".to_owned()));
    supported_settings.extend((!events.rules.is_empty()).then(|| "notifications".to_owned()));
    let response =
        admin::ImportBucketResponse { notes, expiring_rules, conflict, supported_settings };
    if request.validate_only {
        return Ok(response);
    }
    if let Some(conflict) = response.conflict.clone() {
        return Err(Error::Unmet(conflict));
    }
    let Some((row, extras)) = found else {
        return Err(Error::Unmet(format!("bucket {name} is not adopted from {source}")));
    };

    if row.rules.adoption.is_none() {
        protection::apply(&ctx.control, &row, protections).await?;
    }
    if !record.is_complete {
        record.source = source;
        record.is_complete = row.rules.adoption.is_none();
        record.enabled_rules.extend(response.expiring_rules.iter().cloned());
        record.enabled_rules.sort_unstable();
        record.enabled_rules.dedup();
    }

    let is_due = former.as_ref() != Some(&record)
        || request.check.is_some()
        || differences::changes_access(&extras, &settings);
    if is_due {
        // Without a new check, the bucket keeps the check that it has recorded when the command is applied.
        record.compared = request.check.map(|check| TimeMs(check.compared_ms));
        record.has_searched_drives = request.check.is_some_and(|check| check.has_searched_drives);
        buckets::change(&ctx.control, &row, BucketChange::Import { record, settings }).await?;
    }
    if !events.rules.is_empty() {
        buckets::change(&ctx.control, &row, BucketChange::Events(events.rules)).await?;
    }
    Ok(response)
}

/// Whether the migration is still to end, and with a bucket that lacks versioning. The cutover decides the latter.
fn ends_unversioned(row: Option<&Bucket>, source: &admin::SourceSettings) -> bool {
    match row.map(|row| (row.rules.adoption, row.versioning)) {
        Some((None, _)) => false,
        Some((Some(mode), versioning)) if mode.is_owned() => versioning != Versioning::Enabled,
        Some(_) | None => !source.is_versioned,
    }
}

/// `adopt --endpoint` can change the address, but a fully migrated bucket is recognized only by its import record.
fn check_same_source(name: &BucketName, record: &ImportRecord, source: &str) -> Result<(), Error> {
    if record.source == source {
        return Ok(());
    }

    let url = record.source.rsplit_once('/').map_or(record.source.as_str(), |(url, _)| url);
    Err(Error::Unmet(format!(
        "its migration began from {url}, and must end with that address; make that address lead to \
         the source, run `vaultaire adopt {name} --endpoint {url}`, and repeat `vaultaire migrate` \
         with it"
    )))
}

fn setting_names(settings: &ImportedSettings) -> Vec<String> {
    let names = [
        ("tags", settings.tags.is_empty()),
        ("cors", settings.cors.is_empty()),
        ("lifecycle", settings.lifecycle.is_empty()),
    ];
    names.into_iter().filter(|(_, is_empty)| !is_empty).map(|(name, _)| name.to_owned()).collect()
}

/// A dry run calls this too, so that it reports an unfinished upgrade. If all nodes are upgraded, this records
/// their command level, as the leader does by itself within seconds.
async fn ensure_supported(ctx: &AdoptionContext) -> Result<(), Error> {
    let change = BucketChange::Import {
        record: ImportRecord::default(),
        settings: ImportedSettings::default(),
    };
    let operation = Operation::ChangeBucket { bucket: BucketId::default(), change };
    ctx.control.ensure_supported(&operation).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_changed_address_is_refused_with_the_command_that_restores_it() {
        let name = BucketName::parse("photos").unwrap();
        let first = source_of("https://old.example.com:9000", &name);
        let record = ImportRecord { source: first.clone(), ..ImportRecord::default() };
        assert!(check_same_source(&name, &record, &first).is_ok());

        let changed = source_of("https://new.example.com", &name);
        let message = check_same_source(&name, &record, &changed).unwrap_err().to_string();
        let command = "`vaultaire adopt photos --endpoint https://old.example.com:9000`";
        assert!(message.contains(command), "{message}");
    }
}
