//! Faults, and the steps of operators. After a disaster, an operator only recreates the bucket and its
//! rule: nothing here repairs a difference between the regions.

use std::time::Duration;

use vaultaire_proto::command::changes::Guard;
use vaultaire_proto::command::{DeleteMode, DeleteVersion, Expiring};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::{Operation, Preconditions, UserId};

use tokio::time::{Instant, sleep};

use super::Script;
use super::client::COMPLIANCE_MAX_MS;
use super::journal::Change;
use crate::front::{BUCKET, OWNER};
use crate::regions::{NAMES, ROLLBACK_TAKES, site};
use crate::s3::Call;

/// A row that has failed rests for at most a minute.
const SETTLES_WITHIN: Duration = Duration::from_secs(150);
const POLL: Duration = Duration::from_millis(500);

/// The most requests that a region takes between its last replication and a disaster, and between
/// the disaster and its new rule.
const UNREPLICATED_MAX: u64 = 5;

impl Script {
    /// Returns the name of what has happened.
    pub(super) async fn disturb(&mut self, at: usize) -> &'static str {
        let name = match self.dice.below(40) {
            0..5 => {
                self.world.lines.iter().for_each(|line| line.set_losses(1000, 0));
                "partition"
            }
            5..8 => {
                let losses = [self.dice.between(20, 300), self.dice.between(20, 300)];
                self.world.lines[at].set_losses(losses[0], losses[1]);
                "requests and answers lost"
            }
            8..14 => {
                self.heal();
                "lines healed"
            }
            14..16 => {
                self.regions[at].life().crash_before_recording();
                "sender dies before it records what it has sent"
            }
            16..24 => {
                self.run_lifecycle(at).await;
                "lifecycle rules act"
            }
            24..27 => {
                self.regions[at].edit_rule(|rule| rule.priority += 1).await;
                "rule edited"
            }
            27..31 => {
                self.regions[at].edit_rule(|rule| rule.is_enabled = !rule.is_enabled).await;
                "rule disabled or enabled"
            }
            31..34 => {
                self.settle().await;
                "regions compared"
            }
            34..37 => {
                self.world.sites[at].keep_copy();
                self.journal.note_backup(at, self.world.sites[at].now());
                "backup"
            }
            37 => {
                self.restore(at).await;
                "region restored"
            }
            38 => {
                self.recreate_bucket(at).await;
                "bucket recreated"
            }
            _ => {
                self.rebuild(at).await;
                "region rebuilt"
            }
        };

        self.world.trace.add(format_args!("{}: {name}", NAMES[at]));
        name
    }

    /// Ends all faults, waits until both regions have sent everything, and judges what they show.
    pub(super) async fn settle(&mut self) {
        if self.world.has_failed() {
            return;
        }

        self.heal();
        for region in &mut self.regions {
            if region.rule.as_ref().is_none_or(|rule| !rule.is_enabled) {
                region.edit_rule(|rule| rule.is_enabled = true).await;
            }
        }

        // A change that arrives may cause another in the opposite direction.
        for _ in 0..2 {
            let began = Instant::now();
            let until = self.world.sites[0].now();

            for (region, name) in self.regions.iter().zip(NAMES) {
                while let Some(link) = region.lagging_link(until).await {
                    if began.elapsed() > SETTLES_WITHIN {
                        return self
                            .world
                            .fail(format!("{name} has not sent everything: {link:?}"));
                    }
                    sleep(POLL).await;
                }
            }
        }

        let views = [self.regions[0].versions("").await, self.regions[1].versions("").await];
        let has_default_retention = self.regions[1].default_retention.is_some();
        for failure in self.journal.check(&views, has_default_retention) {
            self.world.fail(failure);
        }
        self.journal.note_replicated();
    }

    fn heal(&self) {
        self.world.lines.iter().for_each(|line| line.set_losses(0, 0));
    }

    async fn run_lifecycle(&mut self, at: usize) {
        for (key, what) in self.regions[at].run_lifecycle().await {
            if let Expiring::Noncurrent(id) | Expiring::Marker(id) = what {
                self.record(at, &key, Change::Expire(id));
            }
        }
    }

    async fn restore(&mut self, at: usize) {
        self.lose(at).await;
        self.world.sites[at].rollback();
        self.journal.note_restore(at, self.world.sites[at].now());

        self.regions[at].reload_rule().await;
        self.world.start_sender(at);
        self.some_requests(at).await;
    }

    async fn rebuild(&mut self, at: usize) {
        self.lose(at).await;
        let owner = self.world.sites[at].rebuild(at).await;

        self.world.start_sender(at);
        self.create_bucket(at, owner).await;
    }

    async fn recreate_bucket(&mut self, at: usize) {
        self.settle().await;
        self.world.lines.iter().for_each(|line| line.set_losses(1000, 0));
        self.regions[at].remove_rule().await;

        // Late requests have arrived by then, and COMPLIANCE retention has ended.
        sleep(2 * ROLLBACK_TAKES + Duration::from_millis(COMPLIANCE_MAX_MS)).await;

        let owner = self.regions[at].row().await.owner;
        for (key, versions) in self.regions[at].versions("").await {
            for entry in versions {
                self.remove(at, owner, &key, &entry).await;
            }
        }

        let path = &format!("/{BUCKET}");
        let delete = Call { user: OWNER, method: "DELETE", path, query: "", body: "".into() };
        let answer = delete.send(&self.regions[at].life().service).await;
        if !answer.status().is_success() {
            return self.world.fail(format!("{} keeps its empty bucket: {answer:?}", NAMES[at]));
        }
        self.create_bucket(at, owner).await;
    }

    async fn remove(&self, at: usize, owner: UserId, key: &str, entry: &VersionEntry) {
        if let VersionEntry::Object(version) = entry
            && version.attributes.guards.legal_hold
        {
            self.guard(at, key, version.id, Guard::LegalHold(false)).await;
        }

        let version = Some(entry.selector());
        let remove = |target| Operation::DeleteVersion {
            delete: DeleteVersion { target, owner, version, condition: Preconditions::default() },
            mode: DeleteMode::Governed,
        };
        self.regions[at].commit(key, remove).await;
    }

    /// Clients write to the new bucket before it has a rule.
    async fn create_bucket(&mut self, at: usize, owner: UserId) {
        let region = &mut self.regions[at];
        region.bucket = site::create_bucket(&region.proposer(), owner).await;
        region.rule = None;
        region.enable_locks().await;

        let now = self.world.sites[at].now();
        self.journal.note_new_bucket(at, now);
        self.world.sites[at].keep_copy();

        self.some_requests(at).await;
        self.regions[at].edit_rule(|_| {}).await;
    }

    /// Ends a region, which may not have replicated its last changes.
    async fn lose(&mut self, at: usize) {
        self.settle().await;
        self.some_requests(at).await;

        self.regions[at].life().end();
        self.journal.note_loss(at);
        sleep(ROLLBACK_TAKES).await;
    }

    async fn some_requests(&mut self, at: usize) {
        for _ in 0..self.dice.between(0, UNREPLICATED_MAX) {
            self.request(at).await;
            sleep(self.dice.ms(1, 150)).await;
        }
    }
}
