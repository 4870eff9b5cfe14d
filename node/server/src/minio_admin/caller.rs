//! One call of `mc admin`: its parameters, its answer, and the admin calls that are made with its access key.

use std::sync::Arc;

use chrono::{DateTime, SecondsFormat};
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;
use tonic::{Code as GrpcCode, Status};
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::status;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::{Consistency, TimeMs};
use vaultaire_router::error::Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::interfaces::MinioAdminCall;
use vaultaire_runtime::grpc::conditions::CallConditions;
use vaultaire_runtime::grpc::handler::AdminApi;
use vaultaire_runtime::grpc::method::{self, Method};

use super::payload;
use crate::admin_port::callers::{self, Authorizer};

pub type Answer = Result<(StatusCode, Vec<u8>), Error>;

/// A method that needs the least permission.
const VIEWING: &str = "GetInfo";

/// Each derivation of a key takes 64 MiB.
static DERIVATIONS: Semaphore = Semaphore::const_new(1);

pub struct Caller {
    pub call: MinioAdminCall,
    api: Arc<AdminApi>,
    authorizer: Arc<Authorizer>,
}

impl Caller {
    /// Refuses a key without any administrative permission, before its body costs a derivation.
    pub async fn admit(
        api: Arc<AdminApi>,
        authorizer: Arc<Authorizer>,
        call: MinioAdminCall,
    ) -> Result<Self, Error> {
        let caller = Self { call, api, authorizer };

        match caller.authorize(VIEWING).await {
            Err(refusal) if refusal.code() == GrpcCode::PermissionDenied => Err(Error::with(
                Code::AccessDenied,
                "Access Denied: admin calls need the permission vaultaire:View or vaultaire:Operate",
            )),
            outcome => outcome.map(|_| caller).map_err(refusal),
        }
    }

    pub fn now(&self) -> TimeMs {
        self.authorizer.identity.proposer.clock().wall()
    }

    pub fn region(&self) -> String {
        self.authorizer.identity.proposer.catalog().cluster().region.clone()
    }

    pub async fn ask<M: Method>(&self, request: M) -> Result<M::Answer, Error> {
        self.send(request, None).await.map_err(refusal)
    }

    /// `None`: the subject does not exist.
    pub async fn find<M: Method>(&self, request: M) -> Result<Option<M::Answer>, Error> {
        match self.send(request, None).await {
            Err(status) if status.code() == GrpcCode::NotFound => Ok(None),
            outcome => outcome.map(Some).map_err(refusal),
        }
    }

    /// Makes a change unless its subject has changed since it was read. Clients repeat the call after that error.
    pub async fn change<M: Method>(&self, request: M, revision: u64) -> Result<(), Error> {
        self.send(request, Some(revision)).await.map(drop).map_err(refusal)
    }

    async fn send<M: Method>(
        &self,
        request: M,
        revision: Option<u64>,
    ) -> Result<M::Answer, Status> {
        let route = self.api.route(M::PATH)?;
        let callers::Caller { attribution, permission } = self.authorize(route.method()).await?;
        let attribution = Attribution { via: "mc admin".to_owned(), ..attribution };
        let conditions = CallConditions { revision, ..CallConditions::default() };

        let call = self.api.answer(&route, attribution, conditions, method::encode(&request));
        let messages = permission.scope(call).await?.into_inner();
        <M::Answer as method::Answer>::from_messages(messages).await
    }

    async fn authorize(&self, method: &'static str) -> Result<callers::Caller, Status> {
        let MinioAdminCall { connection, headers, .. } = &self.call;
        self.authorizer.authorize_key(self.key().await?, method, *connection, headers).await
    }

    async fn key(&self) -> Result<AccessKey, Status> {
        let catalog = self.authorizer.identity.proposer.catalog();
        let id = self.call.access_key.clone();
        let row = queries::access_key(catalog, Consistency::Linearizable, id).await;

        let row = row.map_err(|error| status::permission_unknown(&error.to_string()))?;
        row.ok_or_else(status::wrong_key)
    }

    /// Read it before a change that may replace the caller's own secret.
    async fn secret(&self) -> Result<Secret, Error> {
        let key = self.key().await.map_err(refusal)?;
        let cipher = &self.authorizer.identity.cipher;

        let secret = cipher.decrypt_secret_key(&key.access_key, &key.encrypted_secret);
        secret.map_err(|error| refusal(status::of(&error)))
    }

    pub fn parameter(&self, name: &'static str) -> Result<&str, Error> {
        let value = self.call.query.get(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| invalid(format!("the parameter {name} is missing")))
    }

    pub fn parameters(&self, name: &str) -> Vec<&str> {
        self.call.query.iter().filter(|pair| pair.0 == name).map(|pair| pair.1).collect()
    }

    pub fn body<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.call.body)
            .map_err(|error| invalid(format!("the body is not the expected JSON: {error}")))
    }

    /// The error leaves out the parser's message, which may quote a secret.
    pub async fn encrypted_body<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let secret = self.secret().await?;
        let body = self.call.body.clone();
        let plain = derive(move || payload::decrypt(secret.expose(), &body)).await;

        let parsed = plain.and_then(|plain| serde_json::from_slice(&plain).ok());
        parsed.ok_or_else(|| {
            invalid("the body is not the expected JSON, encrypted with the secret key")
        })
    }

    pub async fn encrypted(&self, answer: &Value) -> Answer {
        let secret = self.secret().await?;
        let plain = answer.to_string();

        let body = derive(move || payload::encrypt(secret.expose(), plain.as_bytes())).await;
        Ok((StatusCode::OK, body.ok_or_else(|| Error::new(Code::InternalError))?))
    }
}

async fn derive(work: impl FnOnce() -> Option<Vec<u8>> + Send + 'static) -> Option<Vec<u8>> {
    let permit = DERIVATIONS.acquire().await.ok()?;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    task.await.ok()?
}

pub fn done() -> Answer {
    Ok((StatusCode::OK, Vec::new()))
}

pub fn plain(answer: &Value) -> Answer {
    Ok((StatusCode::OK, answer.to_string().into_bytes()))
}

pub fn time(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true)
}

pub fn status_name(is_disabled: bool) -> &'static str {
    if is_disabled { "disabled" } else { "enabled" }
}

pub fn is_disabled(status: &str) -> Result<bool, Error> {
    match status {
        "enabled" | "on" => Ok(false),
        "disabled" | "off" => Ok(true),
        _ => Err(invalid("a status is enabled or disabled")),
    }
}

pub fn invalid(message: impl Into<String>) -> Error {
    Error::foreign("XMinioAdminInvalidArgument", StatusCode::BAD_REQUEST, Some(message.into()))
}

/// Scripts and providers match MinIO's codes and messages.
pub fn missing(code: &str, kind: &str, name: &str) -> Error {
    let message = format!("The specified {kind} does not exist: {name}");
    Error::foreign(code, StatusCode::NOT_FOUND, Some(message))
}

fn refusal(status: Status) -> Error {
    let message = status.message().to_owned();

    match status.code() {
        GrpcCode::PermissionDenied | GrpcCode::Unauthenticated => {
            Error::with(Code::AccessDenied, format!("Access Denied: {message}"))
        }
        GrpcCode::InvalidArgument
        | GrpcCode::FailedPrecondition
        | GrpcCode::AlreadyExists
        | GrpcCode::NotFound => invalid(message),
        _ => Error::with(Code::ServiceUnavailable, message),
    }
}
