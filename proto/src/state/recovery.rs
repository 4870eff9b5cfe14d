//! Begins a new generation of the catalog after a disaster, in which one node continues alone or from a backup. That
//! node may lack changes that the others have acknowledged, and the others may come back. To keep the two apart, each
//! generation takes its IDs from a separate range, and all earlier write epochs are closed.

use crate::id::NodeId;
use crate::level::REFILL_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::ClusterRow;
use crate::state::cluster_status;
use crate::state::context::{ApplyResult, Context};
use crate::state::{backend, bucket, epoch, key, member, reconciliation, remote, rows, tiering};

/// The number of generations that have their own range of IDs.
const GENERATIONS_MAX: u32 = 1 << 13;

/// Begins a generation in this group. A repeat changes nothing.
pub(crate) fn begin_generation(
    context: &mut Context<'_>,
    generation: u32,
    recovered_node: NodeId,
) -> ApplyResult {
    let row: ClusterRow =
        rows::get(context.tables, &key::cluster()).ok_or(Rejection::NotInitialised)?;
    if generation == row.generation {
        return Ok(Response::Done);
    }
    if generation < row.generation || generation > GENERATIONS_MAX {
        return Err(Rejection::Malformed);
    }
    if !context.group.is_shard() {
        member::keep_only(context, recovered_node)?;
        bucket::renew(context);
        if cluster_status::get(context.tables).command_level >= REFILL_LEVEL {
            bucket::end_stale_reads(context);
        }
        backend::renew(context);
        tiering::renew(context);
        remote::pause_all(context);
        reconciliation::require(context);
    }
    epoch::close_all(context);
    rows::put(
        context.tables,
        key::cluster(),
        &ClusterRow { generation, recovered_node: Some(recovered_node), ..row },
    );
    Ok(Response::Done)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::wildcard_enum_match_arm, reason = "a test fails by panicking")]

    use crate::command::{NewBucket, Operation};
    use crate::id::{BackendId, BucketId, EpochId, NodeId, UserId};
    use crate::name::BucketName;
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::{BackendState, Bucket, EpochState, NodePhase, Versioning};
    use crate::state::key::{self, Prefix};
    use crate::state::tests::control::Control;
    use crate::state::tests::shard::Shard;
    use crate::state::{cluster_status, member, rows, version};

    const SECOND: Operation =
        Operation::BeginGeneration { generation: 2, recovered_node: NodeId(1) };

    fn bucket(control: &mut Control, owner: UserId, name: &str) -> Bucket {
        let (name, region) = (BucketName::parse(name).unwrap(), String::new());
        match control.run(Operation::CreateBucket(NewBucket::plain(name, owner, region))) {
            Response::Bucket(row) => row,
            other => panic!("{other:?}"),
        }
    }

    fn disk(control: &mut Control, node: NodeId) -> Response {
        let (name, kind, state) = ("hot".to_owned(), "disk".to_owned(), BackendState::Active);
        control.run(Operation::PutBackend { name, kind, state, node: Some(node) })
    }

    #[test]
    fn the_survivor_is_alone_and_nothing_new_can_be_mistaken_for_something_lost() {
        let mut control = Control::new();
        let alice = match control.run(Operation::CreateUser { name: "alice".to_owned() }) {
            Response::User(row) => row.id,
            other => panic!("{other:?}"),
        };
        let (two, before) = (control.member("two"), bucket(&mut control, alice, "before"));
        disk(&mut control, two);
        assert_eq!(control.run(SECOND), Response::Done);
        let members = member::all(&control.tables);
        let phases: Vec<NodePhase> = members.iter().map(|row| row.phase).collect();
        assert_eq!(phases, [NodePhase::Member, NodePhase::Removed]);
        let row: Bucket = rows::get(&control.tables, &key::bucket(before.id)).unwrap();
        assert!(!row.settled && row.generation > before.generation + 1_000_000);
        assert_eq!(control.run(SECOND), Response::Done, "a repeat changes nothing");
        assert_eq!(rows::get::<Bucket>(&control.tables, &key::bucket(before.id)).unwrap(), row);

        let after = bucket(&mut control, alice, "after");
        assert!(after.id > BucketId(before.id.0 + 1_000_000_000));
        let three = control.member("three");
        assert_eq!(three, NodeId(1001), "three nodes may have joined the others meanwhile");
        let Response::Backend(new) = disk(&mut control, three) else { panic!("no backend") };
        assert_eq!(new.id, BackendId(1001));
    }

    #[test]
    fn deletions_wait_for_an_operator() {
        let mut control = Control::new();
        control.run(SECOND);
        let resume = Operation::PauseDeletions { paused: false };
        assert_eq!(control.run(resume), Response::Rejected(Rejection::UnknownBytes));
        let since = |control: &Control| cluster_status::get(&control.tables).deletions_wait_since();
        assert!(since(&control).is_some());
        control.run(Operation::EndReconciliation);
        assert_eq!(since(&control), None);
        control.run(Operation::PauseDeletions { paused: true });
        control.run(Operation::BeginGeneration { generation: 3, recovered_node: NodeId(1) });
        control.run(Operation::EndReconciliation);
        assert!(since(&control).is_some(), "an operator has paused them too");
    }

    #[test]
    fn a_disk_follows_its_machine_only_if_the_former_node_was_removed() {
        let mut control = Control::new();
        let two = control.member("two");
        let Response::Backend(row) = disk(&mut control, two) else { panic!("no backend") };
        let moved = |node| Operation::MoveBackend { backend: row.id, node };
        let refused = control.run(moved(NodeId(1)));
        assert_eq!(refused, Response::Rejected(Rejection::WrongBackendState));
        control.run(SECOND);
        let three = control.member("two");
        let Response::Backend(row) = control.run(moved(three)) else { panic!("not moved") };
        assert_eq!(row.node, Some(three));
        let again = control.run(moved(three));
        assert_eq!(again, Response::Backend(row));
    }

    #[test]
    fn what_was_written_for_the_former_generation_cannot_be_committed() {
        let mut shard = Shard::new(Versioning::Off);
        shard.put("before");
        let late = shard.put_of("late");
        shard.done(SECOND);
        let epochs: Vec<crate::row::Epoch> = rows::all(&shard.tables, &key::all(Prefix::Epoch));
        assert!(epochs.iter().all(|epoch| epoch.state != EpochState::Open));
        let refused = shard.apply(Operation::PutVersion(late));
        assert_eq!(refused, Response::Rejected(Rejection::EpochClosed));
        let head = version::head(
            &shard.tables,
            super::super::tests::shard::BUCKET,
            &shard.target("before").key,
        );
        assert!(head.is_some_and(|version| version.id.generation == 1));
        let adopt = |generation| Operation::AdoptEpoch {
            generation,
            node: NodeId(9),
            epoch: EpochId(7),
            is_forgotten: false,
        };
        shard.done(adopt(1));
        shard.done(adopt(1));
        let adopted = rows::get(&shard.tables, &key::epoch(1, NodeId(9), EpochId(7)));
        let adopted: crate::row::Epoch = adopted.unwrap();
        assert!(matches!(adopted.state, EpochState::Closed { .. }));
        assert_eq!(shard.apply(adopt(2)), Response::Rejected(Rejection::Malformed));
        let older = Operation::BeginGeneration { generation: 1, recovered_node: NodeId(1) };
        assert_eq!(shard.apply(older), Response::Rejected(Rejection::Malformed));
    }

    #[test]
    fn the_same_position_at_a_later_time_opens_another_epoch() {
        let [before, after_rollback] = [0, 1].map(|later_ms| {
            let mut shard = Shard::new(Versioning::Off);
            shard.done(Operation::TrackMoveSources);
            shard.now = shard.now.plus_ms(later_ms);
            shard.apply(Operation::OpenEpoch { node: NodeId(9), incarnation: 1 })
        });
        assert_ne!(before, after_rollback);
    }

    #[test]
    fn an_epoch_that_was_forgotten_is_never_opened_again() {
        let (mut shard, node) = (Shard::new(Versioning::Off), NodeId(9));
        let open =
            |shard: &mut Shard| match shard.apply(Operation::OpenEpoch { node, incarnation: 1 }) {
                Response::EpochOpened { epoch, .. } => epoch,
                other => panic!("an epoch is answered {other:?}"),
            };
        let (first, second) = (open(&mut shard), open(&mut shard));
        // This is the id that the command after the next one would give out.
        let epoch = EpochId(second.0 + 2 * (second.0 - first.0));
        shard.done(Operation::AdoptEpoch { generation: 1, node, epoch, is_forgotten: true });
        assert_eq!(open(&mut shard), EpochId(epoch.0 + 1));
        let adopted: crate::row::Epoch =
            rows::get(&shard.tables, &key::epoch(1, node, epoch)).unwrap();
        assert!(matches!(adopted.state, EpochState::Closed { .. }));
    }
}
