//! Validates the connection settings of a source bucket (the bucket at another provider behind an adopted bucket),
//! and tests them against the provider.

use std::time::Duration;

use reqwest::{StatusCode, Url};
use tokio::time::timeout;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_planning::learning::adopted::store::{self, Store};
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_runtime::admin::{AdoptBucketRequest, AdoptionPlanning, EndpointOptions};
use vaultaire_runtime::grpc::names::is_plain;
use vaultaire_runtime::outside;
use vaultaire_storage::config::location::StoreLocation;
use vaultaire_storage::config::s3::aws_endpoint;
use vaultaire_storage::outbound::redaction::redact_url;
use vaultaire_storage::outbound::tls::certificates_only;
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::survey::{self, Survey};

use crate::adoption::AdoptionContext;

/// This AWS region answers for buckets of all regions, if only with the name of the right region.
const FIRST_REGION: &str = "us-east-1";
const NAME_LEN_MAX: usize = 255;
const REGION_LEN_MAX: usize = 64;
const SURVEY_MAX: Duration = Duration::from_secs(12);

/// The connection settings that result from applying a request to the former settings, if there are any.
pub fn asked(
    ctx: &AdoptionContext,
    former: Option<&SourceBucket>,
    request: AdoptBucketRequest,
) -> Result<SourceBucket, Error> {
    let AdoptBucketRequest {
        source_bucket: name,
        url,
        region,
        access_key,
        secret_key,
        authority,
        endpoint,
        requester_pays,
        planning,
        azure_account,
        ..
    } = request;
    let new = || SourceBucket { name: name.unwrap_or_default(), ..SourceBucket::default() };
    let mut source_bucket = in_region(former.cloned().unwrap_or_else(new), region.as_deref())?;
    check_name(&source_bucket.name)?;
    source_bucket = with_endpoint(source_bucket, authority, endpoint)?;
    source_bucket.url = checked_url(
        url.as_deref().unwrap_or(&source_bucket.url),
        source_bucket.endpoint.allow_http,
    )?;
    if let Some(account) = azure_account {
        if !account.bytes().all(|letter| letter.is_ascii_alphanumeric())
            || account.is_empty()
            || is_at(&source_bucket, None)
        {
            return Err(Error::Usage(format!("{account:?} is not a valid Azure storage account")));
        }
        source_bucket.azure_account = account;
    }
    source_bucket.requester_pays = requester_pays.unwrap_or(source_bucket.requester_pays);
    if let Some(access_key) = access_key {
        if access_key.is_empty() != secret_key.is_empty() {
            return Err(Error::Usage(
                "the access key needs a secret, but the secret key file is empty".to_owned(),
            ));
        }
        source_bucket.encrypted_secret =
            ctx.cipher.encrypt_source_secret(&access_key, &Secret::new(secret_key));
        source_bucket.access_key = access_key;
    }
    with_planning(source_bucket, planning.unwrap_or_default())
}

/// A CA file and a pinned certificate replace each other.
fn with_endpoint(
    mut source_bucket: SourceBucket,
    authority: Option<String>,
    asked: Option<EndpointOptions>,
) -> Result<SourceBucket, Error> {
    if let Some(authority) = authority {
        source_bucket.authority = certificates_only(&authority);
        source_bucket.endpoint.pinned_certificates.clear();
    }
    source_bucket.endpoint = outside::options::merged(source_bucket.endpoint, asked);
    if !source_bucket.endpoint.pinned_certificates.is_empty() {
        source_bucket.authority.clear();
    }

    outside::options::check(&source_bucket.authority, &source_bucket.endpoint)?;
    Ok(source_bucket)
}

fn with_planning(
    mut source_bucket: SourceBucket,
    planning: AdoptionPlanning,
) -> Result<SourceBucket, Error> {
    let AdoptionPlanning { prices, log, inventory, sees_all_reads, copies_up, nodes_in } = planning;
    source_bucket.prices = prices.unwrap_or(source_bucket.prices);
    source_bucket.log = log.as_deref().map(checked_place).transpose()?.unwrap_or(source_bucket.log);
    source_bucket.inventory =
        inventory.as_deref().map(checked_place).transpose()?.unwrap_or(source_bucket.inventory);
    source_bucket.sees_all_reads = sees_all_reads.unwrap_or(source_bucket.sees_all_reads);
    source_bucket.copies_up = copies_up.unwrap_or(source_bucket.copies_up);
    source_bucket.nodes_in = nodes_in.unwrap_or(source_bucket.nodes_in);
    if !source_bucket.azure_account.is_empty() && !source_bucket.prices.is_empty() {
        return Err(store::no_plans());
    }
    store::book(&source_bucket)?;
    if !source_bucket.nodes_in.is_empty() {
        let known: Vec<String> =
            store::needed_book(&source_bucket)?.egress.into_iter().map(|(name, _)| name).collect();
        if !known.contains(&source_bucket.nodes_in) {
            let (said, known) = (&source_bucket.nodes_in, known.join(", "));
            return Err(Error::Usage(format!(
                "the price book has no transfer to {said:?}; it has: {known}"
            )));
        }
    }
    Ok(source_bucket)
}

/// Validates the location of access logs or inventories. Returns `bucket/prefix`, or an empty string.
fn checked_place(url: &str) -> Result<String, Error> {
    if url.is_empty() {
        return Ok(String::new());
    }
    let place = url.strip_prefix("s3://").ok_or_else(|| {
        Error::Usage(format!(
            "{:?} is not a location at the source, such as s3://company-logs/photos/",
            redact_url(url)
        ))
    })?;
    check_name(place.split('/').next().unwrap_or_default()).map(|()| place.to_owned())
}

/// Fails if the access key may not list the location of the source's access log or inventories.
pub async fn check_places(
    ctx: &AdoptionContext,
    source_bucket: &SourceBucket,
    former: Option<&SourceBucket>,
) -> Result<(), Error> {
    let known = former.into_iter().flat_map(|former| [&former.log, &former.inventory]);
    let known: Vec<&String> = known.collect();
    for place in [&source_bucket.log, &source_bucket.inventory] {
        if !place.is_empty() && !known.contains(&place) {
            let store = Store::open(&ctx.planning.planner, source_bucket)?;
            let (client, prefix) = store.beside(place)?;
            let listed =
                client.read("", &[("list-type", "2"), ("max-keys", "1"), ("prefix", prefix)]).await;
            listed.map_err(|error| {
                Error::Unmet(format!(
                    "{}; nothing was changed",
                    store::failure(client.source_bucket(), &error)
                ))
            })?;
        }
    }
    Ok(())
}

/// Whether a source bucket is at this address, or at AWS if there is none.
pub fn is_at(source_bucket: &SourceBucket, url: Option<&str>) -> bool {
    match url {
        Some(url) => checked_url(url, true).is_ok_and(|url| url == source_bucket.url),
        None => source_bucket.url == aws_endpoint(&source_bucket.region),
    }
}

/// At AWS, the address follows the region.
fn in_region(source_bucket: SourceBucket, region: Option<&str>) -> Result<SourceBucket, Error> {
    let known = Some(source_bucket.region.as_str()).filter(|region| !region.is_empty());
    let region = region.or(known).unwrap_or(FIRST_REGION).to_owned();
    if !is_plain(&region, REGION_LEN_MAX) {
        return Err(Error::Usage(format!(
            "{region:?} is not the name of a region, such as eu-central-1"
        )));
    }
    let is_aws = source_bucket.url.is_empty() || is_at(&source_bucket, None);
    let url = if is_aws { aws_endpoint(&region) } else { source_bucket.url.clone() };
    Ok(SourceBucket { url, region, ..source_bucket })
}

fn check_name(name: &str) -> Result<(), Error> {
    if name.ends_with("--x-s3") {
        return Err(Error::Usage(format!(
            "{name} is a directory bucket, which has another API and one storage class; only general purpose buckets can be adopted"
        )));
    }
    match is_plain(name, NAME_LEN_MAX) && name.starts_with(char::is_alphanumeric) {
        true => Ok(()),
        false => Err(Error::Usage(format!("{:?} is not the name of a bucket", redact_url(name)))),
    }
}

fn checked_url(text: &str, allow_http: bool) -> Result<String, Error> {
    let example = "https://s3.example.com";
    outside::check_url(text, example, allow_http)?;
    let url = Url::parse(text).ok().filter(|url| url.path() == "/");
    let url = url.ok_or_else(|| {
        let shown = redact_url(text);
        Error::Usage(format!("{shown:?} has a path; specify only the endpoint, such as {example}"))
    })?;
    Ok(url.origin().ascii_serialization())
}

/// Surveys a source bucket, switching to the region that the provider names. The error is a message for the operator.
pub async fn find(
    ctx: &AdoptionContext,
    source_bucket: SourceBucket,
) -> Result<(SourceBucket, Survey), String> {
    let source_bucket = match survey(ctx, &source_bucket).await {
        Err(SourceError::Unfit { region: Some(region), .. }) if region != source_bucket.region => {
            in_region(source_bucket, Some(&region)).map_err(|error| error.to_string())?
        }
        outcome => {
            return judged(ctx, &source_bucket, outcome).map(|survey| (source_bucket, survey));
        }
    };
    look_at(ctx, &source_bucket).await.map(|survey| (source_bucket, survey))
}

pub async fn look_at(
    ctx: &AdoptionContext,
    source_bucket: &SourceBucket,
) -> Result<Survey, String> {
    judged(ctx, source_bucket, survey(ctx, source_bucket).await)
}

async fn survey(
    ctx: &AdoptionContext,
    source_bucket: &SourceBucket,
) -> Result<Survey, SourceError> {
    let client = store::client(&ctx.planning.planner, source_bucket)?;
    let late = format!("it has not answered within {} s", SURVEY_MAX.as_secs());
    timeout(SURVEY_MAX, survey::of(&client)).await.unwrap_or(Err(SourceError::Unreachable(late)))
}

fn judged(
    ctx: &AdoptionContext,
    source_bucket: &SourceBucket,
    outcome: Result<Survey, SourceError>,
) -> Result<Survey, String> {
    let subject = format!("bucket {} at {}", source_bucket.name, source_bucket.url);
    let survey = outcome.map_err(|error| match &error {
        _ if error.has_status(StatusCode::FORBIDDEN) && !source_bucket.azure_account.is_empty() => {
            format!(
                "{subject} {error}; use the account key, or a shared access signature with \
                read and list permissions"
            )
        }
        SourceError::Refused(refusal) if refusal.status == StatusCode::FORBIDDEN => format!(
            "{subject} {error}; the key needs s3:ListBucket and s3:GetObject there, and a \
             Requester Pays bucket needs --requester-pays"
        ),
        _ => format!("{subject} {error}"),
    })?;
    let here = StoreLocation::new(&source_bucket.url, &source_bucket.name, "");
    let own = ctx
        .stores
        .iter()
        .find(|store| (&store.endpoint, &store.bucket) == (&here.endpoint, &here.bucket));
    if let Some(place) = own.map(|store| format!("{}/", store.prefix)).or(survey.backend.clone()) {
        return Err(format!(
            "{subject} holds the blobs of a cluster ({place}), which clients must not see or delete; a backend needs a bucket of its own"
        ));
    }
    if survey.requester_pays == Some(true) && !source_bucket.requester_pays {
        return Err(format!(
            "{subject} has Requester Pays enabled, so this key would pay for all clients; confirm with --requester-pays"
        ));
    }
    Ok(survey)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn only_the_address_of_aws_follows_the_region() {
        let first = in_region(SourceBucket::default(), None).unwrap();
        assert_eq!(first.url, "https://s3.us-east-1.amazonaws.com");
        let moved = in_region(first.clone(), Some("eu-west-1")).unwrap();
        assert_eq!(moved.url, "https://s3.eu-west-1.amazonaws.com");
        let other = SourceBucket { url: "https://s3.example.com".into(), ..first.clone() };
        assert_eq!(in_region(other.clone(), Some("eu-west-1")).unwrap().url, other.url);
        assert!(in_region(first, Some("example.com/")).is_err());
    }
}
