//! The tier service: one thin handler per call. The work is in `tiers`, `sending` and `learning`.

use tonic::Request;
use vaultaire_cluster::status::Reply;

use crate::admin::tier_service_server::TierService;
use crate::admin::{
    ExplainObjectRequest, ExplainObjectResponse, GetPriceBookRequest, GetPriceBookResponse,
    GetSavingsRequest, GetSavingsResponse, GetTieringRequest, GetTieringResponse, ListTiersRequest,
    ListTiersResponse, PauseTransitionsRequest, PauseTransitionsResponse, ReadAccessLogRequest,
    ReadAccessLogResponse, RunLearnerRequest, RunLearnerResponse, SendToTierRequest,
    SendToTierResponse, SetPriceBookRequest, SetPriceBookResponse, SetTierPriceRequest,
    SetTierPriceResponse, SetTieringRequest, SetTieringResponse,
};
use crate::grpc::call::Call;
use crate::grpc::streams::Answers;
use crate::grpc::{Handler, learning, log_files, sending, tiers};

#[tonic::async_trait]
impl TierService for Handler {
    async fn list_tiers(&self, _: Request<ListTiersRequest>) -> Reply<ListTiersResponse> {
        Call::read("ListTiers").answer(tiers::list(&self.ctx).await)
    }

    async fn set_tier_price(
        &self,
        request: Request<SetTierPriceRequest>,
    ) -> Reply<SetTierPriceResponse> {
        let request = request.into_inner();
        let call = Call::change("SetTierPrice", &request.name, "");
        call.answer(tiers::set_price(&self.ctx, request).await)
    }

    async fn set_price_book(
        &self,
        request: Request<SetPriceBookRequest>,
    ) -> Reply<SetPriceBookResponse> {
        let call = Call::change("SetPriceBook", "the price book", "");
        call.answer(tiers::set_price_book(&self.ctx, request.into_inner()).await)
    }

    async fn get_price_book(&self, _: Request<GetPriceBookRequest>) -> Reply<GetPriceBookResponse> {
        Call::read("GetPriceBook").answer(tiers::price_book(&self.ctx).await)
    }

    async fn pause_transitions(
        &self,
        request: Request<PauseTransitionsRequest>,
    ) -> Reply<PauseTransitionsResponse> {
        let request = request.into_inner();
        let subject = if request.paused { "pause" } else { "resume" };
        let call = Call::change("PauseTransitions", subject, "");
        call.answer(tiers::pause(&self.ctx, &request).await)
    }

    type SendToTierStream = Answers<SendToTierResponse>;

    async fn send_to_tier(
        &self,
        request: Request<SendToTierRequest>,
    ) -> Reply<Self::SendToTierStream> {
        let request = request.into_inner();
        let subject = format!("{}/{} to {}", request.bucket, request.key, request.tier);
        let call = Call::change("SendToTier", &subject, "").unless(request.validate_only);
        call.answer(sending::stream(&self.ctx, request).await)
    }

    async fn get_tiering(&self, request: Request<GetTieringRequest>) -> Reply<GetTieringResponse> {
        let request = request.into_inner();
        Call::read("GetTiering").answer(learning::get_tiering(&self.ctx, &request).await)
    }

    async fn set_tiering(&self, request: Request<SetTieringRequest>) -> Reply<SetTieringResponse> {
        let request = request.into_inner();
        let call = Call::change("SetTiering", &request.bucket, "");
        call.answer(learning::set_tiering(&self.ctx, request).await)
    }

    async fn run_learner(&self, request: Request<RunLearnerRequest>) -> Reply<RunLearnerResponse> {
        let call = Call::change("RunLearner", "a plan for all buckets", "");
        call.answer(learning::run(&self.ctx, request.into_inner()).await)
    }

    async fn get_savings(&self, _: Request<GetSavingsRequest>) -> Reply<GetSavingsResponse> {
        Call::read("GetSavings").answer(learning::savings(&self.ctx).await)
    }

    async fn explain_object(
        &self,
        request: Request<ExplainObjectRequest>,
    ) -> Reply<ExplainObjectResponse> {
        let request = request.into_inner();
        Call::read("ExplainObject").answer(learning::explain(&self.ctx, &request).await)
    }

    type ReadAccessLogStream = Answers<ReadAccessLogResponse>;

    async fn read_access_log(
        &self,
        _: Request<ReadAccessLogRequest>,
    ) -> Reply<Self::ReadAccessLogStream> {
        Call::read("ReadAccessLog").answer(Ok(log_files::stream(&self.ctx)))
    }
}
