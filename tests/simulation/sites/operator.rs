//! Faults, and the steps of operators. After a disaster, an operator follows the manual, and repairs no
//! difference between the sites.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::quota::Quota;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{GroupId, Operation, Response};
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::method::Method;

use super::audit::NEVER_FAILS;
use super::{NAMES, Script, network};
use crate::front::BUCKET;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Noncurrent versions expire at the second midnight.
const DAYS_AT_ONCE: u64 = 2;

/// A site that is absent for 30 days must rejoin.
const DAYS_MAX: u64 = 20;

/// Longer than a note is tried, so the other sites notice the outage.
const OUTAGE: Duration = Duration::from_secs(3);

/// How long an operator waits before the next command, so that the last one has reached all sites.
const COMMAND_PAUSE: Duration = Duration::from_secs(3);

const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

impl Script {
    /// The first site has a bucket with objects before the others join.
    pub(super) async fn set_up(&mut self) {
        self.sites[0].create_owner().await;
        self.create_bucket(0).await;
        for _ in 0..10 {
            self.request(0).await;
        }

        for at in 1..NAMES.len() {
            self.join(at, 0).await;
        }

        sleep(COMMAND_PAUSE).await;
        self.sites.iter_mut().for_each(|site| site.back_up());
    }

    /// Returns the name of the disturbance.
    pub(super) async fn disturb(&mut self, at: usize) -> &'static str {
        let other = (at + 1 + self.dice.below(2) as usize) % NAMES.len();

        let name = match self.dice.below(42) {
            0..3 => {
                (0..NAMES.len()).for_each(|other| self.network.cut(at, other));
                "site cut off"
            }
            3..7 => {
                self.network.cut(at, other);
                "line cut"
            }
            7..11 => {
                let losses = [self.dice.between(20, 300), self.dice.between(20, 300)];
                self.network.line(at, other).set_losses(losses[0], losses[1]);
                "requests and answers lost"
            }
            11..18 => {
                self.network.heal();
                "lines healed"
            }
            18..22 => {
                self.set_quota(at).await;
                "quota set"
            }
            22..26 if self.days_passed >= DAYS_MAX => "nothing",
            22..26 => {
                self.pass_days().await;
                "days pass"
            }
            26..29 => {
                self.sites[at].stop();
                sleep(self.dice.ms(1, 3000)).await;
                self.sites[at].restart();
                "site restarted"
            }
            29..35 => {
                self.sites[at].back_up();
                "backup"
            }
            35..37 => {
                self.lose(at).await;
                self.sites[at].roll_back();
                "site rolled back"
            }
            37..39 => {
                self.restore(at).await;
                "site restored"
            }
            39 => {
                self.replace(at, other).await;
                "site replaced"
            }
            _ => {
                self.recreate_bucket(at).await;
                "bucket recreated"
            }
        };

        self.trace.add(format_args!("{}, {}: {name}", NAMES[at], NAMES[other]));
        name
    }

    /// None: the call has failed, and with it the run.
    pub(super) async fn call<M: Method>(&mut self, at: usize, request: M) -> Option<M::Answer> {
        let answer = self.sites[at].process.call(request).await;

        answer.map_err(|why| self.fail(format!("{} refuses {}: {why}", NAMES[at], M::PATH))).ok()
    }

    async fn create_bucket(&mut self, at: usize) {
        self.send(at, "PUT", BUCKET, "", "").await;
        self.send(at, "PUT", BUCKET, "versioning=", VERSIONING).await;
        self.send(at, "PUT", BUCKET, "object-lock=", LOCK).await;
    }

    async fn recreate_bucket(&mut self, at: usize) {
        for (key, entry) in self.versions(at, BUCKET).await {
            self.remove(at, &key, &entry).await;
        }

        if self.send(at, "DELETE", BUCKET, "", "").await.is_some() {
            self.journal.note_bucket_deletion();
            self.create_bucket(at).await;
        }
    }

    async fn join(&mut self, at: usize, through: usize) {
        let create = admin::CreateSiteTokenRequest {
            address: Some(address(through)),
            lifetime_ms: DAY_MS,
            ..Default::default()
        };
        let Some(created) = self.call(through, create).await else { return };

        let join = admin::JoinSitesRequest {
            address: Some(address(at)),
            token: created.token,
            ..Default::default()
        };
        let Some(joined) = self.call(at, join).await else { return };
        if !joined.has_joined || !joined.is_synchronized {
            self.fail(format!("{} has not joined: {joined:?}", NAMES[at]));
        }

        sleep(COMMAND_PAUSE).await;
    }

    async fn set_quota(&mut self, at: usize) {
        let Some(row) = self.bucket(at, BUCKET).await else { return };
        let size_bytes = self.dice.permille(500).then(|| self.dice.between(100, 1000));
        let change = BucketChange::Quota(Quota { size_bytes, objects: None });

        let proposer = &self.sites[at].process.proposer;
        let change = Operation::ChangeBucket { bucket: row.id, change };
        let changed = proposer.commit(GroupId::CONTROL, change).await.expect(NEVER_FAILS);

        // Another change of the bucket may be in progress.
        if let Response::Bucket(row) = changed {
            settle_bucket(proposer.catalog(), row).await.expect(NEVER_FAILS);
        }
    }

    /// Stops all sites meanwhile, since no request in progress could last for days.
    pub(super) async fn pass_days(&mut self) {
        self.sites.iter().for_each(|site| site.stop());
        sleep(OUTAGE).await;

        self.days_passed += DAYS_AT_ONCE;
        self.clock.set_skew((self.days_passed * DAY_MS) as i64);
        self.journal.note_days_passed();

        self.sites.iter_mut().for_each(|site| site.restart());
    }

    async fn restore(&mut self, at: usize) {
        self.lose(at).await;
        self.sites[at].restore().await;

        let catalog = self.sites[at].process.proposer.catalog();
        for remote in queries::remotes(catalog, super::audit::FRESH).await.expect(NEVER_FAILS) {
            self.call(
                at,
                admin::PauseRemoteRequest { name: remote.name, paused: false, accept_acls: true },
            )
            .await;
        }
    }

    /// A join needs all sites, so the lines are healed first.
    async fn replace(&mut self, at: usize, other: usize) {
        self.lose(at).await;
        self.network.heal();

        self.call(other, admin::RemoveSiteRequest { name: NAMES[at].to_owned(), force: true })
            .await;
        sleep(COMMAND_PAUSE).await;

        self.sites[at].replace().await;
        self.join(at, other).await;

        // A backup from before a join cannot be used.
        self.sites.iter_mut().for_each(|site| site.back_up());
    }

    /// Stops a site, which may not have replicated its last changes.
    async fn lose(&mut self, at: usize) {
        self.sites[at].stop();

        let mut elsewhere = BTreeSet::new();
        for other in (0..NAMES.len()).filter(|other| *other != at) {
            elsewhere.extend(self.version_names(other).await);
        }
        self.journal.note_loss(&elsewhere);

        sleep(OUTAGE).await;
    }
}

fn address(at: usize) -> admin::SiteAddress {
    admin::SiteAddress { name: NAMES[at].to_owned(), url: network::url(at), ..Default::default() }
}
