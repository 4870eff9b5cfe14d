//! Reads what the regions show to their clients. It only records: `judge` decides what is right.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};

use super::World;
use super::history::{Class, Event, Object, View};
use crate::error::Error;
use crate::regions::audit::{insist, unlisted};
use crate::regions::history::Listed;
use crate::regions::region::name;

const KEYS_AT_ONCE: usize = 16;

impl World {
    /// Records all keys with these prefixes, in every region.
    pub(super) async fn record_views(&self, prefixes: impl Into<Vec<String>>) -> Result<(), Error> {
        let prefixes = prefixes.into();
        let at_ns = self.now_ns();
        let views = try_join_all(self.all().map(|region| self.view(region, &prefixes))).await?;

        self.record(Event::Settled { at_ns, prefixes, views });
        Ok(())
    }

    async fn view(&self, region: usize, prefixes: &[String]) -> Result<View, Error> {
        let mut view = View::new();
        for prefix in prefixes {
            for line in self.list(region, prefix).await? {
                view.entry(line.key).or_default().listed.push(line.version);
            }
        }

        let keys = view.keys().cloned().collect();
        for (key, current) in self.objects(region, &keys).await? {
            view.entry(key).or_default().current = current;
        }
        Ok(view)
    }

    /// The current object of each key.
    pub(super) async fn objects(
        &self,
        region: usize,
        keys: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Option<Object>>, Error> {
        let reads = stream::iter(keys).map(|key| async move {
            let store = self.store(region, Class::of(key).bucket());

            match insist(|| store.object(key)).await {
                Ok(object) => Ok((key.clone(), object)),
                Err(outcome) => {
                    let what = format!("reading {key} in {}", name(region));
                    Err(Error::command(what, format!("{outcome:?}")))
                }
            }
        });

        reads.buffer_unordered(KEYS_AT_ONCE).try_collect().await
    }

    /// The latest version or delete marker of each key.
    pub(super) async fn latest(&self, region: usize, class: Class) -> Result<Vec<Listed>, Error> {
        let mut lines = self.list(region, class.prefix()).await?;

        lines.retain(|line| line.is_latest);
        Ok(lines)
    }

    async fn list(&self, region: usize, prefix: &str) -> Result<Vec<Listed>, Error> {
        let store = self.store(region, Class::of(prefix).bucket());

        insist(|| store.list(prefix)).await.map_err(unlisted(region))
    }
}
