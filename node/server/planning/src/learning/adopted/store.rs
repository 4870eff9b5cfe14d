//! The source bucket behind an adopted bucket (the store), as tiering plans use it: its client, its price book, its
//! lifecycle rules, and a running total of the cost of the plan's own requests.

use std::sync::atomic::{AtomicI64, Ordering};

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_data::tiers::book_text;
use vaultaire_learner::lifecycle::tags::StoreRules;
use vaultaire_learner::logs::times;
use vaultaire_proto::TimeMs;
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::{Book, Requests, books};
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_runtime::log_clock::LogClock;
use vaultaire_storage::config::s3::aws_endpoint;
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::{SourceClient, lifecycle};

use crate::learning::planner::Planner;

pub struct Store<'a> {
    planner: &'a Planner,
    pub client: SourceClient,
    pub book: Book,
    spent: AtomicI64,
}

/// The configured price book, or else the built-in one for the bucket's AWS region. None: there is none.
pub fn book(source_bucket: &SourceBucket) -> Result<Option<Book>, Error> {
    if source_bucket.prices.is_empty() {
        return Ok(books::named(&format!("aws-{}", source_bucket.region))
            .filter(|_| source_bucket.url == aws_endpoint(&source_bucket.region)));
    }
    Book::parse(&book_text(&source_bucket.prices)?)
        .map(Some)
        .map_err(|error| Error::Usage(error.to_string()))
}

pub fn no_plans() -> Error {
    Error::Unmet(
        "the tiering planner does not move the blobs of an Azure container: `vaultaire simulate \
         --adopted NAME --prices azure-eastus` shows which Azure lifecycle rules would save money"
            .to_owned(),
    )
}

pub fn needed_book(source_bucket: &SourceBucket) -> Result<Book, Error> {
    if !source_bucket.azure_account.is_empty() {
        return Err(no_plans());
    }
    book(source_bucket)?.ok_or_else(|| {
        Error::Unmet(
            "the prices of the source bucket are not known: set them with `vaultaire adopt BUCKET \
             --prices NAME|FILE`; `vaultaire costs prices show` lists the names"
                .to_owned(),
        )
    })
}

impl<'a> Store<'a> {
    pub fn open(planner: &'a Planner, source_bucket: &SourceBucket) -> Result<Self, Error> {
        let client =
            client(planner, source_bucket).map_err(|error| failure(source_bucket, &error))?;
        Ok(Self { planner, client, book: needed_book(source_bucket)?, spent: AtomicI64::new(0) })
    }

    /// Parses `bucket/prefix`, and returns a client for that other bucket with the same credentials, and the prefix.
    pub fn beside<'b>(&self, place: &'b str) -> Result<(SourceClient, &'b str), Error> {
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let source_bucket =
            SourceBucket { name: name.to_owned(), ..self.client.source_bucket().clone() };
        Ok((
            client(self.planner, &source_bucket)
                .map_err(|error| failure(&source_bucket, &error))?,
            prefix,
        ))
    }

    pub async fn rules(&self) -> Result<StoreRules, Error> {
        self.pay("", |prices| prices.get);
        let configuration = lifecycle::configuration(&self.client).await.map_err(|error| {
            Error::Unmet(format!(
                "its lifecycle rules cannot be read, which requires s3:GetLifecycleConfiguration: {}",
                self.failed(&error)
            ))
        });
        configuration.map(StoreRules::new)
    }

    pub fn failed(&self, error: &SourceError) -> Error {
        failure(self.client.source_bucket(), error)
    }

    /// Adds the price of one request for an object in `class`. An empty class means a request for the bucket.
    pub fn pay(&self, class: &str, price: fn(&Requests) -> NanoUsd) {
        let tier = &self.book.tiers[self.book.tier(class).unwrap_or(self.book.hot)];
        self.spent
            .fetch_add(i64::try_from(price(&tier.requests).0).unwrap_or(0), Ordering::Relaxed);
    }

    /// The total cost of the requests so far, in nano-dollars.
    pub fn spent(&self) -> i64 {
        self.spent.load(Ordering::Relaxed)
    }

    /// Returns a storage class's name. Providers omit the name of the default class.
    pub fn class(&self, named: &str) -> String {
        if named.is_empty() { &self.book.hot_tier().name } else { named }.to_owned()
    }

    pub fn clock(&self) -> LogClock {
        self.planner.notes.clock
    }

    /// The current time by the access log's clock.
    pub fn now_s(&self) -> u64 {
        self.clock().of(self.planner.objects.proposer.clock().now()).0 / 1000
    }

    /// Converts a date in a listing to the access log's clock. An object without a date counts as new, and is not
    /// moved.
    pub fn listed_s(&self, modified: &str) -> u64 {
        times::of_iso_8601(modified).map_or_else(|| self.now_s(), |at_s| in_log(self.clock(), at_s))
    }
}

pub fn in_log(clock: LogClock, at_s: u64) -> u64 {
    clock.of(TimeMs(at_s.saturating_mul(1000))).0 / 1000
}

pub fn failure(source_bucket: &SourceBucket, error: &SourceError) -> Error {
    Error::Unmet(format!("bucket {} at {} {error}", source_bucket.name, source_bucket.url))
}

pub fn client(
    planner: &Planner,
    source_bucket: &SourceBucket,
) -> Result<SourceClient, SourceError> {
    let unfit = |why: String| SourceError::Unfit { why, region: None };
    let secret = planner
        .digests
        .cipher
        .decrypt_source_secret(source_bucket)
        .map_err(|error| unfit(error.to_string()))?;
    let cluster = planner.objects.proposer.catalog().cluster().cluster;
    let client =
        SourceClient::new(cluster, source_bucket.clone(), secret.as_ref().map(Secret::expose));
    client.map_err(|error| unfit(error.to_string()))
}
