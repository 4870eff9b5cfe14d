//! Finds keys whose newer write would become noncurrent if replication merged two buckets. That can happen because
//! version IDs without a timestamp sort below all IDs with one, whatever their age.

use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::id::order::TIME_MAX;
use vaultaire_proto::{ObjectKey, VersionId};

use super::listing::{Cursor, Listed, Listing};

const DURATION_MAX: Duration = Duration::from_secs(6 * 3600);

/// Compares the newest versions of all common keys. An error means that the order is unknown.
pub(crate) async fn first_misordered<V: Listed>(
    one: &dyn Listing<V>,
    other: &dyn Listing<V>,
) -> Result<Option<ObjectKey>, Error> {
    let before = |key: &ObjectKey| Some((key.clone(), VersionId::last_at(TIME_MAX)));
    let deadline = Instant::now() + DURATION_MAX;
    let mut one = Cursor::new(one);
    let mut other = Cursor::new(other);

    let mut position = None;
    while Instant::now() < deadline {
        let Some(own) = one.first_after(position).await? else { return Ok(None) };
        let Some(far) = other.first_after(before(own.key())).await? else { return Ok(None) };

        if far.key() != own.key() {
            position = before(far.key());
        } else if sinks_below(own, far) || sinks_below(far, own) {
            return Ok(Some(own.key().clone()));
        } else {
            position = Some((own.key().clone(), VersionId::default()));
        }
    }

    let hours = DURATION_MAX.as_secs() / 3600;
    Err(Error::Unmet(format!("the comparison has not ended within {hours} hours")))
}

fn sinks_below<V: Listed>(version: &V, other: &V) -> bool {
    version.id().time().is_none()
        && version.id() < other.id()
        && version.modified() > other.modified()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use async_trait::async_trait;
    use vaultaire_proto::TimeMs;
    use vaultaire_proto::site::call::DatedVersion;

    use super::*;
    use crate::regions::listing::{PAGE, Page, Position};

    #[async_trait]
    impl Listing<DatedVersion> for Vec<DatedVersion> {
        async fn page(&self, after: Position) -> Result<Page<DatedVersion>, Error> {
            let rest = &self[self.partition_point(|version| !version.is_after(&after))..];
            let versions = rest.iter().take(PAGE).cloned().collect();
            Ok(Page { versions, has_more: rest.len() > PAGE })
        }
    }

    fn bucket(numbers: impl Iterator<Item = u32>, id: VersionId, at: u64) -> Vec<DatedVersion> {
        let key = |number| ObjectKey::parse(&format!("{number:06}")).unwrap();
        numbers.map(|number| DatedVersion { key: key(number), id, modified: TimeMs(at) }).collect()
    }

    #[tokio::test]
    async fn the_last_common_key_of_large_buckets_is_compared() {
        let mut untimed = bucket(0..30_001, VersionId { generation: 1, index: 9, sub: 0 }, 10);
        let timed = bucket((0..40_000).step_by(3), VersionId::last_at(TimeMs(20)), 20);
        assert_eq!(first_misordered(&untimed, &timed).await.unwrap(), None);

        untimed[30_000].modified = TimeMs(30);
        let last = Some(untimed[30_000].key.clone());
        assert_eq!(first_misordered(&untimed, &timed).await.unwrap(), last);
        assert_eq!(first_misordered(&timed, &untimed).await.unwrap(), last);
    }
}
