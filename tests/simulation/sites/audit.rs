//! Compares the sites as clients see them, and checks that their status agrees with the result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketName, Consistency};
use vaultaire_runtime::admin;

use super::client::SCRATCH;
use super::journal::VersionName;
use super::{NAMES, Script};
use crate::front::{BUCKET, OWNER};
use crate::s3::{self, Call};

pub const FRESH: Consistency = Consistency::Linearizable;
pub const NEVER_FAILS: &str = "a catalog in memory never fails";

/// A version that has failed rests for at most a minute.
const CONVERGES_WITHIN: Duration = Duration::from_secs(90);

/// Longer than the pause of the lifecycle worker.
const POLL: Duration = Duration::from_secs(8);

const BUCKET_SETTINGS: [&str; 5] =
    ["versioning=", "object-lock=", "policy=", "tagging=", "lifecycle="];

/// The answer to each request.
type View = BTreeMap<String, String>;

impl Script {
    pub(super) async fn check_end(&mut self) {
        if self.failures.is_empty()
            && let Err(why) = self.check_convergence().await
        {
            self.fail(why);
        }

        for (at, name) in NAMES.iter().enumerate() {
            for violation in self.sites[at].process.metadata.local.violations() {
                self.fail(format!("{name}: {violation}"));
            }
        }
    }

    async fn check_convergence(&mut self) -> Result<(), String> {
        self.network.heal();
        self.wait_for_clean_status().await?;
        self.check_journal().await?;

        self.wait_for_agreement().await?;

        // Each site applies the expiration rules by itself.
        self.pass_days().await;
        self.wait_for_agreement().await?;
        self.wait_for_clean_status().await?;
        self.check_journal().await
    }

    async fn wait_for_clean_status(&mut self) -> Result<(), String> {
        let began = Instant::now();
        let mut was_clean = false;

        // A change that arrives may cause another.
        loop {
            sleep(POLL).await;

            match self.backlog().await {
                None if was_clean => return Ok(()),
                Some(backlog) if began.elapsed() > CONVERGES_WITHIN => {
                    return Err(format!("the backlog does not end: {backlog}"));
                }
                backlog => was_clean = backlog.is_none(),
            }
        }
    }

    async fn check_journal(&self) -> Result<(), String> {
        for (at, name) in NAMES.iter().enumerate() {
            let found = self.version_names(at).await;
            let missing: Vec<_> = self.journal.missing(&found).collect();

            if !missing.is_empty() {
                return Err(format!("{name} lacks acknowledged versions: {missing:?}"));
            }
        }
        Ok(())
    }

    /// Waits until the sites agree, and nothing changes any more.
    async fn wait_for_agreement(&mut self) -> Result<(), String> {
        let began = Instant::now();
        let mut former = View::new();

        loop {
            sleep(POLL).await;

            let view = self.view(0).await;
            let obstacle = match self.difference(&view).await {
                Some(difference) => difference,
                None if view != former => "the sites keep changing".to_owned(),
                None => return Ok(()),
            };

            if began.elapsed() > CONVERGES_WITHIN {
                let status = self.backlog().await.unwrap_or_else(|| "no backlog".to_owned());
                return Err(format!("{obstacle}; status: {status}"));
            }
            former = view;
        }
    }

    async fn difference(&self, first: &View) -> Option<String> {
        for (at, name) in NAMES.iter().enumerate().skip(1) {
            let other = self.view(at).await;
            let mut requests = first.keys().chain(other.keys());

            if let Some(request) = requests.find(|one| first.get(*one) != other.get(*one)) {
                let (here, there) = (first.get(request), other.get(request));
                return Some(format!(
                    "{request} is {here:?} at {}, and {there:?} at {name}",
                    NAMES[0]
                ));
            }
        }
        None
    }

    async fn backlog(&mut self) -> Option<String> {
        let status = self.call(0, admin::GetSiteStatusRequest {}).await?;
        if status.directions.len() != NAMES.len() * (NAMES.len() - 1) {
            return Some(format!("{:?}", status.sites));
        }

        let behind = status.directions.into_iter().find(|one| {
            one.pending_changes
                + one.pending_versions
                + one.blocked_versions
                + one.copying_buckets
                + one.differences
                > 0
        });
        behind.map(|direction| format!("{direction:?}"))
    }

    async fn view(&self, at: usize) -> View {
        let mut requests = Vec::new();
        for bucket in [BUCKET, SCRATCH] {
            requests.extend(BUCKET_SETTINGS.map(|query| (format!("/{bucket}"), query.to_owned())));
        }

        let mut view = View::new();
        for (key, entry) in self.versions(at, BUCKET).await {
            let path = format!("/{BUCKET}/{key}");
            let version = format!("versionId={}", entry.id());

            let description = describe(&entry);
            view.insert(format!("{path} {version}"), description);
            requests.extend([(path.clone(), String::new()), (path, version)]);
        }

        for (path, query) in requests.into_iter().collect::<BTreeSet<_>>() {
            let call =
                Call { user: OWNER, method: "GET", path: &path, query: &query, body: "".into() };
            let answer = call.send(&self.sites[at].process.service).await;

            // An error has a request ID.
            let body = match answer.status().is_success() {
                true => String::from_utf8_lossy(answer.body()).into_owned(),
                false => s3::element(answer.body(), "Code").unwrap_or_default(),
            };
            view.insert(format!("GET {path}?{query}"), normalized(&query, body));
        }
        view
    }

    pub(super) async fn bucket(&self, at: usize, name: &str) -> Option<Bucket> {
        let name = BucketName::parse(name).expect("it is a name");
        let catalog = self.sites[at].process.proposer.catalog();

        queries::bucket(catalog, FRESH, name).await.expect(NEVER_FAILS)
    }

    /// All versions and delete markers with their keys, in the order of a listing.
    pub(super) async fn versions(&self, at: usize, bucket: &str) -> Vec<(String, VersionEntry)> {
        let Some(row) = self.bucket(at, bucket).await else { return Vec::new() };
        let catalog = self.sites[at].process.proposer.catalog();

        let list = ListVersions { bucket: row.id, limit: 1_000_000, ..ListVersions::default() };
        let page = queries::list_versions(catalog, FRESH, list).await.expect(NEVER_FAILS);

        let entries = page.items.into_iter().filter_map(|item| match item {
            ListItem::Entry(listed) => Some((listed.key.to_string(), listed.entry)),
            ListItem::Prefix(_) => None,
        });
        entries.collect()
    }

    /// The newest comes first.
    pub(super) async fn versions_of(&self, at: usize, key: &str) -> Vec<VersionEntry> {
        let all = self.versions(at, BUCKET).await.into_iter();

        all.filter(|(other, _)| other == key).map(|(_, entry)| entry).collect()
    }

    pub(super) async fn version_names(&self, at: usize) -> BTreeSet<VersionName> {
        let all = self.versions(at, BUCKET).await.into_iter();

        all.map(|(key, entry)| (key, entry.id().to_string())).collect()
    }
}

fn describe(entry: &VersionEntry) -> String {
    let VersionEntry::Object(version) = entry else { return "a delete marker".to_owned() };
    let guards = &version.attributes.guards;

    format!(
        "ETag {}, modified {}, tags {:?}, legal hold {}, retention {:?}",
        version.etag,
        version.modified,
        version.attributes.tags,
        guards.legal_hold,
        guards.retention
    )
}

/// Other sites receive a policy without its layout.
fn normalized(query: &str, body: String) -> String {
    let policy =
        serde_json::from_str::<serde_json::Value>(&body).ok().filter(|_| query == "policy=");

    policy.map_or(body, |policy| policy.to_string())
}
