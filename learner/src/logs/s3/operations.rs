//! Maps the operations in an S3 server access log to their effect on an object, and to their billing category.
//!
//! The names are those of the Amazon S3 User Guide ("Amazon S3 server access log format", "How S3
//! Lifecycle interacts with other bucket configurations"): `REST.method.resource`,
//! `WEBSITE.method.resource`, `SOAP.operation`, `BATCH.DELETE.OBJECT` and `S3.action.resource`. The
//! guide does not list the resources; these were found in real logs.

use crate::logs::requests::RequestKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestEffect {
    /// Reads as much of an object as was sent.
    Read,
    /// Reads all of an object, whatever was sent: for a copy or an S3 Select query.
    ReadAll,
    /// Copies a part of an object. Its length is unknown.
    ReadPart,
    /// Reads as much of an object as was sent, which the line may not state.
    ReadUntold,
    /// Writes an object. Its size is on the line, unless it is empty.
    Write,
    /// Writes an object from other objects or parts. Its size may be missing.
    Assemble,
    Delete,
    /// Moves an object to this storage class.
    Transition(&'static str),
    /// No effect on an object's data. Uploads of parts have none: the completed object is one PUT.
    Nothing,
    Unknown,
}

/// REST resources that are not an object's data, whatever the method.
const SUBRESOURCES: &str = "\
    ACCELERATE ACL ANALYTICS ATTRIBUTES BUCKET BUCKETPOLICY BUCKETVERSIONS BUCKET_ABAC \
    BUCKET_TAGGING CORS ENCRYPTION INTELLIGENT_TIERING INVENTORY LEGAL_HOLD LIFECYCLE LOCATION \
    LOGGING_STATUS METADATA_CONFIGURATION METADATA_TABLE METRICS MULTI_OBJECT_DELETE NOTIFICATION \
    OBJECTS OBJECT_ACL OBJECT_ATTRIBUTES OBJECT_LEGAL_HOLD OBJECT_LOCK OBJECT_LOCK_CONFIGURATION \
    OBJECT_LOCK_LEGAL_HOLD OBJECT_LOCK_RETENTION OBJECT_RETENTION OBJECT_TAGGING OBJECT_TORRENT \
    OBJECT_VERSION OBJECT_VERSIONS OWNERSHIP_CONTROLS PART POLICY_STATUS PREFLIGHT \
    PUBLIC_ACCESS_BLOCK REPLICATION REQUEST_PAYMENT RESTORE RETENTION SERVICE SESSION TAGGING \
    TORRENT UPLOAD UPLOADS VERSIONING VERSIONS WEBSITE";

const SOAP_WITHOUT_EFFECT: &str = "\
    ListAllMyBuckets CreateBucket DeleteBucket ListBucket GetBucketAccessControlPolicy \
    SetBucketAccessControlPolicy GetObjectAccessControlPolicy SetObjectAccessControlPolicy \
    GetBucketLoggingStatus SetBucketLoggingStatus";

/// `is_select` says whether the request is an S3 Select query.
pub fn effect(operation: &str, is_select: bool) -> RequestEffect {
    match operation {
        "REST.GET.OBJECT" | "WEBSITE.GET.OBJECT" | "SOAP.GetObject" | "SOAP.GetObjectExtended" => {
            RequestEffect::Read
        }
        "REST.GET.PART" => RequestEffect::Read,
        // A form upload and an S3 Select query are both a POST to the object.
        "REST.POST.OBJECT" if is_select => RequestEffect::ReadAll,
        "REST.SELECT.OBJECT" | "REST.COPY.OBJECT_GET" => RequestEffect::ReadAll,
        "REST.COPY.PART_GET" => RequestEffect::ReadPart,
        "REST.PUT.OBJECT" | "REST.POST.OBJECT" => RequestEffect::Write,
        "SOAP.PutObject" | "SOAP.PutObjectInline" => RequestEffect::Write,
        "REST.POST.UPLOAD" | "REST.COPY.OBJECT" | "SOAP.CopyObject" => RequestEffect::Assemble,
        "REST.DELETE.OBJECT" | "BATCH.DELETE.OBJECT" | "SOAP.DeleteObject" => RequestEffect::Delete,
        "S3.EXPIRE.OBJECT" | "S3.CREATE.DELETEMARKER" => RequestEffect::Delete,
        "S3.DELETE.UPLOAD" | "S3.COMPUTE.OBJECT.CHECKSUM" => RequestEffect::Nothing,
        _ => effect_by_parts(operation),
    }
}

/// The billing category of a successful request, apart from any access. None: there is no such charge.
pub fn kind(operation: &str, effect: RequestEffect) -> Option<RequestKind> {
    let method = operation.split('.').nth(1).unwrap_or_default();
    match operation {
        "REST.GET.BUCKET"
        | "REST.GET.BUCKETVERSIONS"
        | "REST.GET.VERSIONS"
        | "REST.GET.UPLOADS"
        | "REST.GET.UPLOAD"
        | "REST.GET.list_bucket"
        | "SOAP.ListBucket" => Some(RequestKind::List),
        "REST.PUT.PART" | "REST.COPY.PART" => Some(RequestKind::Part),
        "REST.POST.UPLOAD" => Some(RequestKind::Complete),
        "REST.DELETE.UPLOAD" | "S3.DELETE.UPLOAD" => Some(RequestKind::Abort),
        // Deletions are free, and restores are priced with the reads that they serve.
        "REST.POST.MULTI_OBJECT_DELETE" | "REST.POST.RESTORE" => None,
        _ if effect != RequestEffect::Nothing => None,
        _ if matches!(method, "GET" | "HEAD") => Some(RequestKind::Look),
        _ if matches!(method, "PUT" | "POST") => Some(RequestKind::Change),
        _ => None,
    }
}

fn effect_by_parts(operation: &str) -> RequestEffect {
    let Some((protocol, rest)) = operation.split_once('.') else { return RequestEffect::Unknown };
    match (protocol, rest.split_once('.')) {
        ("S3", Some((action, "OBJECT"))) => {
            transition_class(action).map_or(RequestEffect::Unknown, RequestEffect::Transition)
        }
        ("SOAP", _) if SOAP_WITHOUT_EFFECT.split(' ').any(|name| name == rest) => {
            RequestEffect::Nothing
        }
        // For all other requests a website answers with an error or a redirect.
        ("WEBSITE", _) => RequestEffect::Nothing,
        // HEAD and CORS preflight requests read no data.
        ("REST", Some(("HEAD" | "OPTIONS", _))) => RequestEffect::Nothing,
        ("REST", Some((_, resource))) if SUBRESOURCES.split(' ').any(|name| name == resource) => {
            RequestEffect::Nothing
        }
        _ => RequestEffect::Unknown,
    }
}

/// The storage class that an object gets from one of the bucket's own rules.
fn transition_class(action: &str) -> Option<&'static str> {
    match action {
        "TRANSITION" => Some("GLACIER"),
        "TRANSITION_SIA" => Some("STANDARD_IA"),
        "TRANSITION_ZIA" => Some("ONEZONE_IA"),
        "TRANSITION_INT" => Some("INTELLIGENT_TIERING"),
        "TRANSITION_GIR" => Some("GLACIER_IR"),
        "TRANSITION_GDA" => Some("DEEP_ARCHIVE"),
        _ => None,
    }
}
