//! All limits and timeouts of the S3 front end. Those that S3 publishes have S3's values.

use std::time::Duration;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const GIB: u64 = 1024 * MIB;

/// The largest PUT, part or copy source: S3's 5 GiB.
pub const PUT_BYTES_MAX: u64 = 5 * GIB;
/// How deeply XML elements that are skipped may nest. Each level is a recursive call.
pub const XML_SKIPPED_DEPTH_MAX: u8 = 16;
/// The largest XML body: a CompleteMultipartUpload of 10,000 parts with checksums is under 2 MiB.
pub const XML_BODY_BYTES_MAX: u64 = 4 * MIB;
/// All headers of one request; S3 allows 8 KiB, and proxies add some.
pub const HEADER_BYTES_MAX: usize = 32 * 1024;
/// The fields of a form before its file: S3's 20 KB.
pub const FORM_FIELDS_BYTES_MAX: usize = 20 * 1024;
/// How many headers one request may have.
pub const HEADERS_MAX: usize = 200;
/// User metadata of one object, names and values: S3's 2 KB.
pub const USER_METADATA_BYTES_MAX: usize = 2 * 1024;
/// The body bytes in memory at once, unless configured. Half is for requests and half for
/// responses, so that slow readers cannot keep others from writing.
pub const IN_FLIGHT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// A smaller budget could not hold one chunk of one body.
pub const IN_FLIGHT_BYTES_MIN: usize = 4 * 1024 * 1024;
/// How long a chunk waits for its share of that before the request fails with `SlowDown`.
pub const IN_FLIGHT_PATIENCE: Duration = Duration::from_secs(30);
/// XML bodies in memory at once. They are kept whole while they are read.
pub const XML_IN_FLIGHT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long a refusal waits for the region of the bucket that it names.
pub const REGION_MAX: Duration = Duration::from_millis(500);
/// How long an XML body waits for its share of `XML_IN_FLIGHT_BYTES_MAX`.
pub const XML_PATIENCE: Duration = Duration::from_secs(5);
/// How long an XML body may take in total: unlike a stream, it holds its share all the time.
pub const XML_BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of a refused request's body is read, so that the client receives the error.
pub const UNWANTED_BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long reading it may take.
pub const UNWANTED_BODY_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest signed chunk. s3s keeps a chunk in memory until its signature can be verified.
/// Clients send 64 or 128 KiB.
pub const SIGNED_CHUNK_BYTES_MAX: u64 = MIB;
/// Unsigned chunks are split into pieces of this size, so that none is buffered whole.
pub const UNSIGNED_CHUNK_BYTES: usize = 256 * 1024;
/// One line of aws-chunked framing.
pub const CHUNK_LINE_BYTES_MAX: usize = 512;
/// Objects up to this size are read before the response begins, so that it needs only one write and
/// a damaged object gives a proper error.
pub const SMALL_READ_BYTES: u64 = 256 * KIB;
/// How long a read waits for a copy while there is another one.
pub const COPY_PATIENCE: Duration = Duration::from_secs(3);
/// How long a read waits to learn whether a copy is missing or has moved. A later read may learn it.
pub const MISSING_COPY_LOOKUP_MAX: Duration = Duration::from_millis(500);
/// How many readers wait at once for objects that are restored from archives, and how often each
/// looks.
pub const ARCHIVE_READERS_MAX: usize = 1000;
pub const ARCHIVE_POLL_FIRST: Duration = Duration::from_millis(250);
pub const ARCHIVE_POLL_MAX: Duration = Duration::from_secs(5);
/// Keys per DeleteObjects: S3's 1,000.
pub const DELETE_KEYS_MAX: usize = 1000;
/// How many keys of one DeleteObjects are deleted at once.
pub const DELETE_CONCURRENCY: usize = 64;
/// Keys, uploads and parts per page of a list: S3's 1,000.
pub const LIST_PAGE_MAX: usize = 1000;

/// The most replication rules of a bucket, as at AWS, and the most bytes of all together.
pub const REPLICATION_RULES_MAX: usize = 1000;
pub const REPLICATION_BYTES_MAX: usize = 1024 * 1024;
/// Pages of uploads that one DeleteBucket aborts.
pub const DELETE_BUCKET_PAGES_MAX: usize = 1000;
/// Buckets per page of ListBuckets: S3's 10,000.
pub const LIST_BUCKETS_MAX: usize = 10_000;
/// Part numbers run from 1 to this.
pub const PART_NUMBER_MAX: u16 = 10_000;
/// Tags per object, and the length of their keys and values.
pub const TAGS_MAX: usize = 10;
pub const BUCKET_TAGS_MAX: usize = 50;
pub const TAG_KEY_CHARS_MAX: usize = 128;
pub const TAG_VALUE_CHARS_MAX: usize = 256;

/// Access is checked again after a body that takes longer than this.
pub const ACCESS_GOOD_FOR: Duration = Duration::from_secs(1);

/// Parsed policies of buckets in memory.
pub const POLICIES_CACHED_MAX: usize = 1_000;

/// How many adopted buckets keep their connections.
pub const SOURCES_CACHED_MAX: usize = 1_000;

/// Rules of one lifecycle configuration, and the length of their names: S3's.
pub const LIFECYCLE_RULES_MAX: usize = 1000;
pub const LIFECYCLE_ID_CHARS_MAX: usize = 255;
/// The longest name of a storage class.
pub const LIFECYCLE_CLASS_BYTES_MAX: usize = 128;
/// Rules of one notification configuration, and all their texts, which are one entry of the log.
pub const EVENT_RULES_MAX: usize = 100;
pub const EVENT_BYTES_MAX: usize = 64 * 1024;
/// All names, prefixes and tags of one lifecycle configuration, which is one entry of the log.
pub const LIFECYCLE_BYTES_MAX: usize = 256 * 1024;
pub const CORS_RULES_MAX: usize = 100;
pub const CORS_BYTES_MAX: usize = 64 * 1024;
/// A presigned URL is good for a week at most.
pub const PRESIGN_SECONDS_MAX: i64 = 7 * 24 * 60 * 60;
/// How far a client's clock may be off.
pub const CLOCK_SKEW_SECONDS_MAX: u32 = 15 * 60;

/// How often a GET looks the version up again when a copy is gone.
pub const RESOLVE_ATTEMPTS_MAX: usize = 3;
/// How often a command is repeated because the bucket's configuration changed.
pub const STALE_CONFIG_ATTEMPTS_MAX: usize = 5;
/// How long after it was first proposed a command may take effect. It is longer than any election
/// or slow disk, so that these lose no command. Its response is stored for at most as long.
pub const COMMIT_NOT_AFTER: Duration = Duration::from_secs(10 * 60);
/// The first and the longest pause before a command is repeated that a shard was not ready for.
pub const BACKOFF_FIRST: Duration = Duration::from_millis(10);
pub const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The value of `Retry-After`.
pub const RETRY_AFTER_SECONDS: u32 = 1;

/// Connections per listener.
pub const CONNECTIONS_MAX: usize = 10_000;
/// From the first byte of a request to the end of its headers, and between requests, unless the
/// configuration says otherwise. Load balancers close idle connections after 60 s. If the server
/// did so first, they would send requests into connections that are being closed.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long a client waits for the first or the next byte of the answer to a copy.
pub const ANSWER_SILENCE_MAX: Duration = Duration::from_secs(20);
/// How long a TLS handshake may take.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a body may bring no byte before it is given up. There is no limit on its total time.
pub const BODY_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a client may take no byte of a response before it is disconnected.
pub const WRITE_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a stopping server waits for requests in flight.
pub const DRAIN_MAX: Duration = Duration::from_secs(30);
/// How long a stopping server behind a proxy still accepts requests, so that a health check can notice the stop.
pub const PROXY_NOTICE: Duration = Duration::from_secs(2);
/// The pause after a failed accept, which is most likely due to a lack of file descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A write epoch takes no new uploads after this time, or after this many uploads.
pub const EPOCH_AGE_MAX: Duration = Duration::from_secs(10 * 60);
pub const EPOCH_PUTS_MAX: u64 = 100_000;
/// The age at which a retired write epoch is closed even with uploads in progress.
pub const EPOCH_HELD_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Retired epochs kept per shard; more means that closing them keeps failing.
pub const EPOCHS_RETIRED_MAX: usize = 1024;
/// Secrets kept decrypted in memory.
pub const SECRETS_CACHED_MAX: usize = 4096;
/// Buckets whose ids are kept in memory.
pub const BUCKETS_CACHED_MAX: usize = 4096;

/// A limit in the unit of the catalog's times.
pub fn ms(limit: Duration) -> u64 {
    u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)
}

/// A request to STS has room for the longest token that AWS takes, and for a policy.
pub const STS_BODY_BYTES_MAX: u64 = 32 * 1024;
/// Twice the limit of AWS, which the session policies of data catalogs run into.
pub const SESSION_POLICY_BYTES_MAX: usize = 4096;

/// A key id, as at AWS.
pub const KEY_ID_BYTES_MAX: usize = 2048;

/// An encryption context in base64: half of the 8 KiB that S3 allows for all headers.
pub const ENCRYPTION_CONTEXT_BYTES_MAX: usize = 4096;

/// The routing rules of a website, as at AWS, and all its texts together.
pub const ROUTING_RULES_MAX: usize = 50;
pub const WEBSITE_BYTES_MAX: usize = 64 * 1024;
