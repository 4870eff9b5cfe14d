//! The store of an adopted bucket as plans use it: its prices, its rules, and a meter for what their requests cost.

use std::sync::atomic::{AtomicI64, Ordering};

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_data::tiers::book_text;
use vaultaire_learner::lifecycle::tags::StoreRules;
use vaultaire_learner::logs::times;
use vaultaire_proto::TimeMs;
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::{Book, Requests, books};
use vaultaire_proto::row::origin::OriginBucket;
use vaultaire_runtime::log_clock::LogClock;
use vaultaire_storage::config::s3::aws_endpoint;
use vaultaire_storage::origin::refusal::OriginError;
use vaultaire_storage::origin::{OriginClient, lifecycle};

use crate::learning::planner::Planner;

pub struct Store<'a> {
    planner: &'a Planner,
    pub client: OriginClient,
    pub book: Book,
    spent: AtomicI64,
}

/// The book that was named, or else that of its region at AWS. None: there is none.
pub fn book(origin: &OriginBucket) -> Result<Option<Book>, Error> {
    if origin.prices.is_empty() {
        return Ok(books::named(&format!("aws-{}", origin.region))
            .filter(|_| origin.url == aws_endpoint(&origin.region)));
    }
    Book::parse(&book_text(&origin.prices)?)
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

pub fn needed_book(origin: &OriginBucket) -> Result<Book, Error> {
    if !origin.azure_account.is_empty() {
        return Err(no_plans());
    }
    book(origin)?.ok_or_else(|| {
        Error::Unmet(
            "the prices of the source bucket are not known: set them with `vaultaire adopt BUCKET \
             --prices NAME|FILE`; `vaultaire costs prices show` lists the names"
                .to_owned(),
        )
    })
}

impl<'a> Store<'a> {
    pub fn open(planner: &'a Planner, origin: &OriginBucket) -> Result<Self, Error> {
        let client = client(planner, origin).map_err(|error| failure(origin, &error))?;
        Ok(Self { planner, client, book: needed_book(origin)?, spent: AtomicI64::new(0) })
    }

    /// Another bucket that the same key reaches, and a prefix in it, from `bucket/prefix`.
    pub fn beside<'b>(&self, place: &'b str) -> Result<(OriginClient, &'b str), Error> {
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let origin = OriginBucket { name: name.to_owned(), ..self.client.origin().clone() };
        Ok((client(self.planner, &origin).map_err(|error| failure(&origin, &error))?, prefix))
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

    pub fn failed(&self, error: &OriginError) -> Error {
        failure(self.client.origin(), error)
    }

    /// Counts a request for an object in some class. Empty: one for the bucket.
    pub fn pay(&self, class: &str, price: fn(&Requests) -> NanoUsd) {
        let tier = &self.book.tiers[self.book.tier(class).unwrap_or(self.book.hot)];
        self.spent
            .fetch_add(i64::try_from(price(&tier.requests).0).unwrap_or(0), Ordering::Relaxed);
    }

    /// What all requests have cost, in nano-dollars.
    pub fn spent(&self) -> i64 {
        self.spent.load(Ordering::Relaxed)
    }

    /// Stores leave the name of the default class out.
    pub fn class(&self, named: &str) -> String {
        if named.is_empty() { &self.book.hot_tier().name } else { named }.to_owned()
    }

    pub fn clock(&self) -> LogClock {
        self.planner.notes.clock
    }

    /// The present time in the log.
    pub fn now_s(&self) -> u64 {
        self.clock().of(self.planner.objects.proposer.clock().now()).0 / 1000
    }

    /// A date in a listing as a time of the log. What has none counts as new, and so stays where it is.
    pub fn listed_s(&self, modified: &str) -> u64 {
        times::of_iso_8601(modified).map_or_else(|| self.now_s(), |at_s| in_log(self.clock(), at_s))
    }
}

pub fn in_log(clock: LogClock, at_s: u64) -> u64 {
    clock.of(TimeMs(at_s.saturating_mul(1000))).0 / 1000
}

pub fn failure(origin: &OriginBucket, error: &OriginError) -> Error {
    Error::Unmet(format!("bucket {} at {} {error}", origin.name, origin.url))
}

pub fn client(planner: &Planner, origin: &OriginBucket) -> Result<OriginClient, OriginError> {
    let unfit = |why: String| OriginError::Unfit { why, region: None };
    let secret = planner
        .digests
        .sealer
        .unseal_origin_secret(origin)
        .map_err(|error| unfit(error.to_string()))?;
    let cluster = planner.objects.proposer.catalog().cluster().cluster;
    let client = OriginClient::new(cluster, origin.clone(), secret.as_ref().map(Secret::expose));
    client.map_err(|error| unfit(error.to_string()))
}
