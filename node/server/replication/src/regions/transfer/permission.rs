//! Keeps a client's rule from copying what the bucket's owner may not read, or to where it may not write.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::{Consistency, ObjectKey};

use super::Transfer;
use crate::regions::board::Outcome;

impl Transfer {
    pub(super) async fn check_owner(
        &self,
        key: &ObjectKey,
        entry: Option<&VersionEntry>,
    ) -> Result<(), Outcome> {
        let catalog = self.proposer.catalog();
        let bucket = queries::bucket_by_id(catalog, Consistency::Stale, self.bucket).await?;
        let Some(bucket) = bucket.filter(|bucket| bucket.name != self.destination) else {
            return Ok(());
        };

        // Only the rules of clients have a document.
        let extras = queries::bucket_extras(catalog, Consistency::Stale, bucket.id).await?;
        let mut rules = extras.replication.rules.iter();
        if !rules.any(|rule| rule.link() == self.order.link && !rule.xml.is_empty()) {
            return Ok(());
        }

        match self.reader.missing_right(&bucket, &self.destination, key, entry).await {
            Ok(None) => Ok(()),
            Ok(Some(right)) => Err(Outcome::Refused(format!(
                "the rule needs {right} for the owner of {}; an operator's rule, from `vaultaire bucket replicate`, does not",
                bucket.name
            ))),
            Err(error) => Err(Outcome::Failed(error.message().to_owned())),
        }
    }
}
