//! Chooses the backends for a blob that moves to another tier, with all its copies at once. The tier must span as
//! many disks, nodes and failure domains as the blob's current copies do, and as the tier of new objects does.

use vaultaire_proto::BackendId;
use vaultaire_proto::row::CopyPolicy;

use super::order::preferred;
use super::safety::{Safety, offered, safety_of, spread_out};
use super::{Accepts, Candidate, Health, written};

/// Why a blob cannot move to a tier.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    #[error("there is no tier {tier}; the tiers are the backend names: {known}")]
    Unknown { tier: String, known: String },
    #[error(
        "no backend named {tier} accepts data: they are drained or removed, or their nodes are \
         leaving; add one, or reactivate one with `vaultaire backend activate`"
    )]
    Closed { tier: String },
    #[error(
        "tier {tier} has room for {found} copies on different nodes or disks (in as many failure \
         domains as the bucket requires), and its objects have {wanted}: add {tier} to more nodes \
         or disks, or let the bucket have fewer copies with `vaultaire bucket copies`"
    )]
    Unsafe { tier: String, wanted: usize, found: usize },
    #[error(
        "only {answering} of the {wanted} backends that tier {tier} needs answer and have room: \
         `vaultaire backend list` shows what is wrong with the others; try again when they are \
         healthy"
    )]
    Away { tier: String, wanted: usize, answering: usize },
}

/// Chooses the backends that are to hold the blob. Those that have a copy already keep it.
pub fn choose(
    candidates: &[Candidate],
    (tier, pool): (&str, usize),
    held: &[BackendId],
    copies: CopyPolicy,
    health: impl Fn(BackendId) -> Health,
    seed: usize,
) -> Result<Vec<BackendId>, TierError> {
    let tier = || tier.to_owned();
    let is_open = |one: &&Candidate| one.pool == pool && one.takes != Accepts::Nothing;
    let members: Vec<Candidate> = candidates.iter().filter(is_open).copied().collect();
    if members.is_empty() {
        return Err(TierError::Closed { tier: tier() });
    }

    let has = safety_of(&members, copies);
    let new = safety_of_new_objects(candidates, copies);
    let there = safety_of_disks(candidates, held, copies);
    let nodes = new.nodes.max(there.nodes);
    if has.nodes < nodes || has.domains < new.domains.max(there.domains) {
        let found = has.nodes.min(has.domains);
        return Err(TierError::Unsafe { tier: tier(), wanted: nodes, found });
    }
    // Further directories of a device are no redundancy that the tier would have to match.
    let devices = new.devices.max(there.devices);
    if has.devices < devices {
        return Err(TierError::Unsafe { tier: tier(), wanted: devices, found: has.devices });
    }

    let needed = offered(&members, copies);
    let has_one = |one: &Candidate| held.contains(&one.backend);
    let (mut kept, others): (Vec<Candidate>, Vec<Candidate>) =
        members.iter().copied().partition(has_one);

    // The copies to be removed may be replacements that repair has made for these, so only healthy ones are kept.
    if held.len() > kept.len().min(needed.copies) {
        kept.retain(|one| {
            health(one.backend).is_reachable() && health(one.backend) != Health::Failing
        });
    }

    let well = others.into_iter().filter(|one| health(one.backend) == Health::Well);
    let ordered: Vec<Candidate> = kept.into_iter().chain(preferred(well, seed)).collect();
    let chosen = spread_out(&ordered, copies.failure_domain, needed);
    if !offered(&chosen, copies).covers(needed) {
        let wanted = needed.copies;
        return Err(TierError::Away { tier: tier(), wanted, answering: chosen.len() });
    }
    Ok(chosen.iter().map(|one| one.backend).collect())
}

/// Whether the disks that hold a blob span fewer disks or failure domains than those of a new object would.
pub fn is_less_safe_than_new(
    candidates: &[Candidate],
    held: &[BackendId],
    copies: CopyPolicy,
) -> bool {
    let is_cloud = |one: &Candidate| one.home.is_none();
    let first = written(candidates).min_by_key(|one| one.pool);
    if first.as_ref().is_none_or(is_cloud)
        || candidates.iter().any(|one| is_cloud(one) && held.contains(&one.backend))
    {
        return false;
    }

    let has = safety_of_disks(candidates, held, copies);
    let new = safety_of_new_objects(candidates, copies);
    has.devices < new.devices || has.nodes < new.nodes || has.domains < new.domains
}

/// The safety of the disks that hold the blob now. A pool being drained may offer less.
fn safety_of_disks(candidates: &[Candidate], held: &[BackendId], copies: CopyPolicy) -> Safety {
    let is_one = |one: &&Candidate| one.home.is_some() && held.contains(&one.backend);
    let disks: Vec<Candidate> = candidates.iter().filter(is_one).copied().collect();
    safety_of(&disks, copies)
}

/// The safety of the pool that new objects go to. No bucket is promised more.
fn safety_of_new_objects(candidates: &[Candidate], copies: CopyPolicy) -> Safety {
    let first = written(candidates).map(|one| one.pool).min();
    let members: Vec<Candidate> =
        written(candidates).filter(|one| Some(one.pool) == first).collect();
    safety_of(&members, copies)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use vaultaire_proto::NodeId;

    use super::super::{Disk, NodeLocation};
    use super::*;

    /// Pool 0 takes new objects. Node 0 stands for a store that every node can reach.
    fn backends(all: &[(usize, u64)]) -> Vec<Candidate> {
        let one = |(id, (pool, node)): (u32, &(usize, u64))| Candidate {
            backend: BackendId(id),
            pool: *pool,
            takes: if *pool == 0 { Accepts::NewObjects } else { Accepts::Copies },
            home: (*node > 0).then_some(NodeLocation { node: NodeId(*node), zone: 0, region: 0 }),
            local: false,
            disk: Disk::default(),
        };
        (1..).zip(all).map(one).collect()
    }

    fn chosen(all: &[(usize, u64)], pool: usize, held: &[u32]) -> Result<Vec<u32>, TierError> {
        let held: Vec<BackendId> = held.iter().copied().map(BackendId).collect();
        let well = |_| Health::Well;
        let ids = choose(&backends(all), ("cold", pool), &held, CopyPolicy::default(), well, 0)?;
        Ok(ids.into_iter().map(|id| id.0).collect())
    }

    #[test]
    fn a_copy_on_a_dead_disk_replaces_no_other() {
        let all = backends(&[(0, 1), (0, 2), (1, 1), (1, 2), (1, 3)]);
        let health = |id| if id == BackendId(3) { Health::Down } else { Health::Well };
        let chosen = |all: &[Candidate], held: [u32; 3]| {
            choose(all, ("cold", 1), &held.map(BackendId), CopyPolicy::default(), health, 0)
        };

        assert_eq!(chosen(&all, [3, 4, 5]), Ok(vec![BackendId(4), BackendId(5)]));
        assert!(matches!(chosen(&all[..4], [1, 3, 4]), Err(TierError::Away { .. })));
    }

    #[test]
    fn a_tier_is_as_safe_as_the_place_of_new_objects_or_refused() {
        let three = [(0, 1), (0, 2), (0, 3)];
        let with = |cold: &[(usize, u64)]| [&three, cold].concat();
        assert_eq!(chosen(&with(&[(1, 1), (1, 2)]), 1, &[1, 2]), Ok(vec![4, 5]));
        assert_eq!(chosen(&with(&[(1, 0)]), 1, &[1, 2]), Ok(vec![4]), "a store needs one");
        let alone = chosen(&with(&[(1, 1)]), 1, &[1, 2]).unwrap_err();
        assert_eq!(alone, TierError::Unsafe { tier: "cold".to_owned(), wanted: 2, found: 1 });
        assert_eq!(chosen(&[(0, 1), (1, 1)], 1, &[1]), Ok(vec![2]), "one node has one copy of all");
        assert_eq!(chosen(&[(0, 1), (1, 0)], 0, &[2]), Ok(vec![1]), "and can take them back");
        assert!(matches!(chosen(&three, 1, &[1]), Err(TierError::Closed { .. })));
    }

    #[test]
    fn a_pool_that_is_drained_makes_no_other_one_safe() {
        let mut all = backends(&[(0, 1), (0, 2), (1, 1)]);
        all[0].takes = Accepts::Nothing;
        all[1].takes = Accepts::Nothing;
        let choose = |held: &[BackendId]| {
            choose(&all, ("cold", 1), held, CopyPolicy::default(), |_| Health::Well, 0)
        };
        let both = [BackendId(1), BackendId(2)];
        assert!(matches!(choose(&both), Err(TierError::Unsafe { wanted: 2, found: 1, .. })));
        assert_eq!(choose(&both[..1]), Ok(vec![BackendId(3)]));
    }

    #[test]
    fn one_that_is_away_is_waited_for() {
        let all = backends(&[(0, 1), (0, 2), (1, 1), (1, 2)]);
        let health = |id| if id == BackendId(4) { Health::Suspect } else { Health::Well };
        let choose =
            |held: &[BackendId]| choose(&all, ("cold", 1), held, CopyPolicy::default(), health, 0);
        assert!(matches!(choose(&[BackendId(1)]), Err(TierError::Away { answering: 1, .. })));
        let kept = [BackendId(1), BackendId(4)];
        assert_eq!(choose(&kept), Ok(vec![BackendId(4), BackendId(3)]), "what it has, it keeps");
    }

    proptest! {
        /// From any set of copies, one move suffices, and the result is as safe as a new object.
        #[test]
        fn any_start_converges_in_one_move(
            all in proptest::collection::vec((0_usize..3, 0_u64..4), 1..9),
            held in proptest::collection::vec(0_usize..9, 0..4),
            count in 1_u32..4,
            seed in 0_usize..9,
        ) {
            // Backends of one name have one kind, so a pool is either a store or disks.
            let is_store = |pool| all.contains(&(pool, 0));
            let one = |(pool, node): &(usize, u64)| (*pool, if is_store(*pool) { 0 } else { *node });
            let all = backends(&all.iter().map(one).collect::<Vec<_>>());
            let held: Vec<BackendId> =
                held.iter().filter_map(|at| all.get(*at)).map(|one| one.backend).collect();
            let copies = CopyPolicy { count, ..CopyPolicy::default() };
            let well = |_| Health::Well;
            let go = |held: &[BackendId]| choose(&all, ("t", 1), held, copies, well, seed);
            if let Ok(first) = go(&held) {
                let members: Vec<Candidate> =
                    all.iter().filter(|one| first.contains(&one.backend)).copied().collect();
                prop_assert!(members.iter().all(|one| one.pool == 1));
                prop_assert!(safety_of(&members, copies).covers(safety_of_new_objects(&all, copies)));
                let mut again = go(&first).unwrap();
                let mut first = first;
                again.sort();
                first.sort();
                prop_assert_eq!(again, first);
            }
        }
    }
}
