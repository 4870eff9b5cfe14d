//! Caches access key and bucket rows until the control group changes. Every S3 request reads them, and they
//! rarely change. A cached read still passes the read barrier, so it stays linearizable.

use std::hash::Hash;

use quick_cache::sync::Cache;
use vaultaire_proto::state::query::answer;
use vaultaire_proto::{Answer, BucketName, Query};

use crate::tables::table::Table;

/// The limit for each kind. Only existing rows are cached, so requests for unknown names cannot evict them.
const ANSWERS_MAX: usize = 2048;

/// Answers with the revisions of the rows that they came from.
type Answers<K> = Cache<K, (u64, Box<Answer>)>;

#[derive(Debug)]
pub struct RecentAnswers {
    access_keys: Answers<String>,
    buckets: Answers<BucketName>,
}

impl Default for RecentAnswers {
    fn default() -> Self {
        Self { access_keys: Cache::new(ANSWERS_MAX), buckets: Cache::new(ANSWERS_MAX) }
    }
}

impl RecentAnswers {
    /// What a view of the table would answer now.
    pub fn answer(&self, table: &Table, query: &Query) -> Answer {
        match query {
            Query::AccessKey(key) => recall(&self.access_keys, key, table, query),
            Query::Bucket(name) => recall(&self.buckets, name, table, query),
            _ => answer(&table.view(), query),
        }
    }
}

fn recall<K: Clone + Eq + Hash>(
    known: &Answers<K>,
    key: &K,
    table: &Table,
    query: &Query,
) -> Answer {
    // It is read before the view. If the rows change in between, this revision never comes again.
    let revision = table.revision();
    if let Some((_, kept)) = known.get(key).filter(|(of, _)| Some(*of) == revision) {
        return *kept;
    }
    let found = answer(&table.view(), query);
    if let (Some(revision), Answer::AccessKey(Some(_)) | Answer::Bucket(Some(_))) =
        (revision, &found)
    {
        known.insert(key.clone(), (revision, Box::new(found.clone())));
    }
    found
}
