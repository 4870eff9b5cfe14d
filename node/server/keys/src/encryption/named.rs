//! Admin calls for named encryption keys, which S3 clients select by name with `aws:kms`.

use vaultaire_cluster::catalog::commands::rejected;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::{ListItem, ListUploads, queries};
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::{Attributes, VersionEntry};
use vaultaire_proto::row::named_key::{KeyManager, NUMBER_MIN, NamedKey};
use vaultaire_proto::{BucketId, Consistency, GroupId, ObjectKey, Operation, Rejection, TimeMs};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names::is_plain;
use vaultaire_runtime::outside::{self, Failure};
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::pipeline::encrypt;

use crate::encryption::{EncryptionContext, manager};

const FRESH: Consistency = Consistency::Linearizable;

const NAME_LEN_MAX: usize = 128;
const TOKEN_LEN_MAX: usize = 4096;

/// Deleted keys count too, since their rows stay.
const KEYS_MAX: usize = 1000;

handlers! {
    context: EncryptionContext;
    CreateNamedKeyRequest => create, |request| Effect::on(&request.name);
    SetKeyManagerRequest => set_manager, |request| Effect::on(&request.name);
    RewrapNamedKeyRequest => rewrap, |request| Effect::on(&request.name);
    ImportNamedKeyRequest => import, |request| Effect::on(request.key.as_ref().map_or("", |key| &key.name));
    DeleteNamedKeyRequest => delete, |request| Effect::on(&request.name);
}

/// All named keys, including deleted ones.
pub async fn all(ctx: &EncryptionContext) -> Result<Vec<NamedKey>, Error> {
    let catalog = ctx.proposer.catalog();
    match queries::knows_roles(catalog).await? {
        true => Ok(queries::named_keys(catalog, FRESH, None).await?),
        false => Ok(Vec::new()),
    }
}

async fn find(ctx: &EncryptionContext, name: &str) -> Result<NamedKey, Error> {
    let found = all(ctx).await?.into_iter().find(|row| row.name == name && !row.is_deleted);
    found.ok_or_else(|| rejected(&format!("key {name}"), Rejection::NoSuchNamedKey))
}

fn check_name(name: &str) -> Result<(), Error> {
    match is_plain(name, NAME_LEN_MAX) && name.starts_with(char::is_alphanumeric) {
        true => Ok(()),
        false => Err(Error::Usage(format!(
            "key name `{name}` must begin with a letter or digit, and may hold those and . _ - only, {NAME_LEN_MAX} at most"
        ))),
    }
}

fn checked_manager(
    ctx: &EncryptionContext,
    number: u32,
    asked: admin::NewKeyManager,
) -> Result<KeyManager, Error> {
    let admin::NewKeyManager { url, key, token, mut authority, endpoint } = asked;
    let endpoint = outside::options::checked(&mut authority, endpoint)?;
    outside::check_url(&url, "https://vault.example.com/v1/transit", endpoint.allow_http)?;
    check_name(&key)?;
    if !(1..=TOKEN_LEN_MAX).contains(&token.len())
        || !token.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Err(Error::Usage(
            "the token must be one word of visible ASCII characters".to_owned(),
        ));
    }
    let encrypted_token = ctx.cipher.encrypt_manager_token(number, &Secret::new(token));
    Ok(KeyManager {
        url: url.trim_end_matches('/').to_owned(),
        key,
        encrypted_token,
        authority,
        endpoint,
    })
}

fn unusable(failure: Failure) -> Error {
    Error::Unmet(format!(
        "the key manager cannot be used: {failure}. Its address must be that of the transit engine, and the token must be allowed \
         to encrypt and to decrypt with its key. Nothing was changed"
    ))
}

/// Stores a key only after decrypting it in the same way as a request for an object would.
async fn put_tried(ctx: &EncryptionContext, row: NamedKey) -> Result<(), Error> {
    manager::open(&ctx.cipher, &row).await.map_err(unusable)?;
    ctx.control.propose(&format!("key {}", row.name), Operation::PutNamedKey(row)).await
}

async fn create(
    ctx: &EncryptionContext,
    request: admin::CreateNamedKeyRequest,
) -> Result<admin::CreateNamedKeyResponse, Error> {
    check_name(&request.name)?;
    if all(ctx).await?.len() >= KEYS_MAX {
        return Err(Error::Unmet(format!(
            "a cluster can create at most {KEYS_MAX} named keys; use an existing one"
        )));
    }
    let number = rand::random::<u32>() | NUMBER_MIN;
    let manager = request.manager.map(|asked| checked_manager(ctx, number, asked)).transpose()?;
    let mut row = NamedKey { name: request.name, number, manager, ..NamedKey::default() };
    row.encrypted_key =
        manager::encrypt(&ctx.cipher, &row, &encrypt::random()).await.map_err(unusable)?;
    put_tried(ctx, row).await?;
    Ok(admin::CreateNamedKeyResponse {})
}

async fn set_manager(
    ctx: &EncryptionContext,
    request: admin::SetKeyManagerRequest,
) -> Result<admin::SetKeyManagerResponse, Error> {
    let mut row = find_managed(ctx, &request.name).await?;
    row.manager = Some(checked_manager(ctx, row.number, request.manager.unwrap_or_default())?);
    put_tried(ctx, row.clone()).await?;

    // A new token must be accepted during an upgrade too, and if it may only decrypt.
    let warning = match rewrapped(ctx, row).await {
        Ok(operation) => ctx
            .control
            .propose(&format!("key {}", request.name), operation)
            .await
            .err()
            .map(|error| error.to_string()),
        Err(failure) => Some(format!("its manager cannot be used: {failure}")),
    };
    Ok(admin::SetKeyManagerResponse { warning: warning.unwrap_or_default() })
}

async fn rewrap(
    ctx: &EncryptionContext,
    request: admin::RewrapNamedKeyRequest,
) -> Result<admin::RewrapNamedKeyResponse, Error> {
    let row = find_managed(ctx, &request.name).await?;
    let operation = rewrapped(ctx, row).await.map_err(unusable)?;
    ctx.control.propose(&format!("key {}", request.name), operation).await?;
    Ok(admin::RewrapNamedKeyResponse {})
}

/// Decrypts and encrypts, since Vault's own `rewrap` would need another permission.
async fn rewrapped(ctx: &EncryptionContext, mut row: NamedKey) -> Result<Operation, Failure> {
    let key = manager::open(&ctx.cipher, &row).await?;
    let encrypted_key = manager::encrypt(&ctx.cipher, &row, &key).await?;
    let former = std::mem::replace(&mut row.encrypted_key, encrypted_key);

    // A wrong ciphertext would make every object of this key unreadable.
    if manager::open(&ctx.cipher, &row).await? != key {
        return Err(Failure::Invalid("its new ciphertext decrypts to another key".to_owned()));
    }
    Ok(Operation::RewrapNamedKey { number: row.number, former, encrypted_key: row.encrypted_key })
}

async fn find_managed(ctx: &EncryptionContext, name: &str) -> Result<NamedKey, Error> {
    let row = find(ctx, name).await?;
    if row.manager.is_none() {
        return Err(Error::Unmet(format!(
            "the cluster keeps key {name} itself; create another one for a manager"
        )));
    }
    Ok(row)
}

/// The manager need not answer: its token may have expired, and can be replaced only once the key is back.
async fn import(
    ctx: &EncryptionContext,
    request: admin::ImportNamedKeyRequest,
) -> Result<admin::ImportNamedKeyResponse, Error> {
    let mut row = from_proto(request.key.unwrap_or_default());
    check_name(&row.name)?;
    let subject = format!("key {}", row.name);
    if ctx.cipher.decrypt_named_key(row.number, &row.encrypted_key).is_none() {
        return Err(Error::Usage(format!(
            "{subject} is not encrypted with this cluster's secrets.key"
        )));
    }

    let known = all(ctx).await?;
    if let Some(stored) = known
        .iter()
        .find(|other| other.number == row.number && other.encrypted_key != row.encrypted_key)
    {
        import_ciphertext(ctx, stored, row.encrypted_key).await?;
        return Ok(admin::ImportNamedKeyResponse {});
    }

    // Objects refer to their key by number, so a key whose name is taken can still decrypt them.
    row.is_deleted |= known.iter().any(|other| other.name == row.name && !other.is_deleted);
    ctx.control.propose(&subject, Operation::PutNamedKey(row)).await?;
    Ok(admin::ImportNamedKeyResponse {})
}

/// A restored row may need a version that Vault has retired since the key was rewrapped.
async fn import_ciphertext(
    ctx: &EncryptionContext,
    stored: &NamedKey,
    encrypted_key: Vec<u8>,
) -> Result<(), Error> {
    if manager::open(&ctx.cipher, stored).await.is_ok() {
        return Ok(());
    }

    // With an expired token neither ciphertext can be decrypted, and `set-manager` needs the newer one.
    let exported = NamedKey { encrypted_key, ..stored.clone() };
    let is_newer = manager::version(&ctx.cipher, &exported) > manager::version(&ctx.cipher, stored);
    if !is_newer && manager::open(&ctx.cipher, &exported).await.is_err() {
        return Ok(());
    }

    let rewrap = Operation::RewrapNamedKey {
        number: stored.number,
        former: stored.encrypted_key.clone(),
        encrypted_key: exported.encrypted_key,
    };
    ctx.control.propose(&format!("key {}", stored.name), rewrap).await
}

async fn delete(
    ctx: &EncryptionContext,
    request: admin::DeleteNamedKeyRequest,
) -> Result<admin::DeleteNamedKeyResponse, Error> {
    let NamedKey { name, number, .. } = find(ctx, &request.name).await?;
    let buckets = buckets::all(&ctx.proposer).await?;
    let in_use = |what: &str, bucket: BucketId, key: ObjectKey| {
        let Some(bucket) = buckets.iter().find(|row| row.id == bucket).map(|row| &row.name) else {
            return Error::Unmet(format!(
                "key {name} is in use: it encrypts a deleted version of {:?} that this site keeps for recovery. Find its bucket with `vaultaire site deleted`, and run `vaultaire site purge`",
                key.as_str()
            ));
        };
        Error::Unmet(format!(
            "key {name} is in use: it encrypts {what} {:?} in bucket {bucket}, and maybe more. Delete these first, or copy them under another key",
            key.as_str()
        ))
    };
    // Uploads come first, since they become versions.
    for bucket in &buckets {
        if let Some(key) = upload_of(ctx, bucket.id, number).await? {
            return Err(in_use("an upload to", bucket.id, key));
        }
    }
    for shard in ctx.proposer.shards() {
        if let Some((bucket, key)) = version_of(ctx, shard, number).await? {
            return Err(in_use("a version of", bucket, key));
        }
    }
    ctx.control.propose(&format!("key {name}"), Operation::DeleteNamedKey { name }).await?;
    Ok(admin::DeleteNamedKeyResponse {})
}

fn is_encrypted_by(attributes: &Attributes, key: u32) -> bool {
    matches!(attributes.guards.encryption, Some(Encryption::Named { number, .. }) if number == key)
}

async fn upload_of(
    ctx: &EncryptionContext,
    bucket: BucketId,
    number: u32,
) -> Result<Option<ObjectKey>, Error> {
    let (mut key_marker, mut upload_marker) = (String::new(), None);
    loop {
        let (prefix, delimiter, limit) = (String::new(), String::new(), queries::PAGE);
        let list = ListUploads {
            bucket,
            prefix,
            delimiter,
            key_marker: key_marker.clone(),
            upload_marker,
            limit,
        };
        let page = queries::list_uploads(ctx.proposer.catalog(), FRESH, list).await?;
        for item in page.items {
            let ListItem::Entry(listed) = item else { continue };
            if is_encrypted_by(&listed.upload.attributes, number) {
                return Ok(Some(listed.key));
            }
            (key_marker, upload_marker) = (listed.key.as_str().to_owned(), Some(listed.id));
        }
        if !page.truncated {
            return Ok(None);
        }
    }
}

async fn version_of(
    ctx: &EncryptionContext,
    shard: GroupId,
    number: u32,
) -> Result<Option<(BucketId, ObjectKey)>, Error> {
    let mut after = None;
    loop {
        let page =
            queries::versions(ctx.proposer.catalog(), FRESH, shard, after, queries::PAGE).await?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        after = Some(last.clone());
        for (position, entry) in page {
            if matches!(entry, VersionEntry::Object(version) if is_encrypted_by(&version.attributes, number))
            {
                return Ok(Some((position.bucket, position.key)));
            }
        }
    }
}

pub fn to_proto(row: NamedKey) -> admin::NamedKey {
    let NamedKey { name, number, encrypted_key, manager, created, is_deleted } = row;
    let manager = manager.map(|KeyManager { url, key, encrypted_token, authority, endpoint }| {
        let endpoint = outside::options::shown(&authority, endpoint);
        admin::KeyManager { url, key, encrypted_token, authority, endpoint }
    });
    admin::NamedKey { name, number, encrypted_key, manager, created_ms: created.0, is_deleted }
}

pub fn from_proto(key: admin::NamedKey) -> NamedKey {
    let admin::NamedKey { name, number, encrypted_key, manager, created_ms, is_deleted } = key;
    let manager =
        manager.map(|admin::KeyManager { url, key, encrypted_token, authority, endpoint }| {
            let endpoint = outside::options::merged(Default::default(), endpoint);
            KeyManager { url, key, encrypted_token, authority, endpoint }
        });
    NamedKey { name, number, encrypted_key, manager, created: TimeMs(created_ms), is_deleted }
}
