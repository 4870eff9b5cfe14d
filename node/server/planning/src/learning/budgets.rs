//! Distributes a bucket's risk budget, the limit on what its planned moves may lose, to the shards as their moves need
//! it. Each shard enforces its own share, and the shares together never exceed the budget.

use std::collections::BTreeMap;

use vaultaire_proto::GroupId;

/// A shard's share of a budget, in nano-dollars.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    pub risked: u64,
    pub allowed: u64,
}

/// The budget of a bucket: the undistributed remainder, and the shares.
#[derive(Debug)]
pub struct Budget {
    left: u64,
    pub shares: BTreeMap<GroupId, Share>,
}

impl Budget {
    pub fn new(total: u64, shares: BTreeMap<GroupId, Share>) -> Self {
        let reserved = |share: &Share| share.allowed.max(share.risked);
        let reserved = shares.values().map(reserved).fold(0, u64::saturating_add);
        Self { left: total.saturating_sub(reserved), shares }
    }

    /// Reserves the risk of a move in a shard. Returns false if the budget has no room for it.
    pub fn take(&mut self, shard: GroupId, risk: u64) -> bool {
        let share = self.shares.entry(shard).or_default();
        let missing = risk.saturating_sub(share.allowed.saturating_sub(share.risked));
        if missing > self.left {
            return false;
        }
        self.left -= missing;
        if missing > 0 {
            share.allowed = share.allowed.max(share.risked).saturating_add(missing);
        }
        share.risked = share.risked.saturating_add(risk);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_get_what_their_moves_need_and_no_more_than_there_is() {
        let share = |risked, allowed| Share { risked, allowed };
        let shares = [(GroupId(1), share(10, 30)), (GroupId(2), share(20, 5))];
        let mut budget = Budget::new(100, shares.into());
        // Fifty are left, as the second shard has risked more than it is allowed now.
        assert!(budget.take(GroupId(1), 20));
        assert!(budget.take(GroupId(2), 40));
        assert!(!budget.take(GroupId(3), 11));
        assert!(budget.take(GroupId(3), 10));
        assert!(budget.take(GroupId(2), 0), "coming back risks nothing");
        assert!(!budget.take(GroupId(1), 1));
        let wanted = [(1, share(30, 30)), (2, share(60, 60)), (3, share(10, 10))];
        assert_eq!(budget.shares, wanted.map(|(shard, share)| (GroupId(shard), share)).into());
    }
}
