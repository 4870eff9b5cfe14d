//! The least permission that each method needs on the admin port. It does not depend on the request, so
//! a dry run needs the same permission as its change. The console checks its users itself.

tokio::task_local! {
    static GRANTED: Permission;
}

/// Each permission includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    View,
    Operate,
    /// The access key has no policy of its own.
    OperateUnnarrowed,
    /// The access key has neither a policy nor an expiry.
    OperateUnlimited,
    AdminToken,
}

/// Queries that return no secrets and no content.
#[rustfmt::skip]
const VIEW: &[&str] = &[
    "ExplainObject", "GetAdoptionRules", "GetArchiveRules", "GetBucket", "GetEvacuation",
    "GetInfo", "GetKey",
    "GetKeyRing", "GetOperation", "GetPacking", "GetPriceBook", "GetQuota", "GetReplicationStatus",
    "GetSavings", "GetShareSettings", "GetSiteStatus", "GetStatus", "GetStoreCosts", "GetTiering",
    "GetUser", "GetUserRules", "ListAdoptions", "ListAuditRecords", "ListBackends", "ListBackups",
    "ListBuckets", "ListDatabases", "ListFailedReplicas", "ListFunctions", "ListInventories",
    "ListKeys", "ListMembers", "ListOperations", "ListRecoverableBuckets", "ListRemotes",
    "ListRoles", "ListSessions",
    "ListShares", "ListSwitchovers", "ListTiers", "ListUserGroups", "ListUsers", "ListWarnings",
    "ListWebhooks", "ListWorkers", "LocateObjects", "MeasureCosts", "WatchOperation",
];

/// Methods that the console offers to every operator.
#[rustfmt::skip]
const OPERATE: &[&str] = &[
    "AddRingKey", "CancelSiteSwitchover", "ChangeBackend", "CheckBackend", "ConfirmLifecycle",
    "CreateJoinToken", "CreateKey", "CreateNamedKey", "CreateUser", "DeleteKey", "DeleteRole",
    "DeleteShare", "DeleteUser", "DeleteUserGroup", "DeleteWebhook", "HandOverBucket", "ListLosses",
    "PauseDeletions", "PauseRemote", "PauseTransitions", "PreviewLifecycle", "PutRole",
    "PutUserGroup", "PutWebhook", "ReleaseBackend", "RemoveMember", "RequeueReplicas",
    "RestoreObjects", "RestoreShare", "RevokeSessions", "RunLearner", "SendToTier",
    "SetArchiveRules", "SetBucketCopies", "SetClusterInventory", "SetKeyStatus", "SetPriceBook",
    "SetQuota", "SetRole", "SetShareSettings", "SetTierPrice", "SetTiering", "SetUserGroups",
    "SetUserPolicy", "SetUserStatus", "StartSwitchover", "UnadoptBucket", "ValidateTiering",
];

/// Methods that the console does not offer, or only with S3 permissions, which the policy of a key may withhold.
#[rustfmt::skip]
const OPERATE_UNNARROWED: &[&str] = &[
    "AcknowledgeReplicationGaps", "AdoptBucket", "AllowStaleReads", "CancelOperation", "CheckFunction",
    "CompareRegions", "CompareReplicas", "ConfirmTime", "CreateBucket", "DeclareRollback",
    "DeleteBucket", "DeleteDatabase", "DeleteFunction", "DeleteNamedKey", "DeleteRemote",
    "FollowBucket", "GetMigration", "ImportBucket", "ImportNamedKey", "KeepBytes", "LetUnknownGo",
    "LinkUser", "ListDeletedVersions", "ListEvacuees", "ListKeyVersions", "ListObjects", "ListOpenUploads",
    "ListRemaining", "LoadDatabase", "LookUpSourceObjects", "MoveBackups", "MoveEvacuees",
    "NoteKeyExport", "NoteRecoverySecret", "OrderCustody", "PlanEvacuation", "PutDatabase",
    "PutFunction", "PutRemote", "ReadAccessLog", "ReadAdoptedBucket", "RejoinRemote",
    "ReleaseRetainedData", "RemoveSite", "ReplicateBucket", "ResolveStrays", "RestoreEvacuees",
    "RevokeJoinTokens", "RewrapNamedKey", "RunWorker", "SetBucketCompression", "SetCloudBackups",
    "SetFunctionInput", "SetKeyManager", "SetMaintenance", "SetPacking", "SetSiteBucket",
    "SetTierWatermark", "SetUserRestricted", "StopReplication", "TakeBack", "TakeSnapshot",
    "TransferBucket", "TransferLeader", "Verify", "WriteInventories",
    "FinishEvacuation", "ListEvacuatedVersions", "StartEvacuation",
    "MirrorSites", "PurgeDeletedVersions", "RecoverDeletedVersions", "RestoreDeletedBucket",
];

/// These create or export credentials, which would outlast an expiring key.
#[rustfmt::skip]
const OPERATE_UNLIMITED: &[&str] = &[
    "AddKey", "CreateBackup", "CreateRemoteToken", "CreateSiteToken", "ExportUsers", "ImportUsers",
    "JoinSites", "MigrateIdentities",
];

/// These read objects regardless of policies, or a directory of the node. A link or a sign-in code acts
/// as another user, and so would outlast the deletion of its creator.
const ADMIN_TOKEN: &[&str] = &["CreateShare", "CreateSignInCode", "ReadObject", "RecoverBackend"];

const METHODS: [(Permission, &[&str]); 5] = [
    (Permission::View, VIEW),
    (Permission::Operate, OPERATE),
    (Permission::OperateUnnarrowed, OPERATE_UNNARROWED),
    (Permission::OperateUnlimited, OPERATE_UNLIMITED),
    (Permission::AdminToken, ADMIN_TOKEN),
];

impl Permission {
    /// No access key may call a method that is not listed.
    pub fn of_method(name: &str) -> Self {
        let listed = METHODS.iter().find(|(_, names)| names.contains(&name));
        listed.map_or(Self::AdminToken, |(permission, _)| *permission)
    }

    /// Describes what a refused caller needs, for the error message.
    pub fn requirement(self) -> &'static str {
        match self {
            Self::View => {
                "a policy that allows `vaultaire:View`, for the user and in any policy of the access key, and no Deny of it"
            }
            Self::Operate => {
                "a policy that allows `vaultaire:Operate`, for the user and in any policy of the access key, and no Deny of it"
            }
            Self::OperateUnnarrowed => {
                "`vaultaire:Operate`, and an access key without a policy of its own"
            }
            Self::OperateUnlimited => {
                "`vaultaire:Operate`, and an access key without an expiry or a policy of its own"
            }
            Self::AdminToken => "the token in admin.token of the node's data directory",
        }
    }

    /// Runs a call of the admin port whose caller has this permission.
    pub async fn scope<T>(self, call: impl Future<Output = T>) -> T {
        GRANTED.scope(self, call).await
    }
}

/// Whether the running call came through the admin port, and not from the console.
pub fn is_from_admin_port() -> bool {
    GRANTED.try_with(|_| ()).is_ok()
}

/// Whether the running call came through the admin port, from a caller without this permission.
pub fn lacks(needed: Permission) -> bool {
    GRANTED.try_with(|granted| *granted < needed).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin;

    #[test]
    fn every_method_is_listed_exactly_once() {
        let mut listed = METHODS.map(|(_, names)| names).concat();
        listed.sort_unstable();

        let mut declared: Vec<&str> =
            admin::PATHS.iter().filter_map(|path| path.rsplit('/').next()).collect();
        declared.sort_unstable();

        assert_eq!(listed, declared);
    }
}
