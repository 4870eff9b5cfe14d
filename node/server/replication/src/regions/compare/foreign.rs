//! Compares with a foreign store: for each key, the newest version that the rules ask for with what HEAD shows
//! there. Its lists do not tell what an object is a copy of. Keys that only the store has are not looked at.

use futures::{StreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::ListedVersion;
use vaultaire_router::headers::version_text;
use vaultaire_runtime::admin::{CompareRegionsResponse, DifferenceKind, ReplicaDifference};
use vaultaire_storage::region::RegionError;
use vaultaire_storage::region::foreign::ForeignStore;
use vaultaire_storage::region::foreign::description::Standing;

use super::{Comparison, Progress, Side};

const HEADS_AT_ONCE: usize = 32;

impl Comparison<'_> {
    pub(super) async fn run_foreign(
        &self,
        store: &ForeignStore,
        progress: &Progress,
    ) -> Result<(), Error> {
        store.check_versioning(&self.far.name).await.map_err(|error| self.unmet(&error))?;
        let (mut here, mut last_key) = (Side::default(), None);
        while here.needs_page() {
            self.read_here(&mut here).await?;
            let mut found =
                CompareRegionsResponse { remote: self.remote.to_owned(), ..Default::default() };
            let mut newest = Vec::new();
            for listed in here.versions.drain(..) {
                if last_key.as_ref() != Some(&listed.key) && self.is_asked(&listed) {
                    last_key = Some(listed.key.clone());
                    newest.push(listed);
                } else {
                    found.unasked += 1;
                }
            }
            let asked = stream::iter(newest)
                .map(|listed| async move { (self.standing(store, &listed).await, listed) });
            let mut answers = asked.buffered(HEADS_AT_ONCE);
            while let Some((standing, listed)) = answers.next().await {
                self.count(standing?, &listed, &mut found).await?;
            }
            if progress.send(Ok(found)).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn standing(
        &self,
        store: &ForeignStore,
        ListedVersion { key, entry, .. }: &ListedVersion,
    ) -> Result<Standing, Error> {
        match async { store.key(&self.far.name, key).await?.head().await }.await {
            Ok(current) => Ok(Standing::of(current.as_ref(), entry)),
            // The store can have no such key.
            Err(RegionError::Refused { code, .. })
                if ["InvalidArgument", "XMinioInvalidObjectName"].contains(&code.as_str()) =>
            {
                Ok(Standing::of(None, entry))
            }
            Err(error) => Err(self.unmet(&error)),
        }
    }

    async fn count(
        &self,
        standing: Standing,
        listed: &ListedVersion,
        found: &mut CompareRegionsResponse,
    ) -> Result<(), Error> {
        let kind = match standing {
            Standing::Same | Standing::Itself => {
                found.equal += 1;
                return Ok(());
            }
            Standing::Behind if self.waits(listed).await? => {
                found.waiting += 1;
                return Ok(());
            }
            Standing::Behind => DifferenceKind::OnlyHere,
            Standing::Ahead | Standing::Overwritten => DifferenceKind::OnlyThere,
        };
        let version = version_text(listed.entry.null(), listed.entry.id());
        found.differences.push(ReplicaDifference {
            key: listed.key.to_string(),
            version,
            kind: kind.into(),
        });
        Ok(())
    }

    fn unmet(&self, error: &RegionError) -> Error {
        Error::Unmet(format!("{} {error}", self.remote))
    }
}
