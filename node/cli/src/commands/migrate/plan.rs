//! The plan of `vaultaire migrate`: everything that a run checks before it changes anything. `inspection` makes the
//! checks for each bucket.

use std::collections::BTreeSet;
use std::path::Path;

use futures::{StreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::BucketName;
use vaultaire_proto::row::{CopyPolicy, archive_class};
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::{BUCKETS, USERS};
use vaultaire_storage::provider::{Provider, Support};

use super::coverage::{Coverage, KnownBuckets};
use super::drives::Drives;
use super::estimate::Estimate;
use super::identities::{self, Import};
use super::inspection::{BucketPlan, Inspector};
use super::quotas::{self, BucketExport};
use super::session::Session;
use super::tiering::Tiering;
use super::{Args, BUCKETS_AT_ONCE, archive, server_settings};
use crate::client::{Client, key_export, owner};
use crate::output::{STDOUT, bare, bytes};

/// Server-wide behavior that no bucket setting shows.
const DIFFERENCES_FROM_MINIO: [&str; 4] = [
    "`mc watch`, `mc mirror --watch`, snowball uploads and reads inside ZIP files are not supported",
    "each bucket without CORS rules gets one that allows all origins, if MinIO does; for buckets that \
     you create later, set s3.cors_origins",
    "as at Amazon S3, a missing key gives 403 instead of 404 to users who may not list the bucket, UTF-8 \
     metadata is returned in the encoding of RFC 2047, and responses have no header for nosniff",
    "AssumeRole takes no RoleArn or arn:xxx:xxx:xxx:xxxx, and at most 36 hours. Service accounts may call it \
     too, within their own limits. The Allow statements of session policies and of new bucket policies \
     have their meaning at Amazon S3, so s3:ListBucket needs the bucket's own ARN",
];

const LIMITS_BEFORE_CUTOVER: &str = "a bucket that is created through the cluster does not exist at \
    the source, so its applications cannot switch back. Until the cutover, bucket settings such as \
    versioning and lifecycle rules must be changed at the source (`mc ilm rule rm` reports success \
    although it is refused), an upload that names a KMS key needs more permissions, a form's file of \
    more than 1 MiB must be its last field, and the source reports a form's upload as ObjectCreated:Put";

const ACCEPT_OUTDATED: &str = "--accept-outdated-identities";

#[derive(Default)]
pub struct Plan {
    pub buckets: Vec<BucketPlan>,
    pub coverage: Coverage,
    pub owner: String,
    pub tier: admin::Tier,
    pub tiering: Option<Tiering>,
    pub drives: Option<Drives>,
    pub import: Option<Import>,
    pub identities: Option<identities::Report>,
    /// The names of MinIO's KMS keys, for which the cluster creates keys of its own.
    pub kms_keys: BTreeSet<String>,
    /// Only a dry run makes one.
    pub estimate: Option<Estimate>,
    pub notes: Vec<String>,
    pub blockers: Vec<String>,
}

impl Plan {
    pub async fn make(session: &Session, args: &Args) -> Result<Self, Error> {
        let export = args.bucket_export.as_deref().map(quotas::read).transpose()?;
        let tiering = args.tiering.as_deref().map(Tiering::read).transpose()?;
        let transition = tiering.as_ref().and_then(Tiering::transition);
        let mut plan =
            Self { tiering, drives: Drives::open(&args.source_drive)?, ..Self::default() };

        // No retry: a wrong address or certificate looks like an outage.
        let listed = session.source.bucket_names().await?;
        let selected = select(listed.as_deref(), args)?;

        let ring = session
            .retry(async |client: Client| client.call(admin::GetKeyRingRequest {}).await)
            .await?;
        let can_encrypt = ring.exported > 0 || args.export_keys.is_some();
        let cluster_id = &ring.cluster_id;
        let inspector = Inspector {
            session,
            args,
            cluster_id,
            can_encrypt,
            export: export.as_ref(),
            transition,
        };
        plan.add_buckets(&inspector, &selected).await;

        if let Some(listed) = &listed {
            plan.note_deleted_buckets(session, listed).await?;
        }
        plan.check_coverage(args, &selected, export)?;
        plan.add_identities(session, args, &listed.unwrap_or(selected)).await?;
        plan.add_tier(session, args).await?;
        plan.check_encryption(&ring, args.export_keys.as_deref());
        plan.add_kms_keys(session, args, &ring).await?;
        plan.check_drives(session, args).await?;
        plan.note_limits(session, args);

        if args.dry_run {
            plan.estimate = Some(Estimate::make(session, &plan.buckets, &plan.tier).await?);
        }
        Ok(plan)
    }

    async fn add_buckets(&mut self, inspector: &Inspector<'_>, names: &[String]) {
        let work = names.iter().map(|name| inspector.inspect(name));
        let outcomes: Vec<_> =
            stream::iter(Vec::from_iter(work)).buffered(BUCKETS_AT_ONCE).collect().await;

        for (name, outcome) in names.iter().zip(outcomes) {
            match outcome {
                Ok(bucket) => self.buckets.push(bucket),
                Err(error) => self.blockers.push(format!(
                    "bucket {name:?}: {error}. To migrate the others, name them with --bucket"
                )),
            }
        }
    }

    /// Such a bucket keeps its policy and the source's key in the cluster.
    async fn note_deleted_buckets(
        &mut self,
        session: &Session,
        listed: &[String],
    ) -> Result<(), Error> {
        let request = admin::ListAdoptionsRequest::default();
        let answer =
            session.retry(async |client: Client| client.call(request.clone()).await).await?;

        for adoption in answer.adoptions {
            if adoption.url == session.source.source_bucket.url
                && !listed.contains(&adoption.source_bucket)
            {
                let name = bare(&adoption.name);
                self.notes.push(format!(
                    "the source does not list bucket {name} for this key, but the cluster has \
                     adopted it; if it was deleted on purpose, run `vaultaire unadopt {name}`"
                ));
            }
        }
        Ok(())
    }

    fn check_coverage(
        &mut self,
        args: &Args,
        selected: &[String],
        export: Option<BucketExport>,
    ) -> Result<(), Error> {
        if !args.buckets.is_empty() {
            self.coverage = Coverage::Selected;
            return Ok(());
        }

        let known = KnownBuckets {
            on_drives: self.drives.as_ref().map(Drives::buckets).transpose()?,
            in_export: export.map(|export| export.names),
        };
        self.coverage = known.coverage(selected);
        self.blockers.extend(known.blockers(selected));
        Ok(())
    }

    async fn add_identities(
        &mut self,
        session: &Session,
        args: &Args,
        all_names: &[String],
    ) -> Result<(), Error> {
        let source_bucket = &session.source.source_bucket;
        let owners = self.buckets.iter().map(|bucket| bare(&bucket.state.owner));
        let owners = Vec::from_iter(owners.filter(|owner| !owner.is_empty()).map(str::to_owned));

        let owner = match args.owner.as_ref().or(owners.first()) {
            Some(owner) => owner.clone(),
            None if args.identities.has_export() => identities::default_owner(&source_bucket.url),
            None => session.retry(async |client: Client| owner::default(&client).await).await?,
        };
        if let Some(other) = owners.iter().find(|other| **other != owner) {
            self.blockers.push(format!(
                "some buckets are already owned by user {other}, and not by {owner}; migrate the \
                 buckets of each owner separately, with --bucket and --owner"
            ));
        }

        let names = if args.identities.has_export() { all_names } else { &[] };
        let migrated = migrated_names(session, names).await?;
        let source = identities::Source {
            url: &source_bucket.url,
            owner: &owner,
            buckets: &migrated,
            access_key: &source_bucket.access_key,
            secret_key: &session.source.secret_key,
        };
        let import = Import::read(&args.identities, &source)?;
        let has_imported = session
            .retry(async |client: Client| identities::check_owner(&client, &source).await)
            .await?;

        if args.identities.accepts_outdated() {
            self.notes.push(format!(
                "the identities are not compared with MinIO's, as {ACCEPT_OUTDATED} says"
            ));
        } else if has_imported && import.is_none() && args.cut_over {
            self.blockers.push(format!(
                "identities were imported from this server, and may have been revoked there since; \
                 pass a new export as --iam-export, or {ACCEPT_OUTDATED}"
            ));
        }

        if let Some(import) = &import {
            let report = session.retry(async |client: Client| import.plan(&client).await).await?;
            self.blockers.extend(report.blockers.iter().cloned());
            self.identities = Some(report);
        } else {
            let request = admin::GetUserRequest { user: format!("{USERS}{owner}") };
            session.retry(async |client: Client| client.call(request.clone()).await).await?;
        }

        self.import = import;
        self.owner = owner;

        let outdated = self.outdated_identities(session, args).await;
        self.blockers.extend(outdated);
        Ok(())
    }

    /// Why the export may grant access that MinIO no longer does, with the next step.
    pub async fn outdated_identities(&self, session: &Session, args: &Args) -> Option<String> {
        let import = self.import.as_ref().filter(|_| !args.identities.accepts_outdated())?;
        let server = &session.source;
        let source = identities::Source {
            url: &server.source_bucket.url,
            owner: &self.owner,
            buckets: &[],
            access_key: &server.source_bucket.access_key,
            secret_key: &server.secret_key,
        };

        let zip =
            session.retry(async |_: Client| server.iam_export(archive::BYTES_MAX).await).await;
        let is_current = zip
            .map_err(|error| error.to_string())
            .and_then(|zip| import.equals_export(&zip, &args.identities, &source));

        match is_current {
            Ok(true) => None,
            Ok(false) => Some(
                "MinIO's identities have changed since the export; run `mc admin cluster iam \
                 export` again, and pass the new file as --iam-export"
                    .to_owned(),
            ),
            Err(why) => Some(format!(
                "the export cannot be compared with MinIO's current identities: {why}. The key \
                 needs admin:ExportIAM, and a proxy must forward /minio/admin/. Otherwise, make a \
                 new export and pass {ACCEPT_OUTDATED}"
            )),
        }
    }

    /// Why a migration of all buckets may have missed one, with the next step.
    pub async fn new_buckets(&self, session: &Session, args: &Args) -> Option<String> {
        if !args.buckets.is_empty() {
            return None;
        }

        let listed = session.retry(async |_: Client| session.source.bucket_names().await).await;
        let Ok(Some(mut names)) = listed else {
            return Some(
                "the source's buckets cannot be listed again; repeat the command".to_owned(),
            );
        };

        // The key may not be allowed to list a new bucket.
        match self.drives.as_ref().map(Drives::buckets) {
            Some(Ok(on_drives)) => names.extend(on_drives),
            Some(Err(error)) => return Some(format!("{error}; repeat the command")),
            None => {}
        }

        let is_planned = |name: &String| self.buckets.iter().any(|one| one.source.name == *name);
        let name = names.into_iter().find(|name| !is_planned(name))?;
        Some(format!(
            "bucket {name:?} was created directly at the source during this run; point that \
             application at the cluster, and repeat the command"
        ))
    }

    async fn add_tier(&mut self, session: &Session, args: &Args) -> Result<(), Error> {
        let listed = session
            .retry(async |client: Client| client.call(admin::ListTiersRequest::default()).await)
            .await?;
        if args.cut_over && listed.paused_since_ms.is_some() {
            self.blockers.push("moves are paused; run `vaultaire tier resume`".to_owned());
        }

        if let Some(tiering) = &self.tiering {
            self.blockers.extend(tiering.blockers(&listed));
            self.notes.extend(tiering.notes(&listed));
        }

        let is_wanted = |tier: &admin::Tier| match &args.to {
            Some(name) => bare(&tier.name) == name,
            None => tier.takes_new_objects,
        };
        self.tier = listed.tiers.into_iter().find(is_wanted).ok_or_else(|| {
            Error::Usage("choose a tier from `vaultaire tier list` with --to".to_owned())
        })?;

        if archive_class(&self.tier.storage_class).is_some() {
            self.notes.push(format!(
                "tier {} is an archive: --cut-over stops after the cutover of each bucket until you \
                 run `vaultaire tier archive rules BUCKET --allow`; then repeat it",
                bare(&self.tier.name)
            ));
        }

        let size_bytes = self.buckets.iter().map(BucketPlan::remaining_bytes).sum();
        self.blockers.extend(lack_of_space(&self.tier, size_bytes));
        Ok(())
    }

    fn check_encryption(&mut self, ring: &admin::GetKeyRingResponse, file: Option<&Path>) {
        if ring.exported > 0 {
            return;
        }

        let Some(file) = file else {
            for bucket in self.buckets.iter_mut().filter(|bucket| bucket.needs_encryption()) {
                let why = "it is encrypted, but the cluster is not; pass --export-keys FILE";
                bucket.blockers.push(why.to_owned());
            }
            return;
        };

        self.blockers.extend(export_obstacle(ring, file));
        self.notes.push(format!(
            "the encryption keys are written to {}, and all new objects of the cluster are \
             encrypted from then on. Store that file separately from the nodes",
            file.display()
        ));
    }

    async fn add_kms_keys(
        &mut self,
        session: &Session,
        args: &Args,
        ring: &admin::GetKeyRingResponse,
    ) -> Result<(), Error> {
        let is_minio =
            session.source.capabilities().provider == Provider::Minio || args.has_minio_files();
        if !is_minio || self.buckets.iter().all(BucketPlan::is_finished) {
            return Ok(());
        }

        match server_settings::missing_kms_keys(session, ring).await {
            Ok(names) => self.kms_keys = names,
            Err(note) => self.notes.push(note),
        }
        if self.kms_keys.is_empty() {
            return Ok(());
        }

        let is_exported = ring.exported == 0 && args.export_keys.is_some();
        let advice = if is_exported { "" } else { ". Then run `vaultaire encryption export FILE`" };
        self.notes.push(format!(
            "the cluster creates KMS keys of its own with MinIO's names {:?}, for uploads that name \
             them{advice}",
            self.kms_keys
        ));

        let status = session
            .retry(async |client: Client| client.call(admin::GetSiteStatusRequest {}).await)
            .await?;
        if status.sites.len() > 1 {
            self.notes.push(
                "KMS keys do not replicate: run `vaultaire encryption key create NAME` for each at \
                 every other site, and export the keys there"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The cutover checks the drives itself, when it searches them.
    async fn check_drives(&mut self, session: &Session, args: &Args) -> Result<(), Error> {
        let Some(drives) = self.drives.as_ref().filter(|_| args.dry_run) else { return Ok(()) };

        for bucket in self.buckets.iter_mut().filter(|bucket| !bucket.is_finished()) {
            let survey = session.retry(async |_: Client| drives.survey(&bucket.source).await).await;
            match survey {
                Ok(notes) => bucket.notes.extend(notes),
                Err(error @ Error::Usage(_)) => bucket.blockers.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn note_limits(&mut self, session: &Session, args: &Args) {
        let capabilities = session.source.capabilities();
        let is_minio = capabilities.provider == Provider::Minio;

        let is_open = self.drives.is_none() && self.buckets.iter().any(|one| !one.is_finished());
        if is_open && capabilities.complete_listing != Support::Yes && !args.accept_unlisted {
            self.notes.push(not_proven(capabilities.provider));
        }

        if self.import.is_none() {
            let how = if is_minio { " without --iam-export" } else { "" };
            self.notes.push(format!("this run migrates no users, keys or their policies{how}"));
        }
        if !args.cut_over && self.buckets.iter().any(|one| !one.is_finished()) {
            self.notes.push(LIMITS_BEFORE_CUTOVER.to_owned());
        }
        if is_minio {
            self.notes.extend(DIFFERENCES_FROM_MINIO.map(str::to_owned));
        }
        if is_minio && args.bucket_export.is_none() {
            self.notes.push("this run migrates no quotas without --bucket-export".to_owned());
        }
    }
}

/// Why listings are not enough, and the ways to finish.
pub fn not_proven(provider: Provider) -> String {
    let advice = if provider == Provider::Minio {
        "MinIO does not list `a/b` while `a` exists. Pass --source-drive DIR to find such objects \
         on its drives, or --accept-unlisted to finish without them"
    } else if provider == Provider::Unknown {
        "this store may serve objects that it does not list, as MinIO does with `a/b` while `a` \
         exists. If it is a MinIO, pass --source-drive DIR to find such objects on its drives. \
         Pass --accept-unlisted to finish without them"
    } else {
        "this store may serve objects that it does not list. Pass --accept-unlisted to finish \
         without such objects"
    };
    format!("--cut-over cannot prove from listings that nothing is left behind: {advice}")
}

/// The buckets that the cluster has from this source. Another bucket can have the same name, and the imported users
/// must not gain access to it.
async fn migrated_names(session: &Session, names: &[String]) -> Result<Vec<String>, Error> {
    let mut migrated = Vec::new();
    for name in names.iter().filter(|name| BucketName::parse(name).is_ok()) {
        let request = admin::GetMigrationRequest {
            name: format!("{BUCKETS}{name}"),
            url: session.source.source_bucket.url.clone(),
        };
        let state =
            session.retry(async |client: Client| client.call(request.clone()).await).await?;

        if !state.owner.is_empty() {
            migrated.push(name.clone());
        }
    }
    Ok(migrated)
}

/// `listed` is None if the source does not show all its buckets.
fn select(listed: Option<&[String]>, args: &Args) -> Result<Vec<String>, Error> {
    let mut named = args.buckets.iter().chain(&args.skip_policy);
    if let Some(name) = named.find(|name| listed.is_some_and(|listed| !listed.contains(name))) {
        return Err(Error::Usage(format!("the source lists no bucket {name:?} for this key")));
    }

    let mut selected = match listed {
        _ if !args.buckets.is_empty() => args.buckets.clone(),
        Some([]) => {
            return Err(Error::Unmet("the source lists no buckets for this key".to_owned()));
        }
        Some(listed) => listed.to_vec(),
        None => {
            let why =
                "the source does not list all its buckets for this key; name them with --bucket";
            return Err(Error::Unmet(why.to_owned()));
        }
    };
    selected.sort_unstable();
    selected.dedup();
    Ok(selected)
}

/// A tier in a cloud has no measured size.
fn lack_of_space(tier: &admin::Tier, size_bytes: u64) -> Option<String> {
    let copies = u64::from(CopyPolicy::default().count).min(u64::from(tier.disks)).max(1);
    let needed_bytes = size_bytes.saturating_mul(copies);
    let free_bytes = tier.total_bytes.saturating_sub(tier.used_bytes);

    (tier.total_bytes > 0 && needed_bytes > free_bytes).then(|| {
        format!(
            "the objects need {} in tier {}, which has {} free; add disks, choose another tier \
             with --to, or select fewer buckets with --bucket",
            bytes(needed_bytes),
            bare(&tier.name),
            bytes(free_bytes)
        )
    })
}

fn export_obstacle(ring: &admin::GetKeyRingResponse, file: &Path) -> Option<String> {
    if file == Path::new(STDOUT) {
        return Some("--export-keys needs a file, because stdout has the report".to_owned());
    }
    if file.exists() {
        return key_export::newest_in(file, ring).err().map(|error| error.to_string());
    }

    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    if let Some(folder) = folder.filter(|folder| !folder.is_dir()) {
        return Some(format!("--export-keys: there is no directory {}", folder.display()));
    }

    let is_on_node = std::fs::File::open(&ring.secrets_file).is_ok();
    (!is_on_node).then(|| {
        "--export-keys reads the node's secrets.key: run this command on a node as its user, or \
         first run `vaultaire encryption export` there"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_needed_for_each_copy_unless_the_tier_is_in_a_cloud() {
        let tier = |disks, total_bytes| admin::Tier {
            disks,
            total_bytes,
            used_bytes: 20,
            ..admin::Tier::default()
        };

        assert!(lack_of_space(&tier(1, 100), 80).is_none());
        assert!(lack_of_space(&tier(1, 100), 81).is_some());
        assert!(lack_of_space(&tier(4, 100), 41).is_some());
        assert!(lack_of_space(&tier(0, 0), u64::MAX).is_none());
    }
}
