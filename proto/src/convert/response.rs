//! Converts the responses to commands, and the rows that store them for retries, to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::id::BucketId;
use crate::response::{CompletedUpload, DeleteOutcome, PutOutcome, RememberedAnswer, Response};
use crate::row::quota::Quota;
use crate::wire::v1 as wire;
use crate::wire::v1::response::Response as ResponseOneof;

choice!(
    Response => ResponseOneof in wire, "response",
    units [Done],
    messages [Bucket, Backend, User, AccessKey, Node, Put, Deleted],
    values {
        Rejected in Rejected { rejection },
        Shares in Shares { shares },
    },
    records {
        Configured { empty },
        EpochOpened { epoch, generation },
        Pruned { more },
        UploadCreated { upload },
        SentToTier { transition },
        RestoreRequested { was_readable },
        Sharing { round, user, buckets },
        Replicated { index, is_newest },
        Noted { receipt },
        NumberReserved { number },
    },
    renamed { PartPut in PartPut { modified: modified_ms } },
);
wrapped!(Response in wire::Response, response);
tuple! {
    (BucketId: bucket, Quota: quota) => wire::QuotaOfBucket, "quota of a bucket";
}

record!(
    PutOutcome => wire::Put, "put", { version, null, etag, checksum, size_bytes, compression_saved_bytes },
    renamed { modified: modified_ms }
);
record!(DeleteOutcome => wire::Deleted, "delete", { version, null, marker });
record!(
    RememberedAnswer => wire::Answered, "answered request", { digest, response },
    renamed { expires_at: expires_at_ms }
);
record!(
    CompletedUpload => wire::Completed, "completed upload", { digest, response },
    renamed { expires_at: expires_at_ms }
);
