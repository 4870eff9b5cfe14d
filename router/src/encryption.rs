//! Server-side encryption, with a key of the cluster's ring (SSE-S3) or with one that the client
//! sends along (SSE-C). This module decides whose key an object gets and which requests may read it;
//! the bytes are encrypted and decrypted in `body`.

pub mod customer;
pub mod ring;

use http::HeaderMap;
use http::header::HeaderValue;
use vaultaire_proto::object::Version;
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::row::{Bucket, Upload};
use vaultaire_storage::pipeline::seal::MasterKey;

use self::customer::{OF_OBJECT, OF_SOURCE};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

const ALGORITHM: &str = "x-amz-server-side-encryption";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// How a new object is encrypted.
#[derive(Clone, Debug)]
pub struct NewEncryption {
    pub key: MasterKey,
    /// What its row says of it.
    pub kind: Encryption,
}

/// How the request wants its new object to be encrypted. Without a wish, the bucket decides, and
/// without a rule there the cluster. `None`: not at all.
pub async fn of_new(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
) -> Result<Option<NewEncryption>, Error> {
    let is_asked = asks_for_cluster(&call.headers)?;
    if let Some(key) = customer::key(ctx, call, &OF_OBJECT)? {
        if is_asked {
            return Err(Error::argument(
                ALGORITHM,
                "Server Side Encryption with Customer provided key is incompatible with the encryption method specified",
            ));
        }
        let kind = Encryption::Customer(customer::proof(&key));
        return Ok(Some(NewEncryption { key, kind }));
    }
    match is_asked || is_default(ctx, bucket).await? {
        true => with_ring(ctx).await.map(Some),
        false => Ok(None),
    }
}

/// Whether new objects of a bucket are encrypted though nobody asks for it.
pub async fn is_default(ctx: &Context, bucket: &Bucket) -> Result<bool, Error> {
    Ok(bucket.rules.encrypts || ctx.keys.is_default().await?)
}

/// Encryption with the cluster's newest key.
pub async fn with_ring(ctx: &Context) -> Result<NewEncryption, Error> {
    match ctx.keys.current().await? {
        Some(key) => Ok(NewEncryption { key, kind: Encryption::Cluster }),
        None => Err(Error::slow_down(
            "This node has no key to encrypt with. During an upgrade, try again after it; otherwise `vaultaire keys import` brings the keys back.",
        )),
    }
}

/// Whether the request asks for encryption with a key of the cluster. There is no other key
/// management, so its names are refused: an object would not be protected by what they stand for.
pub fn asks_for_cluster(headers: &HeaderMap) -> Result<bool, Error> {
    let algorithm = headers.get(ALGORITHM).map(HeaderValue::as_bytes);
    match algorithm {
        None | Some(b"AES256") if headers.contains_key(KMS_KEY) => Err(Error::argument(
            KMS_KEY,
            "a KMS key needs x-amz-server-side-encryption: aws:kms, which is not implemented; leave it out",
        )),
        None => Ok(false),
        Some(b"AES256") => Ok(true),
        Some(b"aws:kms" | b"aws:kms:dsse") => {
            // Beside a customer's key, any other encryption contradicts it.
            if OF_OBJECT.is_present(headers) {
                return Ok(true);
            }
            Err(Error::with(
                Code::NotImplemented,
                "There is no key management service here; send x-amz-server-side-encryption: AES256, or leave it out. Nothing was done.",
            ))
        }
        Some(_) => Err(Error::argument(ALGORITHM, "must be AES256")),
    }
}

/// The key for a part. The upload has said whose it is, and a client's key comes with each part.
pub async fn of_part(
    ctx: &Context,
    call: &Call,
    upload: &Upload,
) -> Result<Option<MasterKey>, Error> {
    let sent = customer::key(ctx, call, &OF_OBJECT)?;
    match (&upload.attributes.guards.encryption, sent) {
        (Some(Encryption::Customer(proof)), Some(key)) if customer::is_proven(proof, &key) => {
            Ok(Some(key))
        }
        (Some(Encryption::Customer(_)), _) => Err(Error::with(
            Code::InvalidRequest,
            "The multipart upload initiate requested encryption. Subsequent part requests must include the appropriate encryption parameters.",
        )),
        (_, Some(_)) => Err(not_applicable()),
        (None, None) => Ok(None),
        (Some(Encryption::Cluster), None) => match ctx.keys.current().await? {
            Some(key) => Ok(Some(key)),
            None => Err(Error::slow_down("The cluster's keys cannot be read; try again.")),
        },
    }
}

/// The client's key for an object that is read. `None`: the cluster has the key, or it needs none.
pub fn to_read(ctx: &Context, call: &Call, version: &Version) -> Result<Option<MasterKey>, Error> {
    if call.headers.contains_key(ALGORITHM) {
        return Err(Error::argument(ALGORITHM, "is not for reading; leave it out"));
    }
    customer_key(ctx, call, version, &OF_OBJECT)
}

/// The same for the source of a copy.
pub fn to_copy(ctx: &Context, call: &Call, source: &Version) -> Result<Option<MasterKey>, Error> {
    customer_key(ctx, call, source, &OF_SOURCE)
}

fn customer_key(
    ctx: &Context,
    call: &Call,
    version: &Version,
    names: &customer::Names,
) -> Result<Option<MasterKey>, Error> {
    let sent = customer::key(ctx, call, names)?;
    match (&version.attributes.guards.encryption, sent) {
        (Some(Encryption::Customer(proof)), Some(key)) => match customer::is_proven(proof, &key) {
            true => Ok(Some(key)),
            false => Err(Error::with(
                Code::InvalidRequest,
                "The provided encryption parameters did not match the ones used originally.",
            )),
        },
        (Some(Encryption::Customer(_)), None) => Err(Error::with(
            Code::InvalidRequest,
            "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to retrieve the object.",
        )),
        (_, Some(_)) => Err(not_applicable()),
        (_, None) => Ok(None),
    }
}

fn not_applicable() -> Error {
    Error::with(
        Code::InvalidRequest,
        "The encryption parameters are not applicable to this object.",
    )
}

/// Tells how an object is encrypted. What names a client's key is repeated from its request.
pub fn describe(answer: &mut HeaderMap, request: &HeaderMap, encryption: Option<&Encryption>) {
    match encryption {
        None => {}
        Some(Encryption::Cluster) => {
            answer.insert(ALGORITHM, HeaderValue::from_static("AES256"));
        }
        Some(Encryption::Customer(_)) => {
            for name in [OF_OBJECT.algorithm, OF_OBJECT.md5] {
                if let Some(value) = request.get(name) {
                    answer.insert(name, value.clone());
                }
            }
        }
    }
}
