//! Moves between tiers: in random sequences against the model, and the cost of moving a large
//! object.

use std::collections::BTreeSet;

use crate::command::{ConfigureTiering, MoveBlobs, MovedBlob, Operation, SendToTier, Target};
use crate::id::{BackendId, BlobKey, VersionId};
use crate::object::selector::VersionSelector;
use crate::object::{Blob, Location, PARTS_PER_ROW, TierAssignment};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BackendState, TransitionTotals, Versioning};
use crate::state::tests::model::{Entry, Model};
use crate::state::tests::script::{BACKEND, SECOND, Script};
use crate::state::tests::shard::{BUCKET, Shard};
use crate::state::{invariants, underway, version};

impl Model {
    /// Ends the transition of a version.
    pub fn forget_transition(&mut self, version: VersionId) {
        if let Some((_, number)) = self.tiered.get(&version) {
            self.moving.remove(number);
        }
    }

    pub fn send_to_tier(
        &mut self,
        id: VersionId,
        send: &SendToTier,
    ) -> Result<Response, Rejection> {
        self.bucket(&send.target, false)?;
        let is_it = |entry: &Entry| entry.id == send.version && entry.object.is_some();
        if !self.entries(&send.target).iter().any(is_it) {
            return Err(Rejection::NoSuchVersion);
        }
        let former = self.tiered.get(&send.version).cloned();
        if former.as_ref().map(|(_, number)| *number) != send.after {
            return match former {
                Some((tier, transition)) if tier == send.tier => {
                    Ok(Response::SentToTier { transition })
                }
                _ => Err(Rejection::Superseded),
            };
        }
        self.forget_transition(send.version);
        let transition = id.index * 1024;
        self.tiered.insert(send.version, (send.tier.clone(), transition));
        self.moving.insert(transition, send.version);
        Ok(Response::SentToTier { transition })
    }

    pub fn move_blobs(&mut self, moved: &MoveBlobs) -> Result<Response, Rejection> {
        let new: Vec<Location> = moved.blobs.iter().flat_map(MovedBlob::new_copies).collect();
        if new.iter().any(|copy| self.blobs.contains_key(&copy.key)) {
            return Err(Rejection::Unknown);
        }
        for copy in &new {
            if self.lost.contains(&copy.backend) {
                return Err(Rejection::StaleConfig);
            }
            if !self.open_epochs.contains(&copy.key.epoch) {
                return Err(Rejection::EpochClosed);
            }
        }
        let outcome = self.moved(moved);
        if outcome.is_err() {
            new.iter().for_each(|copy| self.discard(copy.key));
        }
        outcome.map(|()| Response::Done)
    }

    fn moved(&mut self, moved: &MoveBlobs) -> Result<(), Rejection> {
        let version = *self.moving.get(&moved.transition).ok_or(Rejection::Superseded)?;
        let mut copies = moved.blobs.iter().flat_map(|one| &one.blob.copies);
        if copies.any(|copy| self.lost.contains(&copy.backend)) {
            return Err(Rejection::Superseded);
        }
        let keys = |copies: &[Location]| copies.iter().map(|copy| copy.key).collect::<Vec<_>>();
        let set = |keys: &[BlobKey]| keys.iter().copied().collect::<BTreeSet<_>>();
        let mut blobs = self.blobs_of(version).clone();
        for one in &moved.blobs {
            let part = blobs.get_mut(one.place as usize).ok_or(Rejection::Malformed)?;
            if set(part) != set(&keys(&one.from)) {
                return Err(Rejection::Superseded);
            }
            let (_, size, crc) = self.facts[&part[0]];
            if (size, crc) != (one.blob.size_bytes, one.blob.crc64nvme) {
                return Err(Rejection::BadDigest);
            }
            let backends: BTreeSet<_> = one.blob.copies.iter().map(|copy| copy.backend).collect();
            if backends.is_empty() || backends.len() != one.blob.copies.len() {
                return Err(Rejection::Malformed);
            }
            *part = keys(&one.blob.copies);
        }
        *self.blobs_of(version) = blobs;
        for one in &moved.blobs {
            for copy in one.new_copies() {
                self.live(&Blob { copies: vec![copy], ..one.blob.clone() });
            }
            one.former_copies().for_each(|copy| self.release(copy.key));
        }
        if moved.finished {
            self.moving.remove(&moved.transition);
        }
        Ok(())
    }

    fn blobs_of(&mut self, version: VersionId) -> &mut Vec<Vec<BlobKey>> {
        let buckets = self.buckets.values_mut().flat_map(|bucket| bucket.keys.values_mut());
        let found = buckets.flatten().find(|entry| entry.id == version);
        &mut found.and_then(|entry| entry.object.as_mut()).expect("it is on its way").blobs
    }
}

impl Script {
    /// Starts a transition as an operator does, or moves blobs as a worker does.
    pub fn tier(&mut self) {
        match self.random.one_in(3) {
            true => self.send_to_tier(),
            false => self.move_blobs(),
        }
    }

    fn send_to_tier(&mut self) {
        let mut all = Vec::new();
        for (bucket, row) in &self.model.buckets {
            for (key, entries) in &row.keys {
                let (bucket, bucket_generation) = (*bucket, row.generation);
                let target = Target { bucket, bucket_generation, key: key.clone() };
                all.extend(entries.iter().map(|entry| (target.clone(), entry.id)));
            }
        }
        let Some((target, version)) = self.random.pick(&all).cloned() else {
            return;
        };
        let tier = ["warm", "cold"][self.random.below(2) as usize].to_owned();
        let after = self.model.tiered.get(&version).map(|(_, number)| *number);
        let after = if self.random.one_in(6) { Some(self.random.below(9) * 1024) } else { after };
        let send = SendToTier { target, version, tier, after, risk_nano_usd: None };
        self.client(Operation::SendToTier { send, rule: None });
    }

    fn move_blobs(&mut self) {
        let rows = underway::page(&self.one, 0, usize::MAX);
        let Some((transition, row)) = self.random.pick(&rows).cloned() else {
            return;
        };
        let found = version::by_id(&self.one, row.bucket, &row.key, row.version).unwrap();
        let mut blobs = Vec::new();
        for (place, blob) in (0u32..).zip(version::blobs(&self.one, &found)) {
            if self.random.one_in(5) {
                continue;
            }
            let mut from = blob.copies.clone();
            let mut copies: Vec<Location> = Vec::new();
            if self.random.one_in(5) {
                copies.push(from[0]);
            }
            for backend in [BACKEND, SECOND] {
                let is_free = copies.iter().all(|copy| copy.backend != backend);
                if (is_free || self.random.one_in(30)) && !self.random.one_in(3) {
                    copies.push(Location { backend, ..self.blob().copies[0] });
                }
            }
            if self.random.one_in(20) {
                from.pop();
            }
            let crc64nvme = blob.crc64nvme + u64::from(self.random.one_in(30));
            let blob = Blob { copies, crc64nvme, ..blob };
            blobs.push(MovedBlob { blob, from, place });
        }
        let finished = self.random.one_in(3);
        self.client(Operation::MoveBlobs {
            moved: MoveBlobs { transition, blobs, finished },
            archive: None,
        });
    }
}

const COLD: [BackendId; 2] = [BackendId(2), BackendId(3)];

impl Shard {
    fn send(
        &mut self,
        name: &str,
        tier: &str,
        after: Option<u64>,
        risk_nano_usd: Option<u64>,
    ) -> Response {
        let (target, version) = (self.target(name), self.head(name).id);
        let tier = tier.to_owned();
        let send = SendToTier { target, version, tier, after, risk_nano_usd };
        self.apply(Operation::SendToTier { send, rule: None })
    }

    /// Sends a version to a tier, and returns the transition.
    fn sent(&mut self, name: &str, tier: &str, after: Option<u64>) -> u64 {
        match self.send(name, tier, after, None) {
            Response::SentToTier { transition } => transition,
            other => panic!("{other:?}"),
        }
    }

    /// Moves of `count` blobs of a version, as a worker proposes them.
    fn moves(&mut self, name: &str, first: usize, count: usize) -> Vec<MovedBlob> {
        let version = self.head(name);
        let blobs = version::blobs(&self.tables, &version).into_iter().enumerate();
        let moves = blobs.skip(first).take(count).map(|(place, blob)| {
            let from = blob.copies.clone();
            let copies = COLD.map(|backend| Location { backend, ..self.blob().copies[0] }).to_vec();
            MovedBlob { blob: Blob { copies, ..blob }, from, place: place as u32 }
        });
        moves.collect()
    }
}

#[test]
fn an_object_of_ten_thousand_parts_moves_for_less_than_20_mb_of_rows() {
    const PARTS: u16 = 10_000;
    let mut shard = Shard::new(Versioning::Off);
    for backend in COLD {
        shard.backend(backend, BackendState::Active);
    }
    let name = "backups/2026/11/a-directory-with-a-name/the-archive-0001.tar";
    let upload = shard.upload(name, PARTS);
    assert!(matches!(shard.complete(name, upload, PARTS), Response::Put(_)));
    let transition = shard.sent(name, "cold", None);
    let mut written = 0;
    for first in (0..usize::from(PARTS)).step_by(PARTS_PER_ROW) {
        let blobs = shard.moves(name, first, PARTS_PER_ROW);
        let finished = first + blobs.len() == usize::from(PARTS);
        let moved = MoveBlobs { transition, blobs, finished };
        let (response, _, bytes) = shard.counted(Operation::MoveBlobs { moved, archive: None });
        assert_eq!(response, Response::Done);
        written += bytes;
    }
    assert!(written <= 20_000_000, "{written} bytes");
    let version = shard.head(name);
    let blobs = version::blobs(&shard.tables, &version);
    assert_eq!(blobs.len(), usize::from(PARTS));
    let is_cold = |blob: &Blob| blob.copies.iter().map(|copy| copy.backend).eq(COLD);
    assert!(blobs.iter().all(is_cold));
    assert_eq!(underway::totals(&shard.tables), TransitionTotals::default());
    assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
    shard.put(name);
    assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
}

#[test]
fn a_late_command_does_not_pass_after_hot_cold_hot() {
    let mut shard = Shard::new(Versioning::Off);
    shard.put("k");
    let first = shard.sent("k", "cold", None);
    assert_eq!(shard.sent("k", "cold", None), first, "the same once more");
    let second = shard.sent("k", "hot", Some(first));
    for after in [None, Some(first)] {
        let late = shard.send("k", "cold", after, None);
        assert_eq!(late, Response::Rejected(Rejection::Superseded));
    }
    let tiered = shard.head("k").tiered.unwrap();
    let sent = TierAssignment { tier: "hot".to_owned(), since: shard.now, transition: second };
    assert_eq!(tiered, sent);
    let of_the_first = MoveBlobs { transition: first, blobs: Vec::new(), finished: true };
    let late = shard.apply(Operation::MoveBlobs { moved: of_the_first, archive: None });
    assert_eq!(late, Response::Rejected(Rejection::Superseded));
    assert_eq!(underway::totals(&shard.tables).objects, 1);
}

#[test]
fn an_overwrite_or_a_delete_ends_a_transition() {
    let mut shard = Shard::new(Versioning::Enabled);
    shard.backend(COLD[0], BackendState::Active);
    shard.backend(COLD[1], BackendState::Active);
    shard.put("k");
    let transition = shard.sent("k", "cold", None);
    let blobs = shard.moves("k", 0, 1);
    let new: Vec<Location> = blobs[0].new_copies().collect();
    let delete = shard.delete("k", Some(VersionSelector::Id(shard.head("k").id)));
    assert!(matches!(shard.apply(delete), Response::Deleted(_)));
    let late = Operation::MoveBlobs {
        moved: MoveBlobs { transition, blobs, finished: true },
        archive: None,
    };
    assert_eq!(shard.apply(late), Response::Rejected(Rejection::Superseded));
    for copy in new {
        assert!(shard.is_known(copy), "it is garbage, and not forgotten");
    }
    assert_eq!(underway::page(&shard.tables, 0, 9), []);
    assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
}

#[test]
fn risk_that_was_taken_stays_spent() {
    let mut shard = Shard::new(Versioning::Off);
    let risky = |shard: &mut Shard, tier: &str, risk: u64| {
        shard.put("k");
        shard.send("k", tier, None, Some(risk))
    };
    let refused = Response::Rejected;
    assert_eq!(risky(&mut shard, "cold", 1), refused(Rejection::NotTiered), "nobody said so");
    let configure = |generation, live, allowed_nano_usd| {
        let (bucket, tiers) = (BUCKET, vec!["hot".to_owned(), "cold".to_owned()]);
        let row = ConfigureTiering { bucket, generation, live, tiers, allowed_nano_usd };
        Operation::ConfigureTiering(row)
    };
    shard.done(configure(1, false, 100));
    assert_eq!(risky(&mut shard, "cold", 1), refused(Rejection::NotTiered), "it is only watched");
    shard.done(configure(2, true, 100));
    assert_eq!(risky(&mut shard, "tape", 1), refused(Rejection::NotTiered));
    // Moving, deleting and writing an object again and again must not lose without limit.
    for _ in 0..2 {
        assert!(matches!(risky(&mut shard, "cold", 50), Response::SentToTier { .. }));
    }
    assert_eq!(risky(&mut shard, "cold", 1), refused(Rejection::OverBudget));
    shard.done(configure(2, true, 40));
    shard.done(configure(1, true, 900));
    assert_eq!(risky(&mut shard, "cold", 1), refused(Rejection::OverBudget), "late pushes");
    shard.done(configure(2, true, 110));
    assert_eq!(risky(&mut shard, "cold", 11), refused(Rejection::OverBudget));
    assert!(matches!(risky(&mut shard, "cold", 10), Response::SentToTier { .. }));
    let again = shard.send("k", "hot", None, None);
    assert!(matches!(again, Response::Rejected(_)), "it was sent since");
    shard.done(configure(3, true, 5));
    assert_eq!(risky(&mut shard, "cold", 1), refused(Rejection::OverBudget), "less is allowed now");
    assert!(matches!(risky(&mut shard, "hot", 0), Response::SentToTier { .. }), "but the way back");
}
