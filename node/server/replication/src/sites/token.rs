//! Creates site tokens, with which a cluster joins site replication. A token is an expiring access key of a reserved
//! user, so it replicates to all sites and is revoked like any other key.

use vaultaire_cluster::catalog::attribution;
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::identity::IdentityChange;
use vaultaire_proto::level::{EVALUATOR_LEVEL, SITES_LEVEL};
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::identity::KeyLimits;
use vaultaire_proto::site::change::SiteChange;
use vaultaire_proto::site::entry::INVITATION_USER;
use vaultaire_proto::site::membership::{KEY_PREFIX, SiteMember, TOKEN_OF_UNKNOWN_CREATOR};
use vaultaire_proto::{BucketName, Operation, UserId};
use vaultaire_runtime::grpc::details;
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::{admin, handlers};

use crate::regions::{ReplicationContext, filling, remotes};
use crate::sites::client::{self, SiteClient};
use crate::sites::entries::{self, Roster};
use crate::sites::keys::SiteKey;

const LIFETIME_MAX_MS: u64 = 7 * 24 * 3_600_000;

handlers! {
    context: ReplicationContext;
    CreateSiteTokenRequest => create, |_| Effect::on("site token");
}

async fn create(
    ctx: &ReplicationContext,
    request: admin::CreateSiteTokenRequest,
) -> Result<admin::CreateSiteTokenResponse, Error> {
    ensure_supported(ctx).await?;
    if !(1..=LIFETIME_MAX_MS).contains(&request.lifetime_ms) {
        return Err(Error::Usage("a site token is valid for 7 days at most".to_owned()));
    }
    check_bucket_names(&request.excluded_buckets)?;

    let credentials = Credentials::generate();
    details::add("access_key", &credentials.access_key);

    // The audit record of this call must be committed with the key, since `apply` takes the token's creator from it.
    let step = attribution::for_step("PrepareSiteToken", "site replication");
    let address = request.address.unwrap_or_default();
    let (prepared, _) =
        attribution::scope(step, prepare(ctx, address, request.excluded_buckets)).await;
    let (own, user) = prepared?;

    // If a user has made this call, `apply` names that user instead.
    let records_creator = ctx.proposer.catalog().supports(EVALUATOR_LEVEL);
    let description =
        if records_creator { "site token of the admin token" } else { TOKEN_OF_UNKNOWN_CREATOR };

    let expires = ctx.proposer.clock().now().plus_ms(request.lifetime_ms);
    let key = AccessKey {
        access_key: credentials.access_key.clone(),
        user,
        encrypted_secret: ctx
            .cipher
            .encrypt_secret_key(&credentials.access_key, &credentials.secret_key),
        limits: KeyLimits { expires: Some(expires), policy: String::new() },
        description: description.to_owned(),
        ..AccessKey::default()
    };
    ctx.control.propose("site token", IdentityChange::CreateKey { key }.into()).await?;

    let token = admin::SiteToken {
        url: own.url,
        authority: own.authority,
        access_key: credentials.access_key,
        secret_key: credentials.secret_key.expose().to_owned(),
    };
    Ok(admin::CreateSiteTokenResponse { token: Some(token), expires_at_ms: expires.0 })
}

/// Returns this site, and the user of its tokens.
async fn prepare(
    ctx: &ReplicationContext,
    address: admin::SiteAddress,
    excluded_buckets: Vec<String>,
) -> Result<(SiteMember, UserId), Error> {
    let own = match Roster::read(ctx, entries::FRESH).await? {
        Some(roster) => same_site(&roster, &address)?,
        None => found(ctx, address).await?,
    };
    for bucket in excluded_buckets {
        ctx.control
            .propose("site replication", Operation::ChangeSites(SiteChange::Exclude { bucket }))
            .await?;
    }

    Ok((own, invitation_user(ctx).await?))
}

/// Fails unless every node of this cluster supports site replication.
pub(super) async fn ensure_supported(ctx: &ReplicationContext) -> Result<(), Error> {
    ctx.control.ensure_groups()?;
    if !queries::knows(ctx.proposer.catalog(), SITES_LEVEL).await? {
        ctx.control
            .propose(
                "the command level",
                Operation::RaiseCommandLevel { command_level: SITES_LEVEL },
            )
            .await?;
    }
    Ok(())
}

pub(super) fn check_bucket_names(names: &[String]) -> Result<(), Error> {
    for name in names {
        BucketName::parse(name).map_err(|invalid| Error::Usage(invalid.to_string()))?;
    }
    Ok(())
}

/// This cluster as a new site, with a new key.
pub(super) fn new_member(
    ctx: &ReplicationContext,
    address: admin::SiteAddress,
) -> Result<(SiteMember, SiteKey), Error> {
    let admin::SiteAddress { name, url, authority } = address;
    remotes::check_name(&name)?;
    let authority = match &ctx.ca_file {
        Some(path) if authority.is_empty() => {
            std::fs::read_to_string(path).map_err(|error| Error::file("read", path, error))?
        }
        Some(_) | None => authority,
    };

    let mut credentials = Credentials::generate();
    credentials.access_key.replace_range(..KEY_PREFIX.len(), KEY_PREFIX);
    let key = SiteKey::generate(credentials.access_key.clone())?;
    let member = SiteMember {
        name,
        cluster: ctx.proposer.catalog().cluster().cluster,
        url: remotes::checked_url(&url, false)?,
        authority,
        access_key: credentials.access_key.clone(),
        is_pending: false,
        token: String::new(),
        public_key: key.public_key(),
    };

    // This fails for certificates that the other sites could not use.
    SiteClient::new(ctx, client::address_of(&member), &credentials)?;
    Ok((member, key))
}

fn same_site(roster: &Roster, address: &admin::SiteAddress) -> Result<SiteMember, Error> {
    let own = roster.members().find(|member| member.name == roster.membership.name);
    let own = own.ok_or(Error::UnexpectedAnswer { question: "find this site" })?;

    let is_same = (address.name.is_empty() || address.name == own.name)
        && (address.url.is_empty() || remotes::checked_url(&address.url, false)? == own.url)
        && (address.authority.is_empty() || address.authority == own.authority);
    if !is_same {
        return Err(Error::Unmet(format!(
            "this cluster is already site {} at {}: omit --name, --url and --ca-file, or run `vaultaire site leave` first",
            own.name, own.url
        )));
    }
    Ok(own)
}

/// Makes this cluster the first site. Its buckets do not change until another site joins.
async fn found(ctx: &ReplicationContext, address: admin::SiteAddress) -> Result<SiteMember, Error> {
    if address.name.is_empty() || address.url.is_empty() {
        let advice =
            "pass --name, and --url with the address at which the other sites reach its S3 port";
        return Err(Error::Usage(format!("this cluster is not a site yet: {advice}")));
    }

    let (member, key) = new_member(ctx, address)?;
    let begin = SiteChange::Begin {
        member: member.clone(),
        encrypted_private_key: key.encrypted(&ctx.cipher),
        known: Vec::new(),
        excluded: Vec::new(),
        is_empty: filling::is_unused(&ctx.proposer, ctx.requires_remote).await?,
    };
    ctx.control.propose("site replication", Operation::ChangeSites(begin)).await?;
    entries::publish(ctx).await?;
    Ok(member)
}

/// The user is restricted and has no policy, so a token gives no access over S3.
async fn invitation_user(ctx: &ReplicationContext) -> Result<UserId, Error> {
    let catalog = ctx.proposer.catalog();
    if queries::user_by_name(catalog, INVITATION_USER).await?.is_none() {
        let create = IdentityChange::CreateUser {
            name: INVITATION_USER.to_owned(),
            policy: String::new(),
            groups: Vec::new(),
            is_restricted: true,
        };
        ctx.control.propose("site token", create.into()).await?;
    }

    let user = queries::user_by_name(catalog, INVITATION_USER).await?;
    Ok(user.ok_or(Error::UnexpectedAnswer { question: "create user" })?.id)
}
