//! Builds the command that replaces a missing copy in the metadata with an identical blob that was found elsewhere,
//! perhaps in another tier. The caller must prove that the bytes are the same.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::MovedBlob;
use vaultaire_proto::command::placement::{NewCopies, PlacementChange, SetPlacement};
use vaultaire_proto::command::tiers::BackendTier;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::Tier;
use vaultaire_proto::{Catalog, Consistency};

pub async fn command(
    catalog: &dyn Catalog,
    blob: &Blob,
    missing: Location,
    found: Location,
) -> Result<SetPlacement, Error> {
    let (_, configured) = queries::tiers(catalog, Consistency::Linearizable).await?;

    let mut tiers = Vec::new();
    for backend in queries::backends(catalog, Consistency::Linearizable).await? {
        let tier = configured.iter().find(|tier| tier.name == backend.tier());
        let archive = tier.and_then(Tier::archive_class).map(str::to_owned);
        tiers.push(BackendTier { backend: backend.id, tier: backend.tier().to_owned(), archive });
    }

    // Within a tier that is not an archive, only the location changes, which older releases can apply too.
    let tier_of = |copy: &Location| tiers.iter().find(|tier| tier.backend == copy.backend);
    if let Some(from) = tier_of(&missing)
        && let Some(to) = tier_of(&found)
        && from.tier == to.tier
        && to.archive.is_none()
    {
        tiers.clear();
    }

    let changes = vec![PlacementChange::of(MovedBlob::new(blob, &[found], &[missing]))];
    Ok(SetPlacement { changes, new_copies: NewCopies::Found { tiers } })
}
