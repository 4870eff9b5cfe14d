//! Compares a bucket with its destination at a third-party S3 service. For each key, the newest version that the rules
//! select is compared with a HEAD there, because that service's listings do not identify the replicated version. Keys
//! that exist only at the destination are ignored.

use futures::{StreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::ListedVersion;
use vaultaire_runtime::admin::{CompareRegionsResponse, DifferenceKind};
use vaultaire_storage::region::RegionError;
use vaultaire_storage::region::foreign::ForeignStore;
use vaultaire_storage::region::foreign::description::Standing;

use super::{Comparison, DIFFERENCES_MAX, Progress, difference, is_object};
use crate::regions::listing::{Cursor, Entry};

const HEADS_AT_ONCE: usize = 32;
/// A version can differ as a current object and in the history.
const VERSIONS_IN_ANSWER: usize = DIFFERENCES_MAX / 2;

impl Comparison<'_> {
    pub(super) async fn run_foreign(
        &self,
        store: &ForeignStore,
        progress: &Progress,
    ) -> Result<(), Error> {
        store.check_versioning(&self.far.name).await.map_err(|error| self.unmet(&error))?;
        let local = self.local_listing();
        let mut here = Cursor::new(&local);
        let mut asked_key = None;
        // The newest entry of the key that is being listed.
        let mut current: Option<ListedVersion> = None;
        loop {
            let versions = here.take(VERSIONS_IN_ANSWER).await?;
            let mut found = self.answer();

            let mut newest = Vec::new();
            for Entry { listed, is_undecryptable, .. } in versions {
                current.take_if(|current| current.key != listed.key);
                if current.is_none() && is_object(&listed) && !self.is_asked(&listed) {
                    found.objects.push(self.behind(&listed, false).await?);
                }
                let current = current.get_or_insert_with(|| listed.clone());

                if !self.is_asked(&listed) {
                    found.unasked += 1;
                } else if asked_key.as_ref() == Some(&listed.key) {
                    found.superseded += 1;
                } else {
                    asked_key = Some(listed.key.clone());
                    newest.push((listed, is_undecryptable, current.clone()));
                }
            }

            let asked =
                stream::iter(newest).map(|(listed, is_undecryptable, current)| async move {
                    (self.standing(store, &listed).await, listed, is_undecryptable, current)
                });
            let mut answers = asked.buffered(HEADS_AT_ONCE);
            while let Some((standing, listed, is_undecryptable, current)) = answers.next().await {
                let standing = standing?;
                if matches!(standing, Standing::Same) && is_undecryptable {
                    found.differences.push(difference(&listed, DifferenceKind::UndecryptableHere));
                    continue;
                }

                self.count_current(&standing, &listed, &current, &mut found).await?;
                self.count(standing, &listed, &mut found).await?;
            }
            if progress.send(Ok(found)).await.is_err() || here.has_ended() {
                return Ok(());
            }
        }
    }

    /// `listed` is the newest version that the rules select, and `current` the newest of all.
    async fn count_current(
        &self,
        standing: &Standing,
        listed: &ListedVersion,
        current: &ListedVersion,
        found: &mut CompareRegionsResponse,
    ) -> Result<(), Error> {
        let is_same = matches!(standing, Standing::Same | Standing::Itself);
        if listed.entry.id() != current.entry.id() {
            // An object that no rule selects was counted when it was listed.
            if !is_object(current) && (is_object(listed) || !is_same) {
                found.objects.push(self.behind(current, true).await?);
            }
        } else if is_same {
            found.equal_objects += u64::from(is_object(current));
        } else if matches!(standing, Standing::Behind) {
            found.objects.push(self.behind(current, false).await?);
        } else {
            found.objects.push(difference(current, DifferenceKind::NewerThere));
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
            // The service cannot store a key of this form.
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
        found.differences.push(difference(listed, kind));
        Ok(())
    }

    fn unmet(&self, error: &RegionError) -> Error {
        Error::Unmet(format!("{} {error}", self.remote))
    }
}
