//! The admin service: one thin handler per call. The work is in the module of each subject.

use tonic::Request;
use vaultaire_cluster::status::Reply;

use crate::admin::admin_service_server::AdminService;
use crate::admin::{
    ChangeBackendRequest, ChangeBackendResponse, CheckBackendRequest, CheckBackendResponse,
    CreateBucketRequest, CreateBucketResponse, CreateKeyRequest, CreateKeyResponse,
    DeleteBucketRequest, DeleteBucketResponse, DeleteKeyRequest, DeleteKeyResponse,
    GetBucketRequest, GetBucketResponse, GetStatusRequest, GetStatusResponse, ListBackendsRequest,
    ListBackendsResponse, ListBucketsRequest, ListBucketsResponse, ListKeysRequest,
    ListKeysResponse, ListLossesRequest, ListUsersRequest, ListUsersResponse, Loss,
    ReleaseBackendRequest, ReleaseBackendResponse, SetBucketCopiesRequest, SetBucketCopiesResponse,
    TakeBackRequest, TakeBackResponse, VerifyRequest, VerifyResponse,
};
use crate::grpc::call::Call;
use crate::grpc::streams::Answers;
use crate::grpc::{
    Handler, backends, buckets, keys, losses, overview, releases, taking_back, verifying,
};

#[tonic::async_trait]
impl AdminService for Handler {
    async fn get_status(&self, _: Request<GetStatusRequest>) -> Reply<GetStatusResponse> {
        Call::read("GetStatus").answer(overview::status(&self.ctx).await)
    }

    async fn list_buckets(
        &self,
        request: Request<ListBucketsRequest>,
    ) -> Reply<ListBucketsResponse> {
        Call::read("ListBuckets").answer(buckets::list(&self.ctx, request.into_inner()).await)
    }

    async fn get_bucket(&self, request: Request<GetBucketRequest>) -> Reply<GetBucketResponse> {
        Call::read("GetBucket").answer(buckets::get(&self.ctx, request.into_inner()).await)
    }

    async fn create_bucket(
        &self,
        request: Request<CreateBucketRequest>,
    ) -> Reply<CreateBucketResponse> {
        let request = request.into_inner();
        let call = Call::change("CreateBucket", &request.name, &request.request_id);
        call.answer(buckets::create(&self.ctx, request).await)
    }

    async fn set_bucket_copies(
        &self,
        request: Request<SetBucketCopiesRequest>,
    ) -> Reply<SetBucketCopiesResponse> {
        let request = request.into_inner();
        let call = Call::change("SetBucketCopies", &request.name, &request.request_id);
        call.unless(request.validate_only).answer(buckets::set_copies(&self.ctx, request).await)
    }

    async fn delete_bucket(
        &self,
        request: Request<DeleteBucketRequest>,
    ) -> Reply<DeleteBucketResponse> {
        let request = request.into_inner();
        let call = Call::change("DeleteBucket", &request.name, &request.request_id);
        call.answer(buckets::delete(&self.ctx, request).await)
    }

    async fn list_users(&self, request: Request<ListUsersRequest>) -> Reply<ListUsersResponse> {
        Call::read("ListUsers").answer(keys::list_users(&self.ctx, request.into_inner()).await)
    }

    async fn list_keys(&self, request: Request<ListKeysRequest>) -> Reply<ListKeysResponse> {
        Call::read("ListKeys").answer(keys::list(&self.ctx, request.into_inner()).await)
    }

    async fn create_key(&self, request: Request<CreateKeyRequest>) -> Reply<CreateKeyResponse> {
        let request = request.into_inner();
        let call = Call::change("CreateKey", &request.user, &request.request_id);
        call.answer(keys::create(&self.ctx, request).await)
    }

    async fn delete_key(&self, request: Request<DeleteKeyRequest>) -> Reply<DeleteKeyResponse> {
        let request = request.into_inner();
        let call = Call::change("DeleteKey", &request.name, &request.request_id);
        call.answer(keys::delete(&self.ctx, request).await)
    }

    async fn list_backends(&self, _: Request<ListBackendsRequest>) -> Reply<ListBackendsResponse> {
        Call::read("ListBackends").answer(backends::list(&self.ctx).await)
    }

    async fn check_backend(
        &self,
        request: Request<CheckBackendRequest>,
    ) -> Reply<CheckBackendResponse> {
        Call::read("CheckBackend").answer(backends::check(&self.ctx, request.into_inner()).await)
    }

    async fn release_backend(
        &self,
        request: Request<ReleaseBackendRequest>,
    ) -> Reply<ReleaseBackendResponse> {
        let request = request.into_inner();
        let call = Call::change("ReleaseBackend", &request.name, &request.request_id);
        call.unless(request.validate_only).answer(releases::release(&self.ctx, &request).await)
    }

    async fn change_backend(
        &self,
        request: Request<ChangeBackendRequest>,
    ) -> Reply<ChangeBackendResponse> {
        let request = request.into_inner();
        let call = Call::change("ChangeBackend", &request.name, &request.request_id);
        call.unless(request.validate_only).answer(backends::change(&self.ctx, &request).await)
    }

    type ListLossesStream = Answers<Loss>;

    async fn list_losses(&self, request: Request<ListLossesRequest>) -> Reply<Answers<Loss>> {
        Call::read("ListLosses").answer(losses::list(&self.ctx, &request.into_inner()).await)
    }

    type TakeBackStream = Answers<TakeBackResponse>;

    async fn take_back(
        &self,
        request: Request<TakeBackRequest>,
    ) -> Reply<Answers<TakeBackResponse>> {
        let request = request.into_inner();
        let call = Call::change("TakeBack", &request.bucket, "").unless(request.validate_only);
        call.answer(taking_back::stream(&self.ctx, request).await)
    }

    type VerifyStream = Answers<VerifyResponse>;

    async fn verify(&self, request: Request<VerifyRequest>) -> Reply<Answers<VerifyResponse>> {
        Call::read("Verify").answer(verifying::stream(&self.ctx, &request.into_inner()).await)
    }
}
