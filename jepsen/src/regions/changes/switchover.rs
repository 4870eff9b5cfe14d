//! Tries a switchover under load. Whenever the command succeeds, source and destination are compared
//! over S3, without the cluster's own comparison. A refusal is never a violation.

use std::cell::Cell;
use std::collections::BTreeSet;

use futures::future::{join_all, try_join_all};

use super::World;
use super::history::{BUCKETS, Class, Difference, Event, Switchover};
use crate::error::Error;
use crate::regions::region::name;

impl World {
    /// Only the source's clients work. The source first gets the writes of all other regions, so any
    /// difference afterwards is something that the destination lacks.
    pub(super) async fn try_switchover(
        &self,
        round: u32,
        (from, to): (usize, usize),
        timeout: &str,
    ) -> Result<(), Error> {
        let source = name(from);
        let destination = name(to);

        let only_source = ["--to", source.as_str()];
        let senders = self.others(from).flat_map(|other| BUCKETS.map(|bucket| (other, bucket)));
        let waits = senders.map(|(other, bucket)| self.wait(other, bucket, &only_source));
        try_join_all(waits).await?;

        if self.are_sites {
            return self.try_site_switchover(round, (from, to), timeout).await;
        }

        let has_ended = Cell::new(false);
        let switch = async |bucket: &'static str| {
            let command = ["replication", "switchover", bucket, "--to", &destination];
            let flags = ["--hold-until-cancel", "--timeout", timeout];
            let line = [&command[..], &flags].concat();
            let ended = self.regions[from].site.run_cli(0, &line).await;

            has_ended.set(true);
            ended
        };
        let commands = BUCKETS.map(&switch);
        let sources = [from];
        let is_over = || has_ended.get();
        let (ended, ()) =
            tokio::join!(join_all(commands), self.load_until(round, &sources, &is_over));

        for (bucket, ended) in BUCKETS.into_iter().zip(ended) {
            match ended {
                Ok(_) => self.compare(round, (from, to), bucket).await?,
                Err(error) => self.note(&error.to_string()),
            }
            self.regions[from].insist(&["replication", "switchover", bucket, "--cancel"]).await?;
        }
        Ok(())
    }

    async fn try_site_switchover(
        &self,
        round: u32,
        (from, to): (usize, usize),
        timeout: &str,
    ) -> Result<(), Error> {
        let destination = name(to);
        let has_ended = Cell::new(false);
        let switch = async {
            let line = ["site", "switchover", "--to", &destination, "--timeout", timeout];
            let ended = self.regions[from].site.run_cli(0, &line).await;

            has_ended.set(true);
            ended
        };

        let sources = [from];
        let is_over = || has_ended.get();
        if let (Err(error), ()) = tokio::join!(switch, self.load_until(round, &sources, &is_over)) {
            self.note(&error.to_string());
            return Ok(());
        }

        for bucket in BUCKETS {
            self.compare(round, (from, to), bucket).await?;
        }
        self.regions[from].insist(&["site", "switchover", "--cancel"]).await
    }

    /// Compares the current version of every key, and also data, tags and locks of this round's keys.
    async fn compare(
        &self,
        round: u32,
        (from, to): (usize, usize),
        bucket: &str,
    ) -> Result<(), Error> {
        let at_ns = self.now_ns();
        let mut compared = BTreeSet::new();
        let mut read = BTreeSet::new();

        for class in Class::ALL.into_iter().filter(|class| class.bucket() == bucket) {
            // The destination is read first, since it may still be receiving what it lacks.
            let there = self.current_versions(to, class).await?;
            let here = self.current_versions(from, class).await?;
            let keys: BTreeSet<_> = here.union(&there).map(|(key, _)| key.clone()).collect();
            let of_round = class.prefix_in(round);

            read.extend(here.symmetric_difference(&there).map(|(key, _)| key.clone()));
            read.extend(keys.iter().filter(|key| key.starts_with(&of_round)).cloned());
            compared.extend(keys);
        }

        let there = self.objects(to, &read).await?;
        let here = self.objects(from, &read).await?;
        let differences = here
            .into_iter()
            .zip(there.into_values())
            .map(|((key, source), destination)| Difference { key, source, destination })
            .filter(|both| both.source != both.destination)
            .collect();

        let keys_compared = compared.len();
        self.record(Event::Switchover(Switchover { from, to, at_ns, keys_compared, differences }));
        Ok(())
    }

    /// Keys with their version IDs.
    async fn current_versions(
        &self,
        region: usize,
        class: Class,
    ) -> Result<BTreeSet<(String, String)>, Error> {
        let latest = self.latest(region, class).await?.into_iter();

        Ok(latest.filter(|line| line.etag.is_some()).map(|line| (line.key, line.version)).collect())
    }
}
