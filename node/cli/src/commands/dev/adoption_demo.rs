//! `vaultaire dev --demo-adopt`: adopts a bucket at a simulated provider, observes it, tiers it to save money, and
//! unadopts it, in sixty simulated days that pass in two minutes. The node behaves as it would with AWS.

mod provider;
mod requests;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::{BUCKETS, TIERS, USERS};

use self::provider::{BUCKET, CLASSES, LOGS, Provider};
use super::USER;
use super::calendar::{Calendar, DAY_MIN, SIMULATED_DAYS};
use super::demo::{BOOK, REPORT_EVERY_DAYS};
use crate::client::{Client, Target};
use crate::output::adoption::{block, given_back, saving};
use crate::output::{dollars, print_note, table};

/// Until this day, the bucket is only observed, and no object moves.
const LIVE_DAY: u64 = 3;

/// Each day begins before the node would start its own plan, so that the demonstration can wait for the plan.
const TIME_OF_DAY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct AdoptionDemo {
    pub calendar: Calendar,
    pub data_dir: PathBuf,
}

#[derive(Clone)]
struct SharedProvider {
    provider: Arc<Mutex<Provider>>,
}

impl SharedProvider {
    fn lock(&self) -> MutexGuard<'_, Provider> {
        self.provider.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AdoptionDemo {
    /// A failure ends the demonstration, but not the node.
    pub async fn run(mut self) {
        if let Err(error) = self.run_days().await {
            tracing::error!(%error, "the demo failed");
        }
    }

    async fn run_days(&mut self) -> Result<(), Error> {
        let provider = Arc::new(Mutex::new(Provider::new(self.calendar.now_s())));
        let provider = SharedProvider { provider };
        let failed = |error| Error::engine("the simulated provider", error);
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        let url = format!("http://{}", listener.local_addr().map_err(failed)?);
        let _serving =
            AbortOnDropHandle::new(tokio::spawn(requests::serve(listener, provider.clone())));
        let client = Target::local(&self.data_dir).connect().await?;
        print_note(&format!(
            "Demo: the provider, objects and time are simulated, and a day takes {} s or more. The \
             provider bills like AWS.\n\n$ vaultaire adopt s3://{BUCKET} --endpoint {url} \
             --prices aws-us-east-1 --log s3://{LOGS}",
            DAY_MIN.as_secs()
        ));
        adopt(&client, url).await?;
        show_status(&client).await?;
        for day in 1..=SIMULATED_DAYS {
            let now_s = self.calendar.next_day(TIME_OF_DAY).await?;
            provider.lock().advance_to(now_s);
            if day == LIVE_DAY {
                go_live(&client, &provider).await?;
            }

            client.call(admin::RunLearnerRequest::default()).await?;
            if day.is_multiple_of(REPORT_EVERY_DAYS) {
                let saved = status(&client).await?.saving.unwrap_or_default().saved_nano_usd;
                print_note(&format!(
                    "day {day} of {SIMULATED_DAYS}: {} saved so far",
                    dollars(saved)
                ));
            }
        }
        let saved = show_status(&client).await?.saved_nano_usd;
        let answer =
            client.call(admin::UnadoptBucketRequest { name: name(), keep_tags: false }).await?;
        print_note(&format!("\n$ vaultaire unadopt {BUCKET}\n{}", given_back(BUCKET, &answer)));
        print_note(&bills(&provider.lock(), saved));
        Ok(())
    }
}

fn name() -> String {
    format!("{BUCKETS}{BUCKET}")
}

async fn adopt(client: &Client, url: String) -> Result<(), Error> {
    let planning = admin::AdoptionPlanning {
        prices: Some(BOOK.to_owned()),
        log: Some(format!("s3://{LOGS}")),
        nodes_in: Some("same-region".to_owned()),
        ..Default::default()
    };
    let request = admin::AdoptBucketRequest {
        name: name(),
        source_bucket: Some(BUCKET.to_owned()),
        owner: Some(format!("{USERS}{USER}")),
        url: Some(url),
        access_key: Some("demonstration".to_owned()),
        secret_key: "demonstration".to_owned(),
        planning: Some(planning),
        ..Default::default()
    };
    client.call(request).await?;
    let tiers = CLASSES.iter().map(|class| format!("{TIERS}{class}")).collect();
    client
        .call(admin::SetTieringRequest { bucket: name(), tiers, ..Default::default() })
        .await
        .map(drop)
}

async fn status(client: &Client) -> Result<admin::Adoption, Error> {
    let listed = client.call(admin::ListAdoptionsRequest { name: name() }).await?;
    Ok(listed.adoptions.into_iter().next().unwrap_or_default())
}

async fn show_status(client: &Client) -> Result<admin::AdoptionSaving, Error> {
    client.call(admin::RunLearnerRequest::default()).await?;
    let adoption = status(client).await?;
    let wrong = adoption.problems.iter().map(|problem| ("problem", problem.clone()));
    let lines = saving::lines(&adoption).into_iter().chain(wrong).collect();
    print_note(&block(&format!("\n$ vaultaire adopt status {BUCKET}"), lines));
    Ok(adoption.saving.unwrap_or_default())
}

async fn go_live(client: &Client, provider: &SharedProvider) -> Result<(), Error> {
    let rules = client.call(admin::GetAdoptionRulesRequest { name: name() }).await?;
    provider.lock().set_rules(&serde_json::from_str(&rules.input_json).unwrap_or_default());
    let risk = status(client).await?.saving.unwrap_or_default().risk_nano_usd;
    let risk_nano_usd = Some(risk.unsigned_abs());
    client
        .call(admin::SetTieringRequest {
            bucket: name(),
            live: true,
            risk_nano_usd,
            ..Default::default()
        })
        .await?;
    print_note(&format!(
        "\nday {LIVE_DAY}: the lifecycle rules are applied at the provider, and tiering is live. \
         No data is copied."
    ));
    Ok(())
}

fn bills(provider: &Provider, saved: i64) -> String {
    let (without, with) = (provider.untouched, provider.bill);
    let row = |name: &str, without: f64, with: f64| {
        vec![name.to_owned(), dollars(without as i64), dollars(with as i64)]
    };
    let rows = [
        row("storage", without.storage, with.storage),
        row("retrieval", without.retrieval, with.retrieval),
        row("requests, tags and moves", without.requests, with.requests),
        row("total", without.total(), with.total()),
    ];
    format!(
        "\n{}\nThe provider has billed {} less, and the cluster's ledger says {}. The demonstration is over.",
        table(&["THE PROVIDER'S BILL", "WITHOUT VAULTAIRE", "WITH VAULTAIRE"], rows),
        dollars((without.total() - with.total()) as i64),
        dollars(saved)
    )
}
