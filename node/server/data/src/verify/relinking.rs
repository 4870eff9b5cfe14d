//! Relinks blobs that moved after the moment to which the catalog was restored: their rows name
//! copies that are gone, and the new copies have no rows.
//!
//! Each blob without a row ends as referenced, unreferenced or unexamined. It is unreferenced only if
//! it was shown to be none of the missing copies. `missing.rs` says what counts as evidence.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::MovedBlob;
use vaultaire_proto::command::placement::{NewCopies, PlacementChange, SetPlacement};
use vaultaire_proto::object::Location;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::BlobState;
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation, Response};
use vaultaire_router::salvage::examination::{Examination, Obstacle};
use vaultaire_runtime::admin::FindingKind;
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests, Sums};
use vaultaire_storage::pipeline::expand::expanded;

use crate::verify::missing::{Loss, MissingCopy};
use crate::verify::unknown_blob::UnknownBlob;
use crate::verify::{Verifier, relink};

const FRESH: Consistency = Consistency::Linearizable;

/// The most missing copies that one run remembers. The next run handles the others.
const MISSING_MAX: usize = 1_000_000;

/// The minimum that one read counts against `Options::cloud_read_bytes`.
const READ_BYTES_MIN: u64 = 4096;

const UNREAD: Obstacle =
    Obstacle::Undecided("it may be a missing copy, and only --read-clouds can tell");
const UNPROVED: Obstacle =
    Obstacle::Undecided("it resembles a missing copy, but its bytes do not prove that");
const NOT_PAUSED: Obstacle = Obstacle::Undecided(
    "it is a missing copy, but can be relinked only while deletions wait; after a rollback to a snapshot, run `vaultaire cluster declare-rollback`",
);

const REFUSED: Obstacle = Obstacle::Undecided(
    "it is a missing copy, but can be relinked only after a recovery and on an active backend",
);

/// The shard and the size, which all copies of a blob share and which a backend's listing shows.
type Likeness = (GroupId, u64);

/// The missing copies, and the blobs without a row that may match them.
#[derive(Debug, Default)]
pub(super) struct Relinking {
    pub lost_backends: BTreeSet<BackendId>,
    pub possible_duplicates: Vec<(UnknownBlob, Examination)>,
    missing: BTreeMap<Likeness, Vec<(Location, Loss)>>,
    missing_count: usize,
    unknown: BTreeMap<Likeness, Vec<UnknownBlob>>,
}

impl Relinking {
    /// Remembers a missing copy. Returns false if there are too many.
    pub fn misses(&mut self, copy: Location, size_bytes: u64, loss: Loss) -> bool {
        self.missing_count += 1;
        if !self.has_overflowed() {
            self.missing.entry((copy.key.shard, size_bytes)).or_default().push((copy, loss));
        }
        !self.has_overflowed()
    }

    /// Whether any blob may be a missing copy that is not remembered.
    pub fn has_overflowed(&self) -> bool {
        self.missing_count > MISSING_MAX
    }

    /// Remembers a blob without a row if it may be one of the missing copies. Returns false otherwise.
    pub fn finds(&mut self, unknown: &UnknownBlob) -> bool {
        let likeness = (unknown.location.key.shard, unknown.size_bytes);
        let is_like = self.missing.contains_key(&likeness);
        if is_like {
            self.unknown.entry(likeness).or_default().push(*unknown);
        }
        is_like
    }
}

/// The missing copies with the same shard and size.
#[derive(Default)]
struct Wanted {
    /// By checksum, since the parts of large objects all have one size.
    copies: BTreeMap<u64, Vec<MissingCopy>>,
    /// The former copies of blobs that were found in another tier. Their moves had released them.
    moved_away: BTreeSet<Location>,
    /// How many candidates claim to be each blob.
    claims: BTreeMap<Claim, usize>,
}

/// A checksum in `Wanted::copies`, and an index among the copies with that checksum.
type Position = (u64, usize);

impl Wanted {
    fn add(&mut self, copies: impl IntoIterator<Item = MissingCopy>) {
        for copy in copies {
            self.copies.entry(copy.blob.crc64nvme).or_default().push(copy);
        }
    }

    /// All copies, except those that the checksum in the label of a blob rules out.
    fn like(&self, examined: &Examination) -> Vec<(Position, &MissingCopy)> {
        let checksums = examined.crc64nvme().map_or(0..=u64::MAX, |known| known..=known);
        let groups = self.copies.range(checksums);
        let numbered = groups.flat_map(|(_, copies)| copies.iter().enumerate());
        numbered.map(|(index, copy)| ((copy.blob.crc64nvme, index), copy)).collect()
    }
}

/// The version or part, the checksum and the encryption salt that a blob claims to have.
type Claim = (String, Option<u64>, Option<[u8; 32]>);

fn claim(found: &Examination) -> Claim {
    let salt = found.header.as_ref().map(|header| header.salt);
    (found.attributes.version.clone(), found.crc64nvme(), salt)
}

enum Verdict {
    Referenced,
    Unreferenced,
    Unexamined(Obstacle),
}

impl Verifier {
    /// Relinks the blobs that are proven identical, and reports the rest as missing or unknown.
    pub(super) async fn relink_missing(&mut self) -> Result<(), Error> {
        let Some(relinking) = &mut self.relinking else { return Ok(()) };
        let missing = std::mem::take(&mut relinking.missing);
        let mut unknown = std::mem::take(&mut relinking.unknown);

        for (likeness, copies) in missing {
            if let Some(candidates) = unknown.remove(&likeness) {
                self.match_candidates(&copies, candidates).await?;
            }

            // The other losses were reported when they were found.
            for (copy, _) in copies.iter().filter(|(_, loss)| *loss == Loss::Absent) {
                let detail = format!("{} bytes expected, nothing found", likeness.1);
                self.report_if_live(FindingKind::Dangling, *copy, detail).await?;
            }
        }
        self.check_duplicates().await
    }

    /// Relinks each blob to one of these copies if it is proven identical, and reports it otherwise.
    pub(super) async fn relink_or_report(
        &mut self,
        blobs: Vec<(UnknownBlob, Examination)>,
        copies: Vec<MissingCopy>,
    ) -> Result<(), Error> {
        let mut wanted = Wanted::default();
        wanted.add(copies);

        for (unknown, mut examined) in blobs {
            match self.find_owner(&unknown, &examined, &mut wanted).await? {
                Verdict::Referenced => continue,
                Verdict::Unreferenced => {}
                Verdict::Unexamined(obstacle) => examined.obstacle = Some(obstacle),
            }
            self.report_unknown(unknown, examined).await?;
        }
        Ok(())
    }

    async fn match_candidates(
        &mut self,
        copies: &[(Location, Loss)],
        candidates: Vec<UnknownBlob>,
    ) -> Result<(), Error> {
        let mut wanted = Wanted::default();
        for (copy, loss) in copies {
            wanted.add(MissingCopy::describe(self.proposer.catalog(), *copy, *loss).await?);
        }

        let mut examinations = Vec::new();
        for candidate in candidates {
            let examined = self.examine(&candidate).await?;
            *wanted.claims.entry(claim(&examined)).or_default() += 1;
            examinations.push((candidate, examined));
        }

        for (candidate, mut examined) in examinations {
            match self.find_owner(&candidate, &examined, &mut wanted).await? {
                Verdict::Referenced => continue,
                Verdict::Unreferenced => {}
                Verdict::Unexamined(obstacle) => {
                    examined.obstacle.get_or_insert(obstacle);
                }
            }
            self.report_unless_duplicate(candidate, examined).await?;
        }

        // Otherwise repair would copy the blob back into the tier that it has left.
        for MissingCopy { copy, loss, .. } in wanted.copies.into_values().flatten() {
            if loss != Loss::Doubtful
                && wanted.moved_away.contains(&copy)
                && let Some(blob) =
                    queries::blob_of(self.proposer.catalog(), FRESH, copy.key.shard, copy).await?
            {
                let removal = PlacementChange::of(MovedBlob::new(&blob, &[], &[copy]));
                self.set_placement(copy, SetPlacement::written(removal)).await?;
            }
        }
        Ok(())
    }

    async fn find_owner(
        &mut self,
        unknown: &UnknownBlob,
        examined: &Examination,
        wanted: &mut Wanted,
    ) -> Result<Verdict, Error> {
        if planted::is(PlantedFault::MovedNotFound) {
            return Ok(Verdict::Unreferenced);
        }

        let owners = match self.prove(unknown, examined, wanted).await {
            Ok(owners) => owners,
            Err(obstacle) => return Ok(Verdict::Unexamined(obstacle)),
        };

        let mut verdict = Verdict::Unreferenced;
        for owner in owners {
            match self.relink(unknown, wanted, owner).await? {
                Verdict::Referenced => return Ok(Verdict::Referenced),
                Verdict::Unreferenced => {}
                unexamined @ Verdict::Unexamined(_) => verdict = unexamined,
            }
        }
        Ok(verdict)
    }

    /// The positions of the missing copies that have these bytes. Reads them only if it must.
    async fn prove(
        &mut self,
        unknown: &UnknownBlob,
        examined: &Examination,
        all: &Wanted,
    ) -> Result<Vec<Position>, Obstacle> {
        let (positions, wanted): (Vec<_>, Vec<_>) = all.like(examined).into_iter().unzip();
        let select = |accepts: &dyn Fn(&MissingCopy) -> bool| -> Vec<Position> {
            (0..wanted.len()).filter(|at| accepts(wanted[*at])).map(|at| positions[at]).collect()
        };
        let is_labelled = |missing: &MissingCopy| missing.is(examined) == Some(true);

        // Where there is a choice, a corrupt copy must not displace an intact one.
        let is_only = all.claims.get(&claim(examined)) == Some(&1);

        // A blob has at most one copy per backend, so on that backend the candidate can replace only the damaged copy.
        let meets_doubtful = wanted.iter().any(|one| {
            one.loss == Loss::Doubtful
                && one.copy.backend == unknown.location.backend
                && is_labelled(one)
        });

        let trusts_label = is_only && !meets_doubtful;
        let labelled =
            select(&|one| trusts_label && is_labelled(one) && one.loss != Loss::Doubtful);
        if !labelled.is_empty() || wanted.iter().all(|missing| missing.is(examined) == Some(false))
        {
            return Ok(labelled);
        }
        if matches!(examined.obstacle, Some(Obstacle::Archived)) {
            return Err(Obstacle::Archived);
        }

        let backend = self.registry.get(unknown.location.backend)?;
        if !backend.kind().is_of_node() && !self.options.reads_clouds {
            // An empty blob costs a request too.
            let left =
                self.options.cloud_read_bytes.checked_sub(unknown.size_bytes.max(READ_BYTES_MIN));
            let Some(left) = left else {
                self.summary.unread_bytes += unknown.size_bytes;
                return Err(UNREAD);
            };
            self.options.cloud_read_bytes = left;
        }

        let key = unknown.location.key.backend_key(self.proposer.catalog().cluster().cluster);
        let stored = sums_of(backend.get(&key, None).await?.stream).await?;
        let is_alike = |missing: &MissingCopy| {
            Some(missing.blob.crc64nvme) == stored.crc64nvme && missing.is(examined) != Some(false)
        };

        let mut content = stored;
        if wanted.iter().any(|missing| is_alike(missing) && missing.blob.compression.is_some()) {
            let bytes = backend.get(&key, None).await?.stream;
            content = sums_of(expanded(bytes, key.to_string()).await?).await?;
        }

        let has_md5 = |missing: &MissingCopy| [stored.md5, content.md5].contains(&missing.md5);
        let proved =
            select(&|missing| is_alike(missing) && (is_labelled(missing) || has_md5(missing)));
        let resembles = |missing: &MissingCopy| is_alike(missing) || is_labelled(missing);
        if proved.is_empty() && wanted.iter().copied().any(resembles) {
            return Err(UNPROVED);
        }
        Ok(proved)
    }

    /// Replaces the missing copy at this position with a blob that was proven identical.
    async fn relink(
        &mut self,
        unknown: &UnknownBlob,
        wanted: &mut Wanted,
        (checksum, at): Position,
    ) -> Result<Verdict, Error> {
        let catalog = self.proposer.catalog();
        let missing = wanted.copies[&checksum][at].copy;
        let Some(blob) = queries::blob_of(catalog, FRESH, missing.key.shard, missing).await? else {
            return Ok(Verdict::Unreferenced);
        };

        // A blob has at most one copy per backend. If its copy there is missing too, that copy is relinked separately.
        let is_there = |copy: &Location| copy.backend == unknown.location.backend;
        if blob.copies.iter().any(|copy| *copy != missing && is_there(copy)) {
            return Ok(Verdict::Unreferenced);
        }

        // Unless deletions are paused, a sweep may be deleting the blob.
        if queries::cluster_status(catalog, FRESH).await?.unreconciled_since.is_none() {
            return Ok(Verdict::Unexamined(NOT_PAUSED));
        }

        // A store that was rolled back has blobs again whose rows are spent. A shard relinks those only after this
        // command, which all its replicas must support.
        let row = queries::blob_row(catalog, FRESH, unknown.location.stored()).await?;
        if row.is_some_and(|row| row.state == BlobState::Spent) {
            self.commit(missing, Operation::TrackRetention).await?;
        }

        let command = relink::command(catalog, &blob, missing, unknown.location).await?;
        let has_moved =
            matches!(&command.new_copies, NewCopies::Found { tiers } if !tiers.is_empty());
        if !self.set_placement(missing, command).await? {
            return Ok(Verdict::Unexamined(REFUSED));
        }

        wanted.copies.entry(checksum).or_default().swap_remove(at);
        if has_moved {
            wanted.moved_away.extend(blob.copies);
        }
        let detail = format!("{} bytes were found here again", unknown.size_bytes);
        self.report_if_live(FindingKind::FoundAgain, unknown.location, detail).await?;
        Ok(Verdict::Referenced)
    }

    /// Returns whether the change succeeded.
    async fn set_placement(&self, copy: Location, set: SetPlacement) -> Result<bool, Error> {
        let Some(operation) = set.into_operations(self.proposer.catalog()).pop() else {
            return Ok(false);
        };
        Ok(self.commit(copy, operation).await? == Response::Done)
    }

    async fn report_if_live(
        &mut self,
        kind: FindingKind,
        copy: Location,
        detail: String,
    ) -> Result<(), Error> {
        let row = queries::blob_row(self.proposer.catalog(), FRESH, copy).await?;
        let Some(BlobState::Live(owner)) = row.map(|row| row.state) else { return Ok(()) };
        self.report_blob(kind, copy, Some(&owner), detail).await
    }
}

async fn sums_of(mut bytes: ByteStream) -> Result<Sums, StorageError> {
    let mut digests =
        Digests::new(Algorithms { md5: true, crc64nvme: true, ..Algorithms::default() });
    while let Some(chunk) = bytes.try_next().await? {
        digests.update(&chunk);
    }
    Ok(digests.finish())
}
