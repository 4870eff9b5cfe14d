//! The command line's client of the admin API. It finds a node by its data directory, or by address and token file.

#[cfg(test)]
mod admin_tests;
pub mod changes;
pub mod key_export;
pub mod operations;
pub mod sign_in;
pub mod replication;
pub mod reconcile;
pub mod compression;
pub mod revocation;
pub mod owner;
pub mod switchover;

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use futures::StreamExt;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status, Streaming};
use vaultaire_cluster::data_dir::discovery::{self, StartingNode};
use vaultaire_cluster::data_dir::identity::{self, DataDirState};
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::conditions::{IDEMPOTENCY_FINGERPRINT, IDEMPOTENCY_KEY, IF_MATCH};
use vaultaire_runtime::grpc::handler::REPLAYED;
use vaultaire_runtime::grpc::method::{Answer, Answers, Method, RawCodec, encode};
use vaultaire_storage::outbound::redaction::redact_url;

use crate::applied::SentChange;
use crate::installation;

const CONNECT_MAX: Duration = Duration::from_secs(3);

/// A node that does not answer pings for this long counts as hung, whatever the call.
const PING_EVERY: Duration = Duration::from_secs(5);
const PING_MAX: Duration = Duration::from_secs(5);

/// The largest answer: a page of findings or buckets.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A command that asks a node.
#[derive(Debug, Args)]
pub struct NodeArgs<C: Subcommand> {
    #[command(subcommand)]
    pub command: C,
    #[command(flatten)]
    pub target: Target,
}

/// A command whose changes can be made conditional.
#[derive(Debug, Args)]
pub struct ConditionalArgs<C: Subcommand> {
    #[command(subcommand)]
    pub command: C,
    #[command(flatten)]
    pub target: Target,
    #[command(flatten)]
    pub conditions: Conditions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Conditions {
    /// Apply the change only if the revision shown by `--json` is still current. 0: only if the
    /// resource does not exist.
    #[arg(long, global = true, value_name = "REVISION")]
    pub if_revision: Option<u64>,
    /// An idempotency key. A command repeated with the same ID within 48 hours takes effect once.
    #[arg(long, global = true, value_name = "ID")]
    pub request_id: Option<MetadataValue<Ascii>>,
    /// Identifies a change whose request includes current settings, and so differs in a repeat.
    #[arg(skip)]
    pub fingerprint: Option<MetadataValue<Ascii>>,
}

/// Which node.
#[derive(Clone, Debug, Args)]
pub struct Target {
    /// The data directory of a node on this machine [default: that of `vaultaire dev` or of the installed node].
    #[arg(long, global = true, env = "VAULTAIRE_DATA_DIR", conflicts_with = "admin")]
    data_dir: Option<PathBuf>,
    /// The URL of a node's admin API, such as http://127.0.0.1:9001.
    #[arg(long, global = true, env = "VAULTAIRE_ADMIN", requires = "token_file")]
    admin: Option<String>,
    /// A file containing ACCESS_KEY:SECRET, the output of `access-key create --json`, or the node's
    /// admin.token.
    #[arg(long, global = true, env = "VAULTAIRE_TOKEN_FILE", requires = "admin")]
    token_file: Option<PathBuf>,
}

/// A connection to the admin port of a node.
#[derive(Clone, Debug)]
pub struct Client(Grpc<InterceptedService<Channel, Bearer>>, Conditions);

impl Client {
    /// A client that sends these conditions with every call.
    pub fn with(&self, conditions: Conditions) -> Self {
        Self(self.0.clone(), conditions)
    }

    pub async fn call<M: Method>(&self, request: M) -> Result<M::Answer, Error> {
        if self.1 != Conditions::default() {
            self.refuse_older_release().await?;
        }

        let response = self.try_call(&request).await.map_err(refused)?;
        if response.metadata().contains_key(REPLAYED) {
            eprintln!(
                "warning: nothing was changed, because this command has already run with this --request-id. Use a new ID to apply it again"
            );
        }
        Ok(response.into_inner())
    }

    /// Fails for an older node that would silently ignore conditions and the limits of a key. It calls a method
    /// that was introduced with them.
    pub async fn refuse_older_release(&self) -> Result<(), Error> {
        let probe = admin::GetShareSettingsRequest::default();
        self.with(Conditions::default()).try_call(&probe).await.map(drop).map_err(refused)
    }

    /// For callers that look at the code of a refusal. Every call passes through here, and every
    /// change is recorded for the case that the command fails later.
    pub async fn try_call<M: Method>(&self, request: &M) -> Result<Response<M::Answer>, Status> {
        let Some(change) = changes::describe(M::PATH, request) else {
            return self.exchange(request, None).await;
        };

        // A stream can still be refused after it has opened, so only its first item or its end confirms the change.
        let sent = SentChange::new(change);
        let outcome = self.exchange(request, M::Answer::IS_STREAM.then(|| sent.clone())).await;

        match &outcome {
            Ok(_) if M::Answer::IS_STREAM => {}
            Ok(response) if changes::is_refusal(response.get_ref()) => sent.withdraw(),
            Ok(_) => sent.confirm(),
            Err(status) if changes::may_have_applied(status) => {}
            Err(_) => sent.withdraw(),
        }
        outcome
    }

    async fn exchange<M: Method>(
        &self,
        request: &M,
        mut unsettled: Option<SentChange>,
    ) -> Result<Response<M::Answer>, Status> {
        let (metadata, mut messages, extensions) =
            self.send(M::PATH, encode(request)).await?.into_parts();
        let messages = futures::stream::poll_fn(move |context| {
            messages.poll_next_unpin(context).map(|item| {
                match (unsettled.take(), &item) {
                    (Some(sent), Some(Ok(_)) | None) => sent.confirm(),
                    (Some(sent), Some(Err(status))) if !changes::may_have_applied(status) => {
                        sent.withdraw()
                    }
                    _ => {}
                }
                item
            })
        });

        let answer = M::Answer::from_messages(Answers(Box::pin(messages))).await?;
        Ok(Response::from_parts(metadata, answer, extensions))
    }

    async fn send(
        &self,
        path: &'static str,
        message: Bytes,
    ) -> Result<Response<Streaming<Bytes>>, Status> {
        let mut request = Request::new(message);
        let Conditions { if_revision, request_id, fingerprint } = self.1.clone();
        if let Some(revision) = if_revision {
            request.metadata_mut().insert(IF_MATCH, revision.into());
        }
        if let Some(id) = request_id {
            request.metadata_mut().insert(IDEMPOTENCY_KEY, id);
        }
        if let Some(fingerprint) = fingerprint {
            request.metadata_mut().insert(IDEMPOTENCY_FINGERPRINT, fingerprint);
        }

        let mut grpc = self.0.clone();
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        grpc.server_streaming(request, PathAndQuery::from_static(path), RawCodec).await
    }
}

/// Adds the token to every call.
#[derive(Clone, Debug)]
struct Bearer(MetadataValue<Ascii>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let mut value = self.0.clone();
        value.set_sensitive(true);
        request.metadata_mut().insert("authorization", value);
        Ok(request)
    }
}

impl Target {
    /// The data directory from the flag or its variable, without the default.
    pub fn given_data_dir(&self) -> Option<&Path> {
        self.data_dir.as_deref()
    }

    /// The node that runs on a data directory of this machine.
    pub fn local(data_dir: &Path) -> Self {
        Self { data_dir: Some(data_dir.to_owned()), admin: None, token_file: None }
    }

    /// For a command whose `--token-file` is about another token.
    pub fn with_token_file(self, path: &Path) -> Self {
        Self { token_file: Some(path.to_owned()), ..self }
    }

    /// Connects to the admin port. The error says how to start a node.
    pub async fn connect(&self) -> Result<Client, Error> {
        let (channel, token) = self.channel().await?;
        let bearer = format!("Bearer {}", token.expose()).parse().map(Bearer);
        let no_token = |_| {
            Error::Usage(
                "the token file does not contain a valid token or ACCESS_KEY:SECRET".to_owned(),
            )
        };
        let grpc = Grpc::new(InterceptedService::new(channel, bearer.map_err(no_token)?));
        Ok(Client(grpc.max_decoding_message_size(ANSWER_BYTES_MAX), Conditions::default()))
    }

    async fn channel(&self) -> Result<(Channel, Secret), Error> {
        match (&self.admin, &self.token_file) {
            (Some(url), Some(token_file)) => {
                let token = discovery::read_token(token_file)?.ok_or_else(|| {
                    Error::Usage(format!("{} contains no token", token_file.display()))
                })?;
                let start = "vaultaire server --config FILE".to_owned();
                let none = Error::NoNode { place: redact_url(url), start };
                Ok((connect(url).await?.ok_or(none)?, credential_in(token)))
            }
            _ => self.connect_local().await,
        }
    }

    /// The data directory that the command is about.
    pub fn data_dir(&self) -> Result<PathBuf, Error> {
        match &self.data_dir {
            Some(path) => Ok(path.clone()),
            None => installation::default_data_dir(),
        }
    }

    async fn connect_local(&self) -> Result<(Channel, Secret), Error> {
        let data_dir = self.data_dir()?;
        if identity::is_closed(&data_dir) {
            return Err(Error::Unmet(format!(
                "permission denied for {}: run the command as the user that runs the node, or \
                 pass --admin and --token-file",
                data_dir.display()
            )));
        }
        if let Some(found) = discovery::find(&data_dir)?
            && let Some(channel) = connect(&found.announcement.admin_url).await?
        {
            return Ok((channel, found.token));
        }
        Err(no_node(&data_dir, self.data_dir.is_some()).await)
    }
}

/// Converts the output of `access-key create --json`. Any other content is sent as it is.
fn credential_in(content: Secret) -> Secret {
    let key: serde_json::Value = serde_json::from_str(content.expose()).unwrap_or_default();
    match key["access_key"].as_str().zip(key["secret_key"].as_str()) {
        Some((access_key, secret)) => Secret::new(format!("{access_key}:{secret}")),
        None => content,
    }
}

async fn no_node(data_dir: &Path, named: bool) -> Error {
    let is_installed = installation::data_dir().is_some_and(|installed| installed == data_dir);
    let start = if is_installed && installation::has_systemd() {
        let is_set_up = !matches!(identity::state(data_dir), Ok(DataDirState::Unused));
        if is_set_up { "systemctl start vaultaire" } else { "vaultaire setup" }.to_owned()
    } else if is_installed || crate::dev_directory::is_of_server(data_dir) {
        "vaultaire server".to_owned()
    } else if named {
        format!("vaultaire dev --data-dir {}", data_dir.display())
    } else {
        "vaultaire dev".to_owned()
    };
    let place = data_dir.display().to_string();
    match identity::is_held(data_dir) {
        true => Error::NodeStarts { place, why: progress(data_dir).await },
        false => Error::NoNode { place, start },
    }
}

/// The status that a starting or stopping node reports on its HTTP port.
async fn progress(data_dir: &Path) -> String {
    let ask = async {
        let url = format!("{}/readyz", StartingNode::read(data_dir)?.http_url);
        let client = reqwest::Client::builder().no_proxy().timeout(CONNECT_MAX).build().ok()?;
        client.get(url).send().await.ok()?.text().await.ok()
    };
    let said = ask.await.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
    said.unwrap_or_else(|| "see its log for details".to_owned())
}

/// `None` if nobody listens there.
async fn connect(url: &str) -> Result<Option<Channel>, Error> {
    let endpoint = Endpoint::from_shared(url.to_owned())
        .map_err(|error| Error::Usage(format!("{} is not a valid URL: {error}", redact_url(url))))?
        .connect_timeout(CONNECT_MAX)
        .http2_keep_alive_interval(PING_EVERY)
        .keep_alive_timeout(PING_MAX)
        .keep_alive_while_idle(true);
    Ok(endpoint.connect().await.ok())
}

/// The message of a node that refused a call.
pub fn refused(status: Status) -> Error {
    let why = status.message();
    let message = match status.code() {
        Code::Unavailable => {
            format!("the node is unavailable: {why}; run `vaultaire info` for details")
        }
        Code::Unimplemented => {
            "the node's release does not support this command: upgrade the node".to_owned()
        }
        Code::Internal | Code::DataLoss | Code::Unknown => {
            match status.metadata().get("x-request-id").and_then(|id| id.to_str().ok()) {
                Some(id) => format!("{why}; for details, search the node's log for id={id}"),
                None => format!(
                    "{why}; the outcome is unknown, so check the node with `vaultaire node status`"
                ),
            }
        }
        _ => why.to_owned(),
    };
    Error::Admin { code: status.code(), message }
}

pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_cluster::data_dir::identity::DataDir;
    use vaultaire_cluster::error::Exit;

    use super::*;

    #[tokio::test]
    async fn where_no_node_runs_the_way_to_start_one_is_told() {
        let folder = tempfile::tempdir().unwrap();
        let error = Target::local(folder.path()).connect().await.unwrap_err();
        assert_eq!(error.exit(), Exit::NoNode);
        assert!(error.to_string().contains("vaultaire dev --data-dir"), "{error}");

        std::fs::write(folder.path().join("identity.json"), "{}").unwrap();
        let error = Target::local(folder.path()).connect().await.unwrap_err();
        assert!(error.to_string().contains("`vaultaire server`"), "{error}");
    }

    #[tokio::test]
    async fn a_node_that_starts_is_not_told_to_be_started() {
        let folder = tempfile::tempdir().unwrap();
        let _held = DataDir::lock(folder.path()).unwrap();
        let error = Target::local(folder.path()).connect().await.unwrap_err();
        assert!(matches!(error, Error::NodeStarts { .. }), "{error}");
    }

    #[tokio::test]
    async fn an_address_where_nobody_listens_is_no_node() {
        let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", free.local_addr().unwrap());
        drop(free);
        let folder = tempfile::tempdir().unwrap();
        let token_file = folder.path().join("token");
        std::fs::write(&token_file, "abc\n").unwrap();
        let target = Target { data_dir: None, admin: Some(url), token_file: Some(token_file) };
        assert_eq!(target.connect().await.unwrap_err().exit(), Exit::NoNode);
    }
}
