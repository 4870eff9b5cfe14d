//! The access service: one thin handler per call. The work is in `access`.

use tonic::Request;
use vaultaire_cluster::status::Reply;

use crate::admin::access_service_server::AccessService;
use crate::admin::{
    AddRingKeyRequest, AddRingKeyResponse, DeleteUserGroupRequest, DeleteUserGroupResponse,
    GetKeyRingRequest, GetKeyRingResponse, GetUserRulesRequest, GetUserRulesResponse,
    ListUserGroupsRequest, ListUserGroupsResponse, NoteKeyExportRequest, NoteKeyExportResponse,
    PutUserGroupRequest, PutUserGroupResponse, SetUserGroupsRequest, SetUserGroupsResponse,
    SetUserPolicyRequest, SetUserPolicyResponse,
};
use crate::grpc::call::Call;
use crate::grpc::{Handler, access};

#[tonic::async_trait]
impl AccessService for Handler {
    async fn get_user_rules(
        &self,
        request: Request<GetUserRulesRequest>,
    ) -> Reply<GetUserRulesResponse> {
        Call::read("GetUserRules").answer(access::user_rules(&self.ctx, request.get_ref()).await)
    }

    async fn set_user_policy(
        &self,
        request: Request<SetUserPolicyRequest>,
    ) -> Reply<SetUserPolicyResponse> {
        let request = request.into_inner();
        let call = Call::change("SetUserPolicy", &request.user, "");
        call.answer(access::set_user_policy(&self.ctx, request).await)
    }

    async fn set_user_groups(
        &self,
        request: Request<SetUserGroupsRequest>,
    ) -> Reply<SetUserGroupsResponse> {
        let request = request.into_inner();
        let call = Call::change("SetUserGroups", &request.user, "");
        call.answer(access::set_user_groups(&self.ctx, request).await)
    }

    async fn list_user_groups(
        &self,
        _: Request<ListUserGroupsRequest>,
    ) -> Reply<ListUserGroupsResponse> {
        Call::read("ListUserGroups").answer(access::list_groups(&self.ctx).await)
    }

    async fn put_user_group(
        &self,
        request: Request<PutUserGroupRequest>,
    ) -> Reply<PutUserGroupResponse> {
        let request = request.into_inner();
        let name = request.group.as_ref().map(|group| group.name.clone()).unwrap_or_default();
        let call = Call::change("PutUserGroup", &name, "");
        call.answer(access::put_group(&self.ctx, request).await)
    }

    async fn delete_user_group(
        &self,
        request: Request<DeleteUserGroupRequest>,
    ) -> Reply<DeleteUserGroupResponse> {
        let request = request.into_inner();
        let call = Call::change("DeleteUserGroup", &request.name, "");
        call.answer(access::delete_group(&self.ctx, request).await)
    }

    async fn get_key_ring(&self, _: Request<GetKeyRingRequest>) -> Reply<GetKeyRingResponse> {
        Call::read("GetKeyRing").answer(access::key_ring(&self.ctx).await)
    }

    async fn add_ring_key(&self, request: Request<AddRingKeyRequest>) -> Reply<AddRingKeyResponse> {
        let call = Call::change("AddRingKey", "the ring", "");
        call.answer(access::add_ring_key(&self.ctx, request.into_inner()).await)
    }

    async fn note_key_export(
        &self,
        request: Request<NoteKeyExportRequest>,
    ) -> Reply<NoteKeyExportResponse> {
        let call = Call::change("NoteKeyExport", "the ring", "");
        call.answer(access::note_export(&self.ctx, request.get_ref()).await)
    }
}
