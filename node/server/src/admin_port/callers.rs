//! Authenticates the callers of the admin port, and checks their permission for a method. Nothing is cached, so a
//! revocation applies to the next check on every node.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use tonic::Status;
use vaultaire_cluster::status;
use vaultaire_identity::sign_in;
use vaultaire_identity::users::IdentityContext;
use vaultaire_proto::policy::actions::{OPERATE, VIEW};
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_router::auth::Identity;
use vaultaire_router::host::ClientConnection;
use vaultaire_router::local::LocalClient;
use vaultaire_router::service::S3Service;
use vaultaire_runtime::grpc::permissions::Permission;

/// Checks the credentials of admin calls.
pub struct Authorizer {
    pub identity: Arc<IdentityContext>,
    /// Evaluates policies.
    pub service: S3Service,
}

/// The credentials that a caller has sent. They are kept for the duration of the call, to be checked again.
pub(super) struct AccessRequest {
    pub authorizer: Arc<Authorizer>,
    pub method: &'static str,
    pub headers: HeaderMap,
    pub ip: Option<IpAddr>,
}

pub(crate) struct Caller {
    pub attribution: Attribution,
    pub permission: Permission,
}

impl AccessRequest {
    pub async fn authorize(&self) -> Result<Caller, Status> {
        let credential = credential(&self.headers).ok_or_else(status::no_token)?;
        let address = self.ip.map(|ip| ip.to_string()).unwrap_or_default();

        // The token comes first: it needs no quorum, and may contain a colon too.
        if self.authorizer.identity.token.accepts(&credential).await {
            let via = "admin token".to_owned();
            let attribution = Attribution { via, address, ..Attribution::default() };
            return Ok(Caller { attribution, permission: Permission::AdminToken });
        }

        let (access_key, secret) = credential.split_once(':').ok_or_else(status::wrong_token)?;
        let verified = sign_in::verify_key(&self.authorizer.identity, access_key, secret).await;
        let Some(key) = verified.map_err(unknown)? else {
            tracing::info!(call = self.method, address, "admin call with an invalid key refused");
            tokio::time::sleep(sign_in::WRONG_SECRET_PAUSE).await;
            return Err(status::wrong_key());
        };

        let connection = ClientConnection { tls_version: None, ip: self.ip };
        self.authorizer.authorize_key(key, self.method, connection, &self.headers).await
    }
}

impl Authorizer {
    /// Checks the permission of a key whose holder has been authenticated.
    pub(crate) async fn authorize_key(
        &self,
        key: AccessKey,
        method: &'static str,
        connection: ClientConnection,
        headers: &HeaderMap,
    ) -> Result<Caller, Status> {
        let client = LocalClient::new(self.service.clone(), connection, headers)
            .acting_as(Identity::of(key.clone()));
        let granted = permission_of(&client, &key).await?;

        let address = client.address();
        let access_key = key.access_key;
        let needed = Permission::of_method(method);
        let Some(permission) = granted.filter(|granted| *granted >= needed) else {
            tracing::info!(call = method, access_key, address, "admin call denied");
            return Err(status::not_permitted(method, needed.requirement()));
        };

        let attribution = Attribution {
            user: Some(key.user),
            access_key,
            via: "admin API".to_owned(),
            address,
            ..Attribution::default()
        };
        Ok(Caller { attribution, permission })
    }
}

async fn permission_of(
    client: &LocalClient,
    key: &AccessKey,
) -> Result<Option<Permission>, Status> {
    if !client.may_on_cluster(OPERATE).await.map_err(unknown)? {
        let may_view = client.may_on_cluster(VIEW).await.map_err(unknown)?;
        return Ok(may_view.then_some(Permission::View));
    }

    Ok(Some(if client.identity().is_narrowed() {
        Permission::Operate
    } else if key.limits.expires.is_some() {
        Permission::OperateUnnarrowed
    } else {
        Permission::OperateUnlimited
    }))
}

fn unknown(error: impl ToString) -> Status {
    status::permission_unknown(&error.to_string())
}

/// The token, or `ACCESS_KEY:SECRET`. Basic is for secrets that gRPC libraries refuse as metadata.
fn credential(headers: &HeaderMap) -> Option<String> {
    let value = std::str::from_utf8(headers.get(header::AUTHORIZATION)?.as_bytes()).ok()?;
    let (scheme, rest) = value.split_once(' ')?;

    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(rest.to_owned()),
        "basic" => String::from_utf8(BASE64.decode(rest).ok()?).ok(),
        _ => None,
    }
}
