//! Compares this machine's wall clock, by which request signatures are checked, with the voters' wall clocks.
//! The times in Raft messages exclude clock jumps. Only this direct comparison therefore shows whether one
//! machine is wrong, or whether all were paused together and then corrected.

use futures::future::join_all;
use vaultaire_proto::row::{NodePhase, NodeRole};
use vaultaire_proto::{Clock, TimeMs};

use super::about::NodeReporter;
use super::command_level;
use crate::peer::pool::PeerPool;
use crate::runtime::clock::SystemClock;
use crate::runtime::clock::difference::Difference;

/// How far this machine's clock is from what most voters' clocks say. `None`: too few of them agree.
pub async fn offset(pool: &PeerPool, about: &NodeReporter) -> Option<Difference> {
    let rows = pool.others().into_iter().chain([pool.node()]).filter_map(|node| pool.row(node));
    let voters = rows.filter(|row| row.role == NodeRole::Voter && row.phase != NodePhase::Removed);
    let answers = join_all(voters.map(|row| command_level::describe(pool, about, row.id))).await;
    let clocks: Vec<Option<TimeMs>> = answers
        .into_iter()
        .map(|answer| Some(TimeMs(answer.ok()?.clock_ms)).filter(|clock| *clock > TimeMs(0)))
        .collect();
    agreed(&clocks).map(|agreed| Difference::between(SystemClock.now(), agreed))
}

/// A time on which more than half of the voters agree. `None` stands for a voter that did not report its clock.
fn agreed(clocks: &[Option<TimeMs>]) -> Option<TimeMs> {
    let told = || clocks.iter().flatten().copied();
    told().find(|time| {
        let near = told().filter(|other| !Difference::between(*other, *time).is_large());
        near.count() > clocks.len() / 2
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_voters_says_which_clock_is_wrong() {
        let (right, near, far) =
            (Some(TimeMs(1_000)), Some(TimeMs(3_000)), Some(TimeMs(9_000_000)));
        assert_eq!(agreed(&[far, right, near]), right);
        assert_eq!(agreed(&[far, far, None]), far);
        assert_eq!(agreed(&[far, right, None]), None);
        assert_eq!(agreed(&[far, right]), None);
    }
}
