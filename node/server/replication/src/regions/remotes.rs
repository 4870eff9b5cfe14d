//! Admin calls for remotes, which hold the addresses and access keys of other regions, and for the access keys that
//! this region issues to them.

use std::time::Instant;

use reqwest::Url;
use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_data::lifecycle::sites::shared_entry;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::region::{REMOTE_POLICY, RegionAnswer, RegionRequest};
use vaultaire_proto::row::replication::{RecoveryPointNote, Remote, USER_PREFIX};
use vaultaire_proto::{Catalog, Consistency, GroupId, Operation};
use vaultaire_runtime::accounts::{create_key, ensure_user};
use vaultaire_runtime::grpc::details;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names::is_plain;
use vaultaire_runtime::{admin, handlers, outside, providers};
use vaultaire_storage::region::RegionError;

use crate::regions::{self, ReplicationContext};

pub(crate) const REMOTES_MAX: usize = 8;
const NAME_LEN_MAX: usize = 32;

handlers! {
    context: ReplicationContext;
    CreateRemoteTokenRequest => create_token, |request| Effect::on(&request.name);
    PutRemoteRequest => put, |request| Effect::on(&request.name);
    ListRemotesRequest => list, reads;
    DeleteRemoteRequest => delete, |request| Effect::on(&request.name);
    PauseRemoteRequest => pause, |request| Effect::on(&request.name);
}

/// Validates a remote's name, which becomes part of ARNs and of a user name.
pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    match is_plain(name, NAME_LEN_MAX) {
        true => Ok(()),
        false => Err(Error::Usage(format!(
            "remote name `{name}` may hold letters, digits and . _ - only, 1 to {NAME_LEN_MAX}"
        ))),
    }
}

async fn create_token(
    ctx: &ReplicationContext,
    request: admin::CreateRemoteTokenRequest,
) -> Result<admin::CreateRemoteTokenResponse, Error> {
    check_name(&request.name)?;
    ctx.control.ensure_groups()?;
    // The other region may send as soon as it has the key.
    ctx.control.ensure_supported(&Operation::PutRemote(Remote::default())).await?;
    let user = ensure_user(&ctx.proposer, &format!("{USER_PREFIX}{}", request.name)).await?;
    let credentials = Credentials::generate();
    details::add("access_key", &credentials.access_key);

    // An operator may have narrowed the policy.
    let catalog = ctx.proposer.catalog();
    let (rules, _) = queries::user_rules(catalog, Consistency::Linearizable, user.id).await?;
    if rules.policy.is_empty() && rules.groups.is_empty() {
        let change =
            UserRulesChange::UserPolicy { user: user.id, policy: REMOTE_POLICY.to_owned() };
        ctx.control.propose(&user.name, Operation::ChangeUserRules(change)).await?;
    }
    let authority = match &ctx.ca_file {
        Some(path) => {
            std::fs::read_to_string(path).map_err(|error| Error::file("read", path, error))?
        }
        None => String::new(),
    };
    create_key(&ctx.proposer, &ctx.cipher, user.id, &credentials).await?;
    let secret_key = credentials.secret_key.expose().to_owned();
    Ok(admin::CreateRemoteTokenResponse {
        access_key: credentials.access_key,
        secret_key,
        authority,
    })
}

pub(crate) fn checked_url(text: &str, allow_http: bool) -> Result<String, Error> {
    let is_bare = |url: &Url| {
        ["http", "https"].contains(&url.scheme())
            && (url.path(), url.query(), url.username(), url.password()) == ("/", None, "", None)
    };
    let url = Url::parse(text).ok().filter(is_bare).ok_or_else(|| {
        Error::Usage("the address must be that of the other region's S3 port, without a path, such as https://s3.us.example.com".to_owned())
    })?;
    outside::check_scheme(&url, allow_http)?;
    Ok(url.origin().ascii_serialization())
}

async fn put(
    ctx: &ReplicationContext,
    request: admin::PutRemoteRequest,
) -> Result<admin::PutRemoteResponse, Error> {
    let admin::PutRemoteRequest {
        name,
        url,
        access_key,
        secret_key,
        mut authority,
        s3_region,
        endpoint,
        omits_encryption,
        omits_tags,
    } = request;
    check_name(&name)?;
    let others = region_clients::all(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    if others.iter().filter(|other| other.name != name).count() >= REMOTES_MAX {
        return Err(Error::Unmet(format!(
            "a cluster has at most {REMOTES_MAX} remotes; delete one first"
        )));
    }
    if access_key.is_empty() && !secret_key.is_empty() {
        return Err(Error::Usage("a secret key needs its access key".to_owned()));
    }
    let endpoint = outside::options::checked(&mut authority, endpoint)?;
    let is_paused = others.iter().any(|other| other.name == name && other.is_paused);
    let encrypted_secret = ctx.cipher.encrypt_remote_secret(&name, &Secret::new(secret_key));
    let remote = Remote {
        name,
        url: checked_url(&url, endpoint.allow_http)?,
        access_key,
        encrypted_secret,
        authority,
        endpoint,
        is_paused,
        is_restored: false,
        awaits_refill: false,
        foreign_region: s3_region,
        omits_encryption,
        omits_tags,
    };
    regions::foreign::check_remote(&remote, &others)?;
    let answer = greet(ctx, &remote).await?;
    ctx.control.propose(&format!("remote {}", remote.name), Operation::PutRemote(remote)).await?;
    Ok(answer)
}

async fn greet(
    ctx: &ReplicationContext,
    remote: &Remote,
) -> Result<admin::PutRemoteResponse, Error> {
    let region = ctx.regions.connect(remote)?;
    let refused = |why: String| {
        Error::Unmet(format!("{} at {} {why}; nothing was stored", remote.name, remote.url))
    };
    let mut answer = admin::PutRemoteResponse { is_paused: remote.is_paused, ..Default::default() };
    // Two requests are made, because the first one includes the connection setup.
    for _ in 0..2 {
        let began = Instant::now();
        let greeting = region_clients::ask(&*region, RegionRequest::Greet).await;
        answer.round_trip_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        match greeting {
            Ok(RegionAnswer::Greeting { cluster, .. })
                if cluster == ctx.proposer.catalog().cluster().cluster =>
            {
                return Err(refused("is this cluster, or a copy of it".to_owned()));
            }
            Ok(RegionAnswer::Greeting { now, .. }) => {
                let own = ctx.proposer.clock().now().0.saturating_sub(answer.round_trip_ms / 2);
                answer.takes_replicas = true;
                answer.clock_ahead_ms = now.0.checked_signed_diff(own).unwrap_or_default();
            }
            Ok(other) => return Err(refused(RegionError::unexpected(&other).to_string())),
            Err(RegionError::OlderRelease) => {}
            Err(error) => return Err(refused(error.to_string().trim_end_matches('.').to_owned())),
        }
    }
    Ok(answer)
}

async fn list(
    ctx: &ReplicationContext,
    _: admin::ListRemotesRequest,
) -> Result<admin::ListRemotesResponse, Error> {
    let rows = region_clients::all(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let described = |remote: &Remote| {
        let region = ctx.regions.of(remote).ok()?;
        Some(providers::of_target(&region.foreign()?.profile().capabilities(), remote))
    };
    let shown = |remote: Remote| admin::Remote {
        store: described(&remote),
        name: remote.name,
        url: remote.url,
        access_key: remote.access_key,
        is_paused: remote.is_paused,
        s3_region: remote.foreign_region,
        endpoint: outside::options::shown(&remote.authority, remote.endpoint),
        omits_encryption: remote.omits_encryption,
        omits_tags: remote.omits_tags,
    };
    Ok(admin::ListRemotesResponse { remotes: rows.into_iter().map(shown).collect() })
}

async fn delete(
    ctx: &ReplicationContext,
    request: admin::DeleteRemoteRequest,
) -> Result<admin::DeleteRemoteResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let name = request.name;
    let notes = notes_of(catalog, &name).await?;

    // A region that only sends to this one has recovery points here, but no remote.
    let remotes = region_clients::all(catalog, Consistency::Linearizable).await?;
    if notes.is_empty() || remotes.iter().any(|remote| remote.name == name) {
        region_clients::find(catalog, &name).await?;
        let delete = Operation::DeleteRemote { name: name.clone() };
        ctx.control.propose(&format!("remote {name}"), delete).await?;
    }

    // The receipts stay: without them, a region that still sends would offer everything again.
    for note in notes {
        let empty = Operation::NoteRecoveryPoints(RecoveryPointNote {
            recovery_points: Vec::new(),
            ..note
        });
        ctx.proposer.commit_accepted(&format!("remote {name}"), GroupId::CONTROL, empty).await?;
    }
    Ok(admin::DeleteRemoteResponse {})
}

/// The progress reports with recovery points from a region, which is identified by the name of its token or its remote.
async fn notes_of(catalog: &dyn Catalog, name: &str) -> Result<Vec<RecoveryPointNote>, Error> {
    let fresh = Consistency::Linearizable;
    if !queries::knows_regions(catalog, fresh).await? {
        return Ok(Vec::new());
    }

    let heard = queries::links(catalog, fresh, GroupId(1), None).await?.heard(name);
    let cluster = heard.map(|heard| heard.cluster);
    let mut notes = queries::recovery_point_notes(catalog, fresh).await?;
    notes.retain(|note| note.sender == name || Some(note.cluster) == cluster);
    notes.retain(|note| !note.recovery_points.is_empty());
    Ok(notes)
}

async fn pause(
    ctx: &ReplicationContext,
    request: admin::PauseRemoteRequest,
) -> Result<admin::PauseRemoteResponse, Error> {
    let Remote { name, is_restored, .. } =
        region_clients::find(ctx.proposer.catalog(), &request.name).await?;
    if is_restored && !request.paused && !request.accept_acls {
        refuse_restored_acls(ctx, &name).await?;
    }

    ctx.control
        .propose(&format!("remote {name}"), Operation::PauseRemote { name, paused: request.paused })
        .await?;
    Ok(admin::PauseRemoteResponse {})
}

/// A restored site takes clients again once its remotes are resumed. The other sites return all later revocations to it,
/// except those of object ACLs, which do not replicate.
async fn refuse_restored_acls(ctx: &ReplicationContext, remote: &str) -> Result<(), Error> {
    for bucket in buckets::all(&ctx.proposer).await? {
        if ctx.reader.are_acls_enabled(&bucket)
            && shared_entry(ctx.proposer.catalog(), &bucket).await?.is_some()
        {
            return Err(Error::Unmet(format!(
                "nothing was resumed: buckets such as {} have ACLs enabled, and the restore has undone later \
                 changes of object ACLs, which do not replicate. Repeat the revocations, then run \
                 `vaultaire replication remote resume {remote} --accept-acls`",
                bucket.name
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::checked_url;

    #[test]
    fn plain_http_reaches_only_this_machine() {
        for (text, stored) in [
            ("https://S3.us.example.com/", Some("https://s3.us.example.com")),
            ("http://127.0.0.1:9000", Some("http://127.0.0.1:9000")),
            ("http://[::1]:9000", Some("http://[::1]:9000")),
            ("http://s3.us.example.com", None),
            ("http://127.0.0.1.example.com", None),
            ("https://s3.us.example.com/photos", None),
            ("https://user:secret@s3.us.example.com", None),
            ("s3.us.example.com:443", None),
        ] {
            assert_eq!(checked_url(text, false).ok().as_deref(), stored, "{text}");
        }
    }
}
