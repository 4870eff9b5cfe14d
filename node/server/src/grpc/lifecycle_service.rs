//! The lifecycle service: one thin handler per call. The work is in `lifecycle`.

use tonic::Request;
use vaultaire_cluster::status::Reply;

use crate::admin::lifecycle_service_server::LifecycleService;
use crate::admin::{
    ConfirmLifecycleRequest, ConfirmLifecycleResponse, PreviewLifecycleRequest,
    PreviewLifecycleResponse,
};
use crate::grpc::call::Call;
use crate::grpc::{Handler, lifecycle};

#[tonic::async_trait]
impl LifecycleService for Handler {
    async fn preview_lifecycle(
        &self,
        request: Request<PreviewLifecycleRequest>,
    ) -> Reply<PreviewLifecycleResponse> {
        Call::read("PreviewLifecycle")
            .answer(lifecycle::preview(&self.ctx, request.get_ref()).await)
    }

    async fn confirm_lifecycle(
        &self,
        request: Request<ConfirmLifecycleRequest>,
    ) -> Reply<ConfirmLifecycleResponse> {
        let request = request.into_inner();
        let call = Call::change("ConfirmLifecycle", &request.bucket, "");
        call.answer(lifecycle::confirm(&self.ctx, &request).await)
    }
}
