//! A whole node in this process, called over its admin port like by any gRPC client.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::OnceLock;

use bytes::Bytes;
use tokio_stream::StreamExt;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ListServiceResponse, ServerReflectionRequest};
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::file::Config;
use vaultaire_runtime::grpc::method::{RawCodec, decode, encode};
use vaultaire_runtime::grpc::permissions::Permission;
use vaultaire_server::start::console::StartConsole;
use vaultaire_server::start::node::Node;

use crate::client::{Bearer, Client, Conditions, Target, changes};

const ANY: &str = "127.0.0.1:0";

struct Running {
    node: Node,
    url: String,
    folder: tempfile::TempDir,
}

impl Running {
    async fn start() -> Self {
        Self::with_console(vaultaire_console::start).await
    }

    async fn with_console(console: StartConsole) -> Self {
        vaultaire_cluster::peer::install_tls_provider();
        let folder = tempfile::tempdir().unwrap();
        let text = format!(
            "data_dir = {:?}\n[backends.memory]\nkind = \"memory\"\n[access_log]\nenabled = false\n\
             [s3]\naddr = \"{ANY}\"\n[admin]\naddr = \"{ANY}\"\n[http]\naddr = \"{ANY}\"",
            folder.path()
        );
        let settings = Config::parse(&text).unwrap().settle().unwrap();
        let data_dir = DataDir::lock(folder.path()).unwrap();
        let node = Node::start(data_dir, settings, console).await.unwrap();
        let url = node.announcement().admin_url.clone();
        Self { node, url, folder }
    }

    async fn channel(&self) -> Channel {
        Channel::from_shared(self.url.clone()).unwrap().connect().await.unwrap()
    }

    /// A client with a token that is not the node's.
    async fn stranger(&self) -> Client {
        let bearer = Bearer("Bearer wrong".parse().unwrap());
        Client(
            Grpc::new(InterceptedService::new(self.channel().await, bearer)),
            Conditions::default(),
        )
    }

    async fn client(&self) -> Client {
        Target::local(self.folder.path()).connect().await.unwrap()
    }
}

fn bucket_of(user: &str, name: &str) -> admin::CreateBucketRequest {
    admin::CreateBucketRequest {
        name: format!("buckets/{name}"),
        owner: format!("users/{user}"),
        ..admin::CreateBucketRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_reflection_need_no_token_and_everything_else_does() {
    let running = Running::start().await;
    let channel = running.channel().await;
    let health = HealthClient::new(channel.clone())
        .check(HealthCheckRequest { service: "vaultaire.admin.v1.AdminService".to_owned() })
        .await
        .unwrap();
    assert_eq!(health.into_inner().status, 1, "SERVING");
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut answers = ServerReflectionClient::new(channel.clone())
        .server_reflection_info(tokio_stream::once(request))
        .await
        .unwrap()
        .into_inner();
    let answer = answers.next().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(ListServiceResponse { service })) = answer
    else {
        panic!("no list of services");
    };
    assert!(service.iter().any(|one| one.name == "vaultaire.admin.v1.AdminService"), "{service:?}");
    let refused = running.stranger().await.try_call(&admin::GetStatusRequest {}).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    running.client().await.try_call(&admin::GetStatusRequest {}).await.unwrap();
    running.node.stop().await.unwrap();
}

/// A request for which a method changes something, if any does.
fn changing_request(method: &str) -> Bytes {
    match method {
        "Verify" => encode(&admin::VerifyRequest { relinks: true, ..Default::default() }),
        "ResolveStrays" => {
            encode(&admin::ResolveStraysRequest { decision: 1, ..Default::default() })
        }
        "RestoreObjects" => {
            encode(&admin::RestoreObjectsRequest { speed: "bulk".to_owned(), ..Default::default() })
        }
        _ => Bytes::new(),
    }
}

/// The client tells changes from queries by their names, independently of what the handlers declare.
#[tokio::test(flavor = "multi_thread")]
async fn every_method_that_changes_something_is_audited_and_closed_to_viewers() {
    static AUDITED: OnceLock<Vec<&str>> = OnceLock::new();
    let running = Running::with_console(|s3, ctx, settings| {
        let routes = admin::PATHS.iter().map(|path| ctx.api.route(path).unwrap());
        let audited = routes
            .filter(|route| route.effect(changing_request(route.method())).unwrap().changes());
        AUDITED.set(audited.map(|route| route.path).collect()).unwrap();
        vaultaire_console::start(s3, ctx, settings)
    })
    .await;

    for path in admin::PATHS {
        let permission = Permission::of_method(path.rsplit('/').next().unwrap());
        let yields_credentials =
            permission == Permission::OperateUnlimited || path.ends_with("/CreateSignInCode");
        let ignores_policies = path.ends_with("/ReadObject");
        let needs_record =
            changes::describe(path, &()).is_some() || yields_credentials || ignores_policies;

        assert_eq!(AUDITED.get().unwrap().contains(path), needs_record, "{path}");
        assert!(!needs_record || permission > Permission::View, "{path}");
    }
    running.node.stop().await.unwrap();
}

/// Programs of users call with the codec of their gRPC library, and expect exactly one message.
#[tokio::test(flavor = "multi_thread")]
async fn a_call_is_unary_on_the_wire_and_an_unknown_one_is_unimplemented() {
    let running = Running::start().await;
    let mut grpc = running.client().await.0;
    let mut call = async |path, message: &'static [u8]| {
        grpc.ready().await.unwrap();
        let request = Request::new(Bytes::from_static(message));
        grpc.unary(request, PathAndQuery::from_static(path), RawCodec).await
    };
    let path = "/vaultaire.admin.v1.AdminService/ListWorkers";
    let listed: admin::ListWorkersResponse =
        decode(call(path, b"").await.unwrap().into_inner()).unwrap();
    assert!(listed.workers.iter().any(|worker| worker.name == "garbage"), "{listed:?}");
    assert!(listed.workers.windows(2).all(|pair| pair[0].name < pair[1].name), "{listed:?}");
    assert_eq!(call(path, b"\xff").await.unwrap_err().code(), Code::Internal);
    let unknown = call("/vaultaire.admin.v1.AdminService/Nothing", b"").await.unwrap_err();
    assert_eq!(unknown.code(), Code::Unimplemented);
    running.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_call_has_one_effect() {
    let running = Running::start().await;
    let client = running.client().await;
    let key = admin::CreateKeyRequest {
        user: "users/alice".to_owned(),
        request_id: "7f".to_owned(),
        ..Default::default()
    };
    let first = client.try_call(&key).await.unwrap().into_inner();
    assert_eq!(first.secret_key.len(), 40);
    let again = client.try_call(&key).await.unwrap_err();
    assert_eq!(again.code(), Code::AlreadyExists, "the secret is shown once: {again:?}");
    let create =
        admin::CreateBucketRequest { request_id: "80".to_owned(), ..bucket_of("alice", "photos") };
    let made = client.try_call(&create).await.unwrap().into_inner();
    let repeated = client.try_call(&create).await.unwrap().into_inner();
    assert_eq!(repeated.bucket, made.bucket);
    let other = admin::CreateBucketRequest { request_id: "81".to_owned(), ..create };
    assert_eq!(client.try_call(&other).await.unwrap_err().code(), Code::AlreadyExists);
    let keys = client.try_call(&admin::ListKeysRequest::default()).await.unwrap().into_inner().keys;
    assert_eq!(keys.len(), 1);
    running.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_call_is_evaluated_again_under_the_same_id() {
    let running = Running::start().await;
    let client = running.client().await;
    let key = admin::CreateKeyRequest { user: "users/alice".to_owned(), ..Default::default() };
    client.try_call(&key).await.unwrap();
    client.try_call(&bucket_of("alice", "photos")).await.unwrap();

    let create =
        admin::CreateBucketRequest { request_id: "80".to_owned(), ..bucket_of("alice", "photos") };
    assert_eq!(client.try_call(&create).await.unwrap_err().code(), Code::AlreadyExists);

    let delete =
        admin::DeleteBucketRequest { name: "buckets/photos".to_owned(), request_id: String::new() };
    client.try_call(&delete).await.unwrap();
    client.try_call(&create).await.expect("the name is free now");
    running.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_deletion_is_done_and_takes_no_other_bucket() {
    let running = Running::start().await;
    let client = running.client().await;
    let key = admin::CreateKeyRequest {
        user: "users/alice".to_owned(),
        request_id: String::new(),
        ..Default::default()
    };
    client.try_call(&key).await.unwrap();
    let create = bucket_of("alice", "photos");
    client.try_call(&create).await.unwrap();
    let delete = admin::DeleteBucketRequest {
        name: "buckets/photos".to_owned(),
        request_id: "7f".to_owned(),
    };
    for _ in 0..3 {
        client.try_call(&delete).await.unwrap();
    }
    let other = admin::DeleteBucketRequest { request_id: "80".to_owned(), ..delete.clone() };
    assert_eq!(client.try_call(&other).await.unwrap_err().code(), Code::NotFound);
    client.try_call(&create).await.unwrap();
    client.try_call(&delete).await.unwrap();
    let get = admin::GetBucketRequest { name: "buckets/photos".to_owned() };
    client.try_call(&get).await.expect("the new bucket of that name is another one");
    running.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_call_gets_the_first_response_and_undoes_no_later_change() {
    let running = Running::start().await;
    let client = running.client().await;
    let mut keyed = running.client().await;
    keyed.1.request_id = Some("7f".parse().unwrap());

    let key = admin::CreateKeyRequest { user: "users/alice".to_owned(), ..Default::default() };
    client.try_call(&key).await.unwrap();
    client.try_call(&bucket_of("alice", "photos")).await.unwrap();

    let name = "buckets/photos".to_owned();
    let copies =
        |copies| admin::SetBucketCopiesRequest { name: name.clone(), copies, ..Default::default() };
    let first = keyed.try_call(&copies(1)).await.unwrap().into_inner();
    let later = client.try_call(&copies(3)).await.unwrap().into_inner();
    assert_eq!(keyed.try_call(&copies(1)).await.unwrap().into_inner(), first);

    let get = admin::GetBucketRequest { name: name.clone() };
    let current = keyed.try_call(&get).await.unwrap().into_inner();
    assert_eq!(current.bucket.unwrap().copies, later.bucket.unwrap().copies);

    let sign_in = admin::CreateSignInCodeRequest { user: "users/alice".to_owned(), valid_ms: 0 };
    let code = async |client: &Client| client.try_call(&sign_in).await.unwrap().into_inner().code;
    assert_eq!(code(&keyed).await, code(&keyed).await);
    assert_ne!(code(&keyed).await, code(&client).await);
    running.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_answer_and_every_refusal_has_an_id() {
    let running = Running::start().await;
    let client = running.client().await;
    let status = client.try_call(&admin::GetStatusRequest {}).await.unwrap();
    let verify = client.try_call(&admin::VerifyRequest::default()).await.unwrap();
    let absent = admin::GetBucketRequest { name: "buckets/absent".to_owned() };
    let refused = client.try_call(&absent).await.unwrap_err();
    let nowhere = admin::VerifyRequest { backend: "backends/x".to_owned(), ..Default::default() };
    let unverified = client.try_call(&nowhere).await.unwrap_err();
    assert_eq!(unverified.code(), Code::NotFound);
    let ids: std::collections::BTreeSet<String> =
        [status.metadata(), verify.metadata(), refused.metadata(), unverified.metadata()]
            .map(|metadata| metadata.get("x-request-id").unwrap().to_str().unwrap().to_owned())
            .into();
    assert_eq!(ids.len(), 4, "{ids:?}");
    running.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backend_is_released_for_an_hour_and_by_a_repeated_call_not_for_longer() {
    let running = Running::start().await;
    let client = running.client().await;
    let release = admin::ReleaseBackendRequest {
        name: "backends/memory".to_owned(),
        validate_only: true,
        request_id: "7f".to_owned(),
    };
    let shown = async |client: &Client| {
        let list = client.try_call(&admin::ListBackendsRequest::default()).await.unwrap();
        let status = client.try_call(&admin::GetStatusRequest {}).await.unwrap();
        let (list, status) = (list.into_inner().backends, status.into_inner().backends);
        assert_eq!(list[0].released_until_ms.is_some(), status[0].released_until_ms.is_some());
        assert_eq!(list[0].held_deletions, None);
        list[0].released_until_ms
    };
    client.try_call(&release).await.unwrap();
    assert_eq!(shown(&client).await, None, "validated only");
    let release = admin::ReleaseBackendRequest { validate_only: false, ..release };
    let first = client.try_call(&release).await.unwrap().into_inner();
    assert!(shown(&client).await.is_some());
    let again = client.try_call(&release).await.unwrap().into_inner();
    assert_eq!(again, first);
    for (name, code) in [("backends/tape", Code::NotFound), ("memory", Code::InvalidArgument)] {
        for validate_only in [true, false] {
            let wrong = admin::ReleaseBackendRequest {
                name: name.to_owned(),
                validate_only,
                ..release.clone()
            };
            let refused = client.try_call(&wrong).await.unwrap_err();
            assert_eq!(refused.code(), code, "{refused:?}");
        }
    }
    let refused = running.stranger().await.try_call(&release).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    running.node.stop().await.unwrap();
}

/// This also protects programs that do not know the field `accepted_losses`.
#[tokio::test(flavor = "multi_thread")]
async fn a_backend_that_answers_is_not_abandoned_unasked() {
    let running = Running::start().await;
    let client = running.client().await;
    let lose = admin::ChangeBackendRequest {
        name: "backends/memory".to_owned(),
        change: admin::BackendChange::Lose.into(),
        ..admin::ChangeBackendRequest::default()
    };
    for validate_only in [true, false] {
        let lose = admin::ChangeBackendRequest { validate_only, ..lose.clone() };
        let refused = client.try_call(&lose).await.unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
        assert!(refused.message().contains("--accept-loss 0"), "{refused:?}");
    }
    let accepted = admin::ChangeBackendRequest { accepted_losses: Some(0), ..lose };
    let lost = client.try_call(&accepted).await.unwrap().into_inner().backend.unwrap();
    assert_eq!(lost.state(), admin::BackendState::Lost);
    running.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_follow_each_other_without_gaps() {
    let running = Running::start().await;
    let client = running.client().await;
    for name in ["c", "a", "b"] {
        let user = format!("users/{name}");
        let request =
            admin::CreateKeyRequest { user, request_id: String::new(), ..Default::default() };
        client.try_call(&request).await.unwrap();
        client.try_call(&bucket_of(name, &format!("bucket-{name}"))).await.unwrap();
    }
    let mut request =
        admin::ListBucketsRequest { page_size: 1, ..admin::ListBucketsRequest::default() };
    let mut names = Vec::new();
    loop {
        let page = client.try_call(&request).await.unwrap().into_inner();
        assert!(page.buckets.len() <= 1);
        names.extend(page.buckets.into_iter().map(|bucket| bucket.name));
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    assert_eq!(names, ["buckets/bucket-a", "buckets/bucket-b", "buckets/bucket-c"]);
    let bad = admin::ListUsersRequest { page_size: 0, page_token: "?".to_owned() };
    assert_eq!(client.try_call(&bad).await.unwrap_err().code(), Code::InvalidArgument);
    running.node.stop().await.unwrap();
}
