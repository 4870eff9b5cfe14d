//! S3 for a client within the process, which has found out by itself who is asking. Its requests pass
//! all checks but that of a signature. Futures are boxed, so that they are compiled here.

use std::fmt;

use futures::future::BoxFuture;
use http::{HeaderMap, Request};
use s3s::Body;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{CatalogError, Consistency, ObjectKey, UserId};

use crate::access::{self, Refusal, Wanted, facts};
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::host::{ClientAddress, ClientConnection};
use crate::operation::Operation;
use crate::query::Query;
use crate::reply::Reply;
use crate::service::S3Service;

#[derive(Clone)]
pub struct LocalClient {
    service: S3Service,
    identity: Identity,
    /// Policies see the address of the person, and not that of the process.
    connection: ClientConnection,
    of_sender: HeaderMap,
}

impl LocalClient {
    /// For the sender of a request with these headers, who is nobody so far.
    pub fn new(service: S3Service, connection: ClientConnection, headers: &HeaderMap) -> Self {
        let mut of_sender = HeaderMap::new();
        facts::copy_headers(headers, &mut of_sender, &facts::OF_SENDER);
        Self { service, identity: Identity::default(), connection, of_sender }
    }

    /// For the cluster's own work. It crosses no network, so policies that demand TLS let it pass.
    pub fn of_cluster(service: S3Service) -> Self {
        Self::new(
            service,
            ClientConnection { tls_version: Some("1.3"), ip: None },
            &HeaderMap::new(),
        )
    }

    pub fn acting_as(self, identity: Identity) -> Self {
        Self { identity: Identity { is_local: true, ..identity }, ..self }
    }

    /// With the rights that a user has now.
    pub async fn with_rights_of(self, user: UserId) -> Result<Self, CatalogError> {
        let identity = identity_of(self.service.context(), user).await?;
        Ok(self.acting_as(identity))
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Of the person, behind trusted proxies too.
    pub fn address(&self) -> String {
        facts::client_address(self.service.context(), &self.call())
    }

    pub fn is_over_tls(&self) -> bool {
        facts::is_over_tls(self.service.context(), &self.call())
    }

    /// `request` names its bucket in the path.
    #[inline(never)]
    pub fn send(&self, mut request: Request<Body>) -> BoxFuture<'_, Reply> {
        request.headers_mut().extend(self.of_sender.clone());
        request.extensions_mut().insert(self.connection);
        request.extensions_mut().insert(self.identity.clone());
        Box::pin(self.service.answer(request))
    }

    #[inline(never)]
    pub fn may_on_cluster(&self, action: &'static str) -> BoxFuture<'_, bool> {
        Box::pin(async {
            access::allows_on_cluster(self.service.context(), &self.call(), action).await
        })
    }

    /// Why an operation would be refused. For a list, `key` is the prefix.
    #[inline(never)]
    pub fn refusal<'a>(
        &'a self,
        operation: Operation,
        bucket: &'a Bucket,
        key: Option<ObjectKey>,
    ) -> BoxFuture<'a, Result<Option<Refusal>, Error>> {
        Box::pin(async move {
            let call = Call { operation, key, ..self.call() };
            let wanted = match operation {
                Operation::ListObjectsV2 => {
                    Wanted::listing(&call, Some(call.key.as_ref().map_or("", ObjectKey::as_str)))
                }
                _ => Wanted::of(&call),
            };
            access::refusal(self.service.context(), bucket, wanted).await
        })
    }

    /// A request that only tells who asks, and from where.
    fn call(&self) -> Call {
        Call {
            id: String::new(),
            operation: Operation::ListBuckets,
            bucket: None,
            key: None,
            query: Query::default(),
            headers: self.of_sender.clone(),
            body: Body::empty(),
            trailers: None,
            identity: self.identity.clone(),
            row: None,
            address: ClientAddress { connection: self.connection, ..ClientAddress::default() },
        }
    }
}

impl fmt::Debug for LocalClient {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("LocalClient").field(&self.identity.user).finish()
    }
}

/// A user without any of its keys.
pub(crate) async fn identity_of(ctx: &Context, user: UserId) -> Result<Identity, CatalogError> {
    let (rules, groups) =
        queries::user_rules(&*ctx.catalog, Consistency::Linearizable, user).await?;
    Ok(Identity {
        user: Some(user),
        policies_changed: rules.policies_changed(&groups),
        ..Identity::default()
    })
}
