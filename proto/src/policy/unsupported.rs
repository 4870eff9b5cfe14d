//! Names from AWS's Service Authorization Reference for features that do not exist here. They distinguish a valid AWS
//! policy from one with a spelling mistake.

use super::Facts;
use super::pattern::Pattern;

const ACTIONS: &str = "\
    AllowVendedLogDeliveryForResource AssociateAccessGrantsIdentityCenter CreateAccessGrant \
    CreateAccessGrantsInstance CreateAccessGrantsLocation CreateAccessPoint \
    CreateAccessPointForObjectLambda CreateJob CreateMultiRegionAccessPoint \
    CreateStorageLensGroup DeleteAccessGrant DeleteAccessGrantsInstance \
    DeleteAccessGrantsInstanceResourcePolicy DeleteAccessGrantsLocation DeleteAccessPoint \
    DeleteAccessPointForObjectLambda DeleteAccessPointPolicy \
    DeleteAccessPointPolicyForObjectLambda DeleteJobTagging DeleteMultiRegionAccessPoint \
    DeleteStorageLensConfiguration DeleteStorageLensConfigurationTagging DeleteStorageLensGroup \
    DescribeJob DescribeMultiRegionAccessPointOperation DissociateAccessGrantsIdentityCenter \
    GetAccessGrant GetAccessGrantsInstance GetAccessGrantsInstanceForPrefix \
    GetAccessGrantsInstanceResourcePolicy GetAccessGrantsLocation GetAccessPoint \
    GetAccessPointConfigurationForObjectLambda GetAccessPointForObjectLambda GetAccessPointPolicy \
    GetAccessPointPolicyForObjectLambda GetAccessPointPolicyStatus \
    GetAccessPointPolicyStatusForObjectLambda GetAccountPublicAccessBlock GetDataAccess \
    GetJobTagging GetMultiRegionAccessPoint GetMultiRegionAccessPointPolicy \
    GetMultiRegionAccessPointPolicyStatus GetMultiRegionAccessPointRoutes \
    GetObjectVersionAnnotationForReplication GetStorageLensConfiguration \
    GetStorageLensConfigurationTagging GetStorageLensDashboard GetStorageLensGroup \
    ListAccessGrants ListAccessGrantsInstances ListAccessGrantsLocations ListAccessPoints \
    ListAccessPointsForObjectLambda ListCallerAccessGrants ListJobs ListMultiRegionAccessPoints \
    ListObjectAnnotations ListObjectVersionAnnotations ListStorageLensConfigurations \
    ListStorageLensGroups PauseReplication PutAccessGrantsInstanceResourcePolicy \
    PutAccessPointConfigurationForObjectLambda PutAccessPointPolicy \
    PutAccessPointPolicyForObjectLambda PutAccessPointPublicAccessBlock \
    PutAccountPublicAccessBlock PutJobTagging PutMultiRegionAccessPointPolicy \
    PutStorageLensConfiguration PutStorageLensConfigurationTagging ReplicateObjectAnnotation \
    SubmitMultiRegionAccessPointRoutes UpdateAccessGrantsLocation \
    UpdateBucketMetadataAnnotationTableConfiguration \
    UpdateBucketMetadataInventoryTableConfiguration UpdateBucketMetadataJournalTableConfiguration \
    UpdateJobPriority UpdateJobStatus UpdateStorageLensGroup";

/// The name of a tag follows a key that ends with a slash.
const KEYS: &str = "\
    aws:assumedroot aws:calledvia aws:calledviaawsmcp aws:calledviafirst aws:calledvialast \
    aws:chatbotsourcearn aws:ec2instancesourceprivateipv4 aws:ec2instancesourcevpc \
    aws:federatedprovider aws:ismcpserviceaction aws:multifactorauthage \
    aws:multifactorauthpresent aws:principalisawsservice aws:principalorgid aws:principalorgpaths \
    aws:principalservicename aws:principalservicenameslist aws:principaltag/ aws:requestedregion \
    aws:requesttag/ aws:resourceaccount aws:resourceorgid aws:resourceorgpaths aws:resourcetag/ \
    aws:sourceaccount aws:sourcearn aws:sourceidentity aws:sourceorgid aws:sourceorgpaths \
    aws:sourceowner aws:sourcevpc aws:sourcevpcarn aws:sourcevpce aws:tagkeys aws:tokenissuetime \
    aws:viaawsmcpservice aws:viaawsservice aws:vpceaccount aws:vpceorgid aws:vpceorgpaths \
    aws:vpcsourceip s3:accessgrantscope s3:accessgrantsinstancearn s3:accessgrantslocationscope \
    s3:accesspointnetworkorigin s3:accesspointtag/ s3:annotation-prefix s3:buckettag/ \
    s3:dataaccesspointaccount s3:dataaccesspointarn s3:deliverysourcearn s3:destinationregion \
    s3:existingjoboperation s3:existingjobpriority s3:inventoryaccessibleoptionalfields \
    s3:isreplicationpauserequest s3:jobsuspendedcause s3:locationconstraint s3:logtype \
    s3:max-annotation-results s3:object-lock-event-hold s3:object-lock-event-hold-duration-days \
    s3:object-lock-retain-until-date s3:requestjoboperation s3:requestjobpriority \
    s3:resourcearnbeingauthorized s3:x-amz-bucket-namespace s3:x-amz-object-annotation-directive \
    s3:x-amz-object-if-match s3:x-amz-object-ownership";

/// The resources of S3 that are neither buckets nor objects.
const RESOURCE_TYPES: [&str; 6] =
    ["access-grants", "accesspoint", "async-request", "job", "storage-lens", "storage-lens-group"];

/// Whether a pattern in lower case matches such an action.
pub(super) fn has_action(pattern: &Pattern) -> bool {
    ACTIONS
        .split_whitespace()
        .any(|name| pattern.matches(&format!("s3:{}", name.to_ascii_lowercase()), &Facts::new()))
}

/// `key` is in lower case.
pub(super) fn has_key(key: &str) -> bool {
    let name = key.split_inclusive('/').next().unwrap_or_default();
    KEYS.split_whitespace().any(|known| known == name)
}

/// `path` is the last component of an ARN.
pub(super) fn has_resource(path: &str) -> bool {
    RESOURCE_TYPES.contains(&path.split('/').next().unwrap_or_default())
}
