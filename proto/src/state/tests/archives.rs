//! Versions in archives: when they need a restore, and what becomes of it.

use proptest::collection::vec;
use proptest::prelude::*;

use crate::command::archives::{FinishRestore, RequestRestore};
use crate::command::tiers::{BackendTier, RelinkCopy};
use crate::command::{MoveBlobs, MovedBlob, Operation, SendToTier};
use crate::id::BackendId;
use crate::object::archived::{Restore, RestoreSpeed};
use crate::object::{Blob, INLINE_PARTS_MAX, Location};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BackendState, Versioning};
use crate::state::tests::shard::{BACKEND, NODE, Shard};
use crate::state::{invariants, restore, underway, version};
use crate::time::TimeMs;

const ARCHIVE: BackendId = BackendId(2);
const DAY_MS: u64 = 24 * 3600 * 1000;

impl Shard {
    /// Moves an object to a backend. A class means that it is an archive.
    fn move_to(&mut self, name: &str, backend: BackendId, class: Option<&str>) {
        let head = self.head(name);
        let send = SendToTier {
            target: self.target(name),
            version: head.id,
            tier: class.unwrap_or("hot").to_owned(),
            after: head.tiered.as_ref().map(|tiered| tiered.transition),
            risk_nano_usd: None,
        };
        let sent = self.apply(Operation::SendToTier { send, rule: None });
        let Response::SentToTier { transition } = sent else { panic!("{sent:?}") };
        let blob = version::blobs(&self.tables, &head).remove(0);
        let from = blob.copies.clone();
        let copies = vec![Location { backend, ..self.blob().copies[0] }];
        let blobs = vec![MovedBlob { blob: Blob { copies, ..blob }, from, place: 0 }];
        let moved = MoveBlobs { transition, blobs, finished: true };
        self.done(Operation::MoveBlobs { moved, archive: class.map(str::to_owned) });
    }

    /// The commands that relink each blob of an object to a copy that was found on a backend.
    fn find_on(&mut self, name: &str, backend: BackendId) -> Vec<Operation> {
        let archive = Some("GLACIER".to_owned());
        let tiers = vec![
            BackendTier { backend: BACKEND, tier: "hot".to_owned(), archive: None },
            BackendTier { backend: ARCHIVE, tier: "GLACIER".to_owned(), archive },
        ];

        let mut commands = Vec::new();
        for blob in version::blobs(&self.tables, &self.head(name)) {
            let found = self.copy_of(blob.copies[0], backend, true);
            commands.push(Operation::RelinkCopy(RelinkCopy { found, tiers: tiers.clone() }));
        }

        self.apply(Operation::CloseEpoch { generation: 1, node: NODE, epoch: self.epoch });
        commands
    }

    fn restore(&mut self, name: &str, days: u32, renews: bool) -> Response {
        self.apply(Operation::RequestRestore(self.restore_request(name, days, renews)))
    }

    fn restore_request(&self, name: &str, days: u32, renews: bool) -> RequestRestore {
        let (target, version) = (self.target(name), self.head(name).id);
        RequestRestore { target, version, days, speed: RestoreSpeed::Bulk, renews, replaces: None }
    }

    fn restored(&self, name: &str) -> Option<Restore> {
        self.head(name).archived.and_then(|archived| archived.restore)
    }

    /// Ends the oldest restore as a worker does.
    fn finish(&mut self) -> Option<FinishRestore> {
        let row = restore::underway(&self.tables, 0, 1).pop()?;
        let finish = FinishRestore { restore: row.number, until: self.now.plus_ms(DAY_MS) };
        self.done(Operation::FinishRestore(finish));
        Some(finish)
    }
}

fn shard() -> Shard {
    let mut shard = Shard::new(Versioning::Off);
    shard.backend(ARCHIVE, BackendState::Active);
    shard.put("k");
    shard
}

const REQUESTED: Response = Response::RestoreRequested { was_readable: false };
const RENEWED: Response = Response::RestoreRequested { was_readable: true };

#[test]
fn one_restore_serves_all_who_ask_until_its_copy_expires() {
    let mut shard = shard();
    assert_eq!(shard.restore("k", 1, true), Response::Rejected(Rejection::NotArchived));
    shard.move_to("k", ARCHIVE, Some("GLACIER"));
    assert_eq!(shard.head("k").archived.unwrap().storage_class, "GLACIER");
    assert_eq!(shard.restore("k", 1, false), REQUESTED);
    let first = shard.restored("k").unwrap();
    assert!(first.is_underway && !first.is_readable(shard.now));
    assert_eq!(shard.restore("k", 1, true), Response::Rejected(Rejection::RestoreUnderway));
    assert_eq!(shard.restore("k", 9, false), REQUESTED, "readers join it");
    assert_eq!(shard.restored("k"), Some(first));

    let finished = shard.finish().unwrap();
    assert!(shard.restored("k").unwrap().is_readable(shard.now));
    assert_eq!(shard.restore("k", 1, false), RENEWED);
    assert_eq!(restore::underway(&shard.tables, 0, 9), [], "a reader renews nothing");
    assert_eq!(shard.restore("k", 5, true), RENEWED);
    assert!(shard.restored("k").unwrap().is_readable(shard.now), "also while it is renewed");
    let late = shard.apply(Operation::EndRestore(finished));
    assert_eq!(late, Response::Rejected(Rejection::NotDue));
    let renewed = shard.finish().unwrap();

    shard.now = finished.until.plus_ms(DAY_MS);
    let of_the_first = shard.apply(Operation::EndRestore(finished));
    assert_eq!(of_the_first, Response::Rejected(Rejection::Superseded));
    assert_eq!(restore::expired(&shard.tables, shard.now, 9).len(), 1);
    shard.done(Operation::EndRestore(renewed));
    assert_eq!(shard.restored("k"), None);
    assert_eq!(restore::expired(&shard.tables, TimeMs(u64::MAX), 9), []);
    assert_eq!(shard.restore("k", 1, true), REQUESTED);
}

#[test]
fn a_plan_renews_only_the_copy_that_it_has_seen() {
    let mut shard = shard();
    shard.move_to("k", ARCHIVE, Some("GLACIER"));
    let renew = |shard: &mut Shard, seen: FinishRestore| {
        let request = shard.restore_request("k", 3, true);
        let replaces = Some(seen.restore);
        shard.apply(Operation::RequestRestore(RequestRestore { replaces, ..request }))
    };
    let superseded = Response::Rejected(Rejection::Superseded);
    shard.restore("k", 1, false);
    let first = shard.finish().unwrap();
    assert_eq!(shard.restore("k", 90, true), RENEWED);
    assert_eq!(renew(&mut shard, first), superseded, "a client has asked for more since");
    assert_eq!(shard.restored("k").unwrap().days, 90);

    let second = shard.finish().unwrap();
    assert_eq!(renew(&mut shard, second), RENEWED);
    let third = shard.finish().unwrap();
    shard.now = third.until.plus_ms(1);
    assert_eq!(renew(&mut shard, third), superseded, "the copy has expired");
}

#[test]
fn what_leaves_the_archive_needs_no_restore() {
    let mut shard = shard();
    shard.move_to("k", ARCHIVE, Some("GLACIER"));
    shard.restore("k", 1, true);
    shard.finish();
    shard.move_to("k", BACKEND, None);
    assert_eq!(shard.head("k").archived, None);
    assert_eq!(restore::expired(&shard.tables, TimeMs(u64::MAX), 9), []);
    shard.move_to("k", ARCHIVE, Some("DEEP_ARCHIVE"));
    assert_eq!(shard.restored("k"), None, "the new copy is another one");
}

proptest! {
    #[test]
    fn rows_of_restores_always_fit_their_versions(steps in vec(0_u8..9, 1..60)) {
        let mut shard = shard();
        for step in steps {
            match step {
                0 => drop(shard.put("k")),
                1 => shard.move_to("k", ARCHIVE, Some("GLACIER")),
                2 => shard.move_to("k", BACKEND, None),
                3 => drop(shard.restore("k", 1, true)),
                4 => drop(shard.restore("k", 1, false)),
                5 => drop(shard.finish()),
                6 => shard.now = shard.now.plus_ms(DAY_MS / 2),
                7 => {
                    let delete = shard.delete("k", None);
                    shard.apply(delete);
                    shard.put("k");
                }
                _ => {
                    if let Some(row) = restore::expired(&shard.tables, shard.now, 1).pop() {
                        let until = row.until.unwrap();
                        let expired = FinishRestore { restore: row.number, until };
                        shard.done(Operation::EndRestore(expired));
                    }
                }
            }
            prop_assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
        }
    }
}

#[test]
fn a_relinked_version_is_archived_while_any_part_is() {
    for parts in [1, 3, INLINE_PARTS_MAX as u16 + 1] {
        let mut shard = shard();
        let upload = shard.upload("k", parts);
        shard.complete("k", upload, parts);

        for relink in shard.find_on("k", ARCHIVE) {
            shard.done(relink);
            assert_eq!(shard.head("k").tiered.unwrap().tier, "GLACIER");
            assert_eq!(shard.restored("k"), None, "no restore has covered this part");
            assert_eq!(shard.restore("k", 1, false), REQUESTED);
        }

        shard.backend(ARCHIVE, BackendState::Lost);
        for relink in shard.find_on("k", BACKEND) {
            assert!(shard.restored("k").is_some());
            shard.done(relink);
        }

        assert_eq!(shard.head("k").archived, None);
        assert_eq!(shard.head("k").tiered.unwrap().tier, "hot");
        assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
    }
}

#[test]
fn a_relink_ends_a_move_only_if_the_version_went_elsewhere() {
    for (tier, backend, left) in
        [("cold", BACKEND, 1), ("GLACIER", ARCHIVE, 1), ("cold", ARCHIVE, 0)]
    {
        let mut shard = shard();
        let send = SendToTier {
            target: shard.target("k"),
            version: shard.head("k").id,
            tier: tier.to_owned(),
            after: None,
            risk_nano_usd: None,
        };
        shard.apply(Operation::SendToTier { send, rule: None });

        let relink = shard.find_on("k", backend).remove(0);
        shard.done(relink);

        assert_eq!(underway::totals(&shard.tables).objects, left, "{tier} {backend}");
        assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
    }
}
