//! Whether a bucket's objects are encrypted by default, and with which key: PutBucketEncryption,
//! GetBucketEncryption and DeleteBucketEncryption. Without a rule of its own, a bucket follows the cluster.

use http::StatusCode;
use s3s::dto;
use s3s::xml::{DeError, DeResult, Deserialize, Deserializer};
use vaultaire_proto::Operation as Command;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::rules::EncryptionRule;

use crate::access::{self, rules};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::encryption::{self, CUSTOMER_TYPE};
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::bucket_policy;
use crate::reply::{self, Reply};

/// The rules of a request. s3s knows no blocked types.
#[derive(Debug, Default)]
struct Configuration {
    rules: usize,
    default: Option<dto::ServerSideEncryptionByDefault>,
    has_bucket_key: bool,
    blocked_types: Vec<String>,
}

impl<'xml> Deserialize<'xml> for Configuration {
    fn deserialize(xml: &mut Deserializer<'xml>) -> DeResult<Self> {
        let mut asked = Self::default();
        xml.named_element("ServerSideEncryptionConfiguration", |xml| {
            xml.for_each_element(|xml, name| {
                asked.rules += 1;
                if name != b"Rule" {
                    return Err(DeError::UnexpectedTagName);
                }
                xml.for_each_element(|xml, name| {
                    match name {
                        b"ApplyServerSideEncryptionByDefault" => {
                            asked.default = Some(xml.content()?)
                        }
                        b"BucketKeyEnabled" => asked.has_bucket_key = xml.content()?,
                        b"BlockedEncryptionTypes" => {
                            asked.blocked_types = xml.list_content("EncryptionType")?;
                        }
                        _ => return Err(DeError::UnexpectedTagName),
                    }
                    Ok(())
                })
            })
        })?;
        Ok(asked)
    }
}

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let former = match bucket.rules.encrypts {
        true => Some(rules::extras(ctx, bucket.id).await?.encryption),
        false => None,
    };
    let (new, status) = match call.operation {
        S3Operation::PutBucketEncryption => {
            (Some(read(xml::required(ctx, &mut call).await?)?), StatusCode::OK)
        }
        S3Operation::DeleteBucketEncryption => (None, StatusCode::NO_CONTENT),
        _ if former.is_some()
            || bucket.rules.encrypts_for_sites
            || ctx.keys.is_default().await? =>
        {
            return Ok(shown(&former.unwrap_or_default()));
        }
        _ => {
            let error = Error::new(Code::ServerSideEncryptionConfigurationNotFoundError);
            return Err(error.detail("BucketName", bucket.name.as_str()));
        }
    };
    if !bucket_policy::is_redundant(&bucket, new == former) {
        let change = match new {
            Some(rule) if rule != EncryptionRule::default() => BucketChange::EncryptionRule(rule),
            plain => BucketChange::Encryption(plain.is_some()),
        };
        let set = Command::ChangeBucket { bucket: bucket.id, change };
        bucket_policy::set_access(ctx, &call, set).await?;
    }
    Ok(reply::empty(status))
}

pub(crate) fn parse(document: &[u8]) -> Result<EncryptionRule, Error> {
    read(xml::parse_request(document)?)
}

fn read(asked: Configuration) -> Result<EncryptionRule, Error> {
    let Configuration { rules, default, has_bucket_key, blocked_types } = asked;
    let blocked: Vec<&str> = blocked_types.iter().map(String::as_str).collect();
    let is_known = matches!(blocked[..], [] | ["NONE" | CUSTOMER_TYPE]);
    if rules != 1 || !is_known || default.is_none() && blocked.is_empty() {
        return Err(Error::new(Code::MalformedXML));
    }
    let (algorithm, id) = default.as_ref().map_or(("AES256", None), |default| {
        (default.sse_algorithm.as_str(), default.kms_master_key_id.as_deref())
    });
    let key_id = match (algorithm, id.filter(|id| !id.is_empty())) {
        ("AES256", None) => None,
        ("AES256", Some(_)) => {
            return Err(Error::with(
                Code::InvalidArgument,
                "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms",
            ));
        }
        ("aws:kms", id) => Some(encryption::key_id(id.unwrap_or_default().as_bytes())?.to_owned()),
        ("aws:kms:dsse", _) => return Err(encryption::no_second_layer()),
        _ => return Err(Error::new(Code::MalformedXML)),
    };
    Ok(EncryptionRule { key_id, has_bucket_key, blocked_types })
}

fn shown(rule: &EncryptionRule) -> Reply {
    let mut xml = Markup::new();
    xml.open_root("ServerSideEncryptionConfiguration").open("Rule");
    xml.open("ApplyServerSideEncryptionByDefault");
    xml.element("SSEAlgorithm", if rule.key_id.is_some() { "aws:kms" } else { "AES256" });
    if let Some(id) = rule.key_id.as_ref().filter(|id| !id.is_empty()) {
        xml.element("KMSMasterKeyID", id);
    }
    xml.close("ApplyServerSideEncryptionByDefault");
    xml.element("BucketKeyEnabled", &rule.has_bucket_key.to_string());
    if let [blocked] = rule.blocked_types.as_slice() {
        xml.open("BlockedEncryptionTypes").element("EncryptionType", blocked);
        xml.close("BlockedEncryptionTypes");
    }
    xml.close("Rule").close("ServerSideEncryptionConfiguration");
    reply::raw_xml(xml.finish())
}
