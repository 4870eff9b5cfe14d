//! The inventory configurations of a bucket: their Put, Get, List and Delete. The server writes the files.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::INVENTORY_LEVEL;
use vaultaire_proto::row::inventory::{Inventory, InventoryDestination, NightlyRun};
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_proto::{BucketName, Consistency, ObjectKey, Operation as Command};

use crate::access::{self, Wanted};
use crate::auth::Identity;
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::reply::{self, Reply};
use crate::{audit, commit};

/// The optional fields that inventories have here.
pub const FIELDS: [&str; 15] = [
    "Size",
    "LastModifiedDate",
    "ETag",
    "StorageClass",
    "IsMultipartUploaded",
    "ReplicationStatus",
    "EncryptionStatus",
    "ObjectLockRetainUntilDate",
    "ObjectLockMode",
    "ObjectLockLegalHoldStatus",
    "IntelligentTieringAccessTier",
    "BucketKeyStatus",
    "ChecksumAlgorithm",
    "ObjectAccessControlList",
    "ObjectOwner",
];

/// The longest destination prefix, which leaves room in a key for the names of the files.
pub const PREFIX_BYTES_MAX: usize = 768;

const ID_LEN_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 1024;
const ARN: &str = "arn:aws:s3:::";

/// The key prefix of all files of an inventory.
pub fn folder(inventory: &Inventory, source: Option<&BucketName>) -> String {
    let prefix = inventory.destination.prefix.as_deref().unwrap_or_default().trim_end_matches('/');
    let below = source.into_iter().flat_map(|name| [name.as_str(), &inventory.id]);
    [prefix]
        .into_iter()
        .chain(below)
        .filter(|name| !name.is_empty())
        .flat_map(|name| [name, "/"])
        .collect()
}

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let id = call.query.get("id").unwrap_or_default().to_owned();
    let command = match call.operation {
        S3Operation::PutBucketInventoryConfiguration => {
            let mut new = read(xml::required(ctx, &mut call).await?, &bucket, &id)?;
            new.destination.owner = destination(ctx, &call, &bucket, &new).await?.owner;
            Command::PutInventory(new)
        }
        S3Operation::DeleteBucketInventoryConfiguration => Command::DeleteInventory {
            bucket: Some(bucket.id),
            id: find(ctx, &bucket, &id).await?.id,
        },
        S3Operation::GetBucketInventoryConfiguration => {
            return reply::xml(&shown(find(ctx, &bucket, &id).await?));
        }
        _ => {
            return reply::xml(&dto::ListBucketInventoryConfigurationsOutput {
                inventory_configuration_list: Some(
                    all(ctx, &bucket).await?.into_iter().map(shown).collect(),
                ),
                is_truncated: Some(false),
                ..Default::default()
            });
        }
    };
    commit::control(ctx, call.request_id(), audit::of_bucket(ctx, &call, command).await?).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

async fn all(ctx: &Context, bucket: &Bucket) -> Result<Vec<Inventory>, Error> {
    if !queries::knows(&*ctx.catalog, INVENTORY_LEVEL).await? {
        return Ok(Vec::new());
    }
    Ok(queries::inventories(&*ctx.catalog, Consistency::Linearizable, Some(bucket.id)).await?)
}

async fn find(ctx: &Context, bucket: &Bucket, id: &str) -> Result<Inventory, Error> {
    let found = all(ctx, bucket).await?.into_iter().find(|row| row.id == id);
    found.ok_or_else(|| Error::new(Code::NoSuchConfiguration))
}

/// The files are written as the owner of the listed bucket. The sender must be allowed to write them too, or it
/// would gain the owner's permission.
async fn destination(
    ctx: &Context,
    call: &Call,
    source: &Bucket,
    inventory: &Inventory,
) -> Result<Bucket, Error> {
    let (name, folder) = (&inventory.destination.bucket, folder(inventory, Some(&source.name)));
    let found = access::read(ctx, name).await?.filter(|row| row.phase == BucketPhase::Open);
    let bucket = found.ok_or_else(|| {
        invalid(format!("The destination bucket {name} does not exist; create it first."))
    })?;
    if bucket.rules.is_forwarded() {
        return Err(invalid(format!(
            "The destination bucket {name} is adopted; choose one of the cluster's own."
        )));
    }
    let key = ObjectKey::parse(&folder).map_err(|why| invalid(why.to_string()))?;
    for identity in [&call.identity, &Identity::of_user(&*ctx.catalog, source.owner).await?] {
        let wanted = Wanted { identity, ..Wanted::of(call).with(&["s3:PutObject"], &key) };
        if access::refusal(ctx, &bucket, wanted).await?.is_some() {
            let why = format!(
                "You and the owner of {} need s3:PutObject on {name}/{folder}*.",
                source.name
            );
            return Err(Error::with(Code::AccessDenied, why));
        }
    }
    Ok(bucket)
}

fn invalid(message: impl Into<String>) -> Error {
    Error::with(Code::InvalidArgument, message.into())
}

fn read(asked: dto::InventoryConfiguration, source: &Bucket, id: &str) -> Result<Inventory, Error> {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    if asked.id != id || !is_plain || id.len() > ID_LEN_MAX || id.trim_matches('.').is_empty() {
        return Err(invalid(format!(
            "The Id must be that of the request, with 1 to {ID_LEN_MAX} letters, digits and . _ - only."
        )));
    }
    let mut fields = Vec::new();
    for field in asked.optional_fields.iter().flatten().map(|field| field.as_str().to_owned()) {
        if !FIELDS.contains(&field.as_str()) || fields.contains(&field) {
            return Err(invalid(format!(
                "The field {field:?} is unknown or repeated; there are {}.",
                FIELDS.join(", ")
            )));
        }
        fields.push(field);
    }
    Ok(Inventory {
        bucket: Some(source.id),
        id: asked.id,
        is_enabled: asked.is_enabled,
        is_weekly: is_first(asked.schedule.frequency.as_str(), FREQUENCIES)?,
        has_all_versions: is_first(asked.included_object_versions.as_str(), VERSIONS)?,
        prefix: limited("Prefix", asked.filter.map(|filter| filter.prefix), TEXT_BYTES_MAX)?,
        fields,
        destination: read_destination(asked.destination.s3_bucket_destination, source)?,
        run: NightlyRun::default(),
    })
}

fn read_destination(
    asked: dto::InventoryS3BucketDestination,
    source: &Bucket,
) -> Result<InventoryDestination, Error> {
    if asked.format.as_str() == "ORC" {
        return Err(Error::with(
            Code::NotImplemented,
            "Inventories are not written as ORC; choose Parquet, which the same programs read, or CSV.",
        ));
    }
    let bucket = asked.bucket.strip_prefix(ARN).and_then(|name| BucketName::parse(name).ok());
    let key_id = asked
        .encryption
        .and_then(|by| by.ssekms.map(|named| named.key_id).or(by.sses3.map(|_| String::new())));
    Ok(InventoryDestination {
        bucket: bucket
            .ok_or_else(|| invalid(format!("Name the destination bucket as {ARN}NAME.")))?,
        owner: source.owner,
        account: limited("AccountId", asked.account_id, ID_LEN_MAX)?,
        prefix: limited("Prefix of the destination", asked.prefix, PREFIX_BYTES_MAX)?,
        is_csv: is_first(asked.format.as_str(), FORMATS)?,
        key_id: limited("KeyId", key_id, TEXT_BYTES_MAX)?,
    })
}

fn limited(name: &str, text: Option<String>, bytes_max: usize) -> Result<Option<String>, Error> {
    match text {
        Some(text) if text.len() > bytes_max => {
            Err(invalid(format!("The {name} has more than {bytes_max} bytes.")))
        }
        text => Ok(text),
    }
}

/// S3's words for yes and no.
type Choice = [&'static str; 2];
const FREQUENCIES: Choice = ["Weekly", "Daily"];
const VERSIONS: Choice = ["All", "Current"];
const FORMATS: Choice = ["CSV", "Parquet"];

fn is_first(word: &str, [first, second]: Choice) -> Result<bool, Error> {
    match word == first || word == second {
        true => Ok(word == first),
        false => Err(Error::with(
            Code::MalformedXML,
            format!("{word:?} is neither {first} nor {second}."),
        )),
    }
}

fn shown(row: Inventory) -> dto::InventoryConfiguration {
    let word = |is_first, [first, second]: Choice| if is_first { first } else { second }.to_owned();
    let InventoryDestination { bucket, account, prefix, is_csv, key_id, .. } = row.destination;
    let s3_bucket_destination = dto::InventoryS3BucketDestination {
        account_id: account,
        bucket: format!("{ARN}{bucket}"),
        encryption: key_id.map(|key_id| dto::InventoryEncryption {
            sses3: key_id.is_empty().then_some(dto::SSES3 {}),
            ssekms: (!key_id.is_empty()).then_some(dto::SSEKMS { key_id }),
        }),
        format: word(is_csv, FORMATS).into(),
        prefix,
    };
    dto::InventoryConfiguration {
        destination: dto::InventoryDestination { s3_bucket_destination },
        filter: row.prefix.map(|prefix| dto::InventoryFilter { prefix }),
        id: row.id,
        included_object_versions: word(row.has_all_versions, VERSIONS).into(),
        is_enabled: row.is_enabled,
        optional_fields: (!row.fields.is_empty())
            .then(|| row.fields.into_iter().map(Into::into).collect()),
        schedule: dto::InventorySchedule { frequency: word(row.is_weekly, FREQUENCIES).into() },
    }
}
