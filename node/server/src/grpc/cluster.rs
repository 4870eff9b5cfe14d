//! The cluster service: one thin handler per call. The work is in `members`, `info`, `comparing`,
//! `pausing`, `letting_go` and `timing`.

use tonic::Request;
use vaultaire_cluster::status::Reply;

use crate::admin::cluster_service_server::ClusterService;
use crate::admin::{
    CompareReplicasRequest, CompareReplicasResponse, ConfirmTimeRequest, ConfirmTimeResponse,
    CreateJoinTokenRequest, CreateJoinTokenResponse, GetInfoRequest, GetInfoResponse,
    LetUnknownGoRequest, LetUnknownGoResponse, ListMembersRequest, ListMembersResponse,
    PauseDeletionsRequest, PauseDeletionsResponse, RemoveMemberRequest, RemoveMemberResponse,
    SetRoleRequest, SetRoleResponse, TakeSnapshotRequest, TakeSnapshotResponse,
    TransferLeaderRequest, TransferLeaderResponse,
};
use crate::grpc::call::Call;
use crate::grpc::{Handler, comparing, info, letting_go, members, pausing, timing};

#[tonic::async_trait]
impl ClusterService for Handler {
    async fn list_members(&self, _: Request<ListMembersRequest>) -> Reply<ListMembersResponse> {
        Call::read("ListMembers").answer(members::list(&self.ctx).await)
    }

    async fn get_info(&self, _: Request<GetInfoRequest>) -> Reply<GetInfoResponse> {
        Call::read("GetInfo").answer(info::info(&self.ctx).await)
    }

    async fn compare_replicas(
        &self,
        _: Request<CompareReplicasRequest>,
    ) -> Reply<CompareReplicasResponse> {
        Call::read("CompareReplicas").answer(comparing::compare(&self.ctx).await)
    }

    async fn create_join_token(
        &self,
        request: Request<CreateJoinTokenRequest>,
    ) -> Reply<CreateJoinTokenResponse> {
        let call = Call::change("CreateJoinToken", "a node to come", "");
        call.answer(members::invite(&self.ctx, request.into_inner()).await)
    }

    async fn set_role(&self, request: Request<SetRoleRequest>) -> Reply<SetRoleResponse> {
        let request = request.into_inner();
        let call = Call::change("SetRole", &request.name, &request.request_id);
        call.answer(members::set_role(&self.ctx, request).await)
    }

    async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> Reply<RemoveMemberResponse> {
        let request = request.into_inner();
        let call = Call::change("RemoveMember", &request.name, &request.request_id);
        call.answer(members::remove(&self.ctx, request).await)
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Reply<TransferLeaderResponse> {
        let request = request.into_inner();
        let call = Call::change("TransferLeader", &request.name, "");
        call.answer(members::transfer_leader(&self.ctx, &request).await)
    }

    async fn pause_deletions(
        &self,
        request: Request<PauseDeletionsRequest>,
    ) -> Reply<PauseDeletionsResponse> {
        let request = request.into_inner();
        let subject = if request.paused { "stopped" } else { "let go on" };
        Call::change("PauseDeletions", subject, "")
            .answer(pausing::pause(&self.ctx, &request).await)
    }

    async fn let_unknown_go(&self, _: Request<LetUnknownGoRequest>) -> Reply<LetUnknownGoResponse> {
        Call::change("LetUnknownGo", "deletions", "")
            .answer(letting_go::let_unknown_go(&self.ctx).await)
    }

    async fn confirm_time(
        &self,
        request: Request<ConfirmTimeRequest>,
    ) -> Reply<ConfirmTimeResponse> {
        let request = request.into_inner();
        let call = Call::change("ConfirmTime", &request.date, "");
        call.answer(timing::confirm(&self.ctx, &request).await)
    }

    async fn take_snapshot(&self, _: Request<TakeSnapshotRequest>) -> Reply<TakeSnapshotResponse> {
        Call::change("TakeSnapshot", "this node", "")
            .answer(members::take_snapshot(&self.ctx).await)
    }
}
