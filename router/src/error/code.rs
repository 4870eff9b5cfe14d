//! S3's error codes with their status and default message.

use http::StatusCode;

macro_rules! codes {
    ($($name:ident = $status:ident $message:literal;)*) => {
        /// An error code that S3 clients know.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Code {
            $($name,)*
        }

        impl Code {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The code as clients see it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            pub fn status(self) -> StatusCode {
                match self {
                    $(Self::$name => StatusCode::$status,)*
                }
            }

            /// The message if the caller has no better one.
            pub fn message(self) -> &'static str {
                match self {
                    $(Self::$name => $message,)*
                }
            }
        }
    };
}

codes! {
    AccessControlListNotSupported = BAD_REQUEST "The bucket does not allow ACLs; leave ACL headers out, or send private or bucket-owner-full-control.";
    AccessDenied = FORBIDDEN "Access Denied";
    AccessForbidden = FORBIDDEN "CORSResponse: CORS is not enabled for this bucket; give it rules with PutBucketCors.";
    AuthorizationHeaderMalformed = BAD_REQUEST "The authorization header is malformed; sign with AWS Signature Version 4.";
    AuthorizationQueryParametersError = BAD_REQUEST "The query parameters of the presigned URL are malformed; sign a new URL.";
    BadDigest = BAD_REQUEST "The Content-MD5 or checksum value that you specified did not match what the server received; send the data again.";
    BadRequest = BAD_REQUEST "Bad Request";
    BucketAlreadyExists = CONFLICT "The requested bucket name is taken by another owner; choose another name.";
    BucketAlreadyOwnedByYou = CONFLICT "You own this bucket already.";
    BucketNotEmpty = CONFLICT "The bucket you tried to delete is not empty; delete its objects first, and every version of them.";
    EntityTooLarge = BAD_REQUEST "Your proposed upload exceeds the maximum allowed object size; use a multipart upload.";
    EntityTooSmall = BAD_REQUEST "A part other than the last is smaller than 5 MiB; upload larger parts.";
    ExpiredToken = BAD_REQUEST "The provided token has expired.";
    ExpiredTokenException = BAD_REQUEST "The web identity token has expired; get a new one from its provider.";
    FunctionFailed = BAD_GATEWAY "The function has failed; the object can be read without it.";
    IDPCommunicationError = BAD_REQUEST "The keys of the identity provider could not be fetched; try again.";
    IllegalLocationConstraintException = BAD_REQUEST "The location constraint is incompatible with the region of this endpoint.";
    IllegalVersioningConfigurationException = BAD_REQUEST "The versioning configuration must have a Status.";
    IncompleteBody = BAD_REQUEST "You did not provide the number of bytes specified by the Content-Length header; send the request again.";
    InternalError = INTERNAL_SERVER_ERROR "We encountered an internal error; try again, and look for the request id in the server's log.";
    InvalidAccessKeyId = FORBIDDEN "The access key id you provided does not exist in our records; list keys with `vaultaire access-key list`.";
    InvalidAction = BAD_REQUEST "The action is not valid.";
    InvalidArgument = BAD_REQUEST "Invalid Argument";
    InvalidBucketAclWithObjectOwnership = BAD_REQUEST "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting";
    InvalidBucketState = CONFLICT "The request is not valid with the current state of the bucket.";
    InvalidBucketName = BAD_REQUEST "The specified bucket is not valid.";
    InvalidDigest = BAD_REQUEST "The Content-MD5 or checksum value that you specified is not valid base64 of the right length.";
    InvalidEncryptionAlgorithmError = BAD_REQUEST "The encryption request you specified is not valid. The valid value is AES256.";
    InvalidIdentityToken = BAD_REQUEST "The web identity token is not valid.";
    InvalidLocationConstraint = BAD_REQUEST "The specified location constraint is not valid; name a region, such as eu-central-1.";
    InvalidObjectState = FORBIDDEN "The operation is not valid for the object's storage class; restore it first.";
    InvalidPart = BAD_REQUEST "One or more of the specified parts could not be found, or a part's entity tag or checksum does not match; list the parts.";
    InvalidPartNumber = RANGE_NOT_SATISFIABLE "The requested partnumber is not satisfiable";
    InvalidPartOrder = BAD_REQUEST "The list of parts was not in ascending order; sort it by part number.";
    InvalidRange = RANGE_NOT_SATISFIABLE "The requested range is not satisfiable";
    InvalidRequest = BAD_REQUEST "Invalid Request";
    InvalidStorageClass = BAD_REQUEST "The storage class you specified is not valid.";
    InvalidTag = BAD_REQUEST "The tag provided was not a valid tag: at most 10, unique keys of 1 to 128 characters, values of at most 256.";
    InvalidToken = BAD_REQUEST "The provided token is not valid; temporary credentials need their session token, and long-term credentials must not send one.";
    InvalidURI = BAD_REQUEST "Couldn't parse the specified URI; percent-encode it as UTF-8.";
    InvalidPolicyDocument = BAD_REQUEST "The content of the form does not meet the conditions specified in the policy document.";
    KeyTooLongError = BAD_REQUEST "Your key is too long: 1,024 bytes of UTF-8 at most.";
    InvalidRetentionPeriod = BAD_REQUEST "Default retention period must be a positive integer value.";
    MalformedACLError = BAD_REQUEST "The XML you provided was not well-formed or did not validate against our published schema";
    MalformedPolicy = BAD_REQUEST "This policy contains invalid Json.";
    MalformedPolicyDocument = BAD_REQUEST "The policy of the session is malformed.";
    MalformedPOSTRequest = BAD_REQUEST "The body of your POST request is not well-formed multipart/form-data.";
    MalformedXML = BAD_REQUEST "The XML you provided was not well-formed or did not validate against our published schema.";
    MaxMessageLengthExceeded = BAD_REQUEST "Your request was too big.";
    MaxPostPreDataLengthExceededError = BAD_REQUEST "Your POST request fields preceding the upload file were too large: 20 KiB at most.";
    MetadataTooLarge = BAD_REQUEST "Your metadata headers exceed the maximum allowed metadata size of 2 KiB.";
    MethodNotAllowed = METHOD_NOT_ALLOWED "The specified method is not allowed against this resource.";
    MissingContentLength = LENGTH_REQUIRED "You must provide the Content-Length HTTP header.";
    MissingRequestBodyError = BAD_REQUEST "Request body is empty.";
    NoSuchBucket = NOT_FOUND "The specified bucket does not exist";
    NoSuchBucketPolicy = NOT_FOUND "The bucket policy does not exist";
    NoSuchCORSConfiguration = NOT_FOUND "The CORS configuration does not exist";
    NoSuchConfiguration = NOT_FOUND "The specified configuration does not exist.";
    NoSuchKey = NOT_FOUND "The specified key does not exist.";
    NoSuchLifecycleConfiguration = NOT_FOUND "The lifecycle configuration does not exist";
    NoSuchObjectLockConfiguration = NOT_FOUND "The specified object does not have an ObjectLock configuration";
    NoSuchPublicAccessBlockConfiguration = NOT_FOUND "The public access block configuration was not found";
    NoSuchTagSet = NOT_FOUND "The TagSet does not exist";
    NoSuchUpload = NOT_FOUND "The specified upload does not exist; the upload id may be invalid, or the upload may have been aborted or completed.";
    NoSuchVersion = NOT_FOUND "The specified version does not exist.";
    NoSuchWebsiteConfiguration = NOT_FOUND "The specified bucket does not have a website configuration";
    NotImplemented = NOT_IMPLEMENTED "A header or query parameter you provided implies functionality that is not implemented.";
    NotModified = NOT_MODIFIED "Not Modified";
    ObjectLockConfigurationNotFoundError = NOT_FOUND "Object Lock configuration does not exist for this bucket";
    OperationAborted = CONFLICT "A conflicting conditional operation is currently in progress against this resource. Try again.";
    OwnershipControlsNotFoundError = NOT_FOUND "The bucket ownership controls were not found";
    PackedPolicyTooLarge = BAD_REQUEST "The policy of the session is too large.";
    PreconditionFailed = PRECONDITION_FAILED "At least one of the pre-conditions you specified did not hold";
    ReplicationConfigurationNotFoundError = NOT_FOUND "The replication configuration was not found";
    QuotaExceeded = FORBIDDEN "The quota of the bucket or its owner is used up; delete objects, or ask an operator for a larger one. Nothing was stored.";
    RequestHeaderSectionTooLarge = BAD_REQUEST "Your request header section exceeds the maximum allowed size.";
    RequestTimeTooSkewed = FORBIDDEN "The difference between the request time and the current time is too large; set the clock of the client.";
    RequestTimeout = BAD_REQUEST "Your socket connection to the server was not read from or written to within the timeout period; send the request again.";
    RestoreAlreadyInProgress = CONFLICT "Object restore is already in progress";
    ServerSideEncryptionConfigurationNotFoundError = NOT_FOUND "The server side encryption configuration was not found";
    ServiceUnavailable = SERVICE_UNAVAILABLE "The outcome of the request is not known; send it again.";
    SignatureDoesNotMatch = FORBIDDEN "The request signature we calculated does not match the signature you provided. Check your key and signing method.";
    SlowDown = SERVICE_UNAVAILABLE "Please reduce your request rate.";
    TooManyBuckets = BAD_REQUEST "The cluster cannot have more buckets.";
    TooManyConfigurations = BAD_REQUEST "The bucket has too many configurations of this kind.";
    UnexpectedContent = BAD_REQUEST "This request does not support content";
    UnresolvableGrantByEmailAddress = BAD_REQUEST "The e-mail address you provided does not match any account on record; name users by their ids.";
    ValidationError = BAD_REQUEST "A parameter is not valid.";
    XAmzContentChecksumMismatch = BAD_REQUEST "The provided checksum header does not match what was computed; send the data again.";
    XAmzContentSHA256Mismatch = BAD_REQUEST "The provided 'x-amz-content-sha256' header does not match what was computed; send the data again.";
}

impl Code {
    /// The code with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }
}
