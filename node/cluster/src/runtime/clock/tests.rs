//! Tests of what the clock makes of wrong clocks, by hand and for any settings.

use proptest::prelude::*;

use super::*;

const START: u64 = 1_000_000_000;

const DAY: u64 = 86_400_000;

fn clocks() -> (Arc<SettableClock>, Arc<SettableClock>, Arc<NodeClock>) {
    clocks_at(START)
}

fn clocks_at(time: u64) -> (Arc<SettableClock>, Arc<SettableClock>, Arc<NodeClock>) {
    let (wall, steady) = (Arc::<SettableClock>::default(), Arc::<SettableClock>::default());
    wall.set(time);
    let clock = NodeClock::new(wall.clone(), steady.clone());
    (wall, steady, clock)
}

/// Makes nodes 1 (this one) to 3 the voters.
fn elect(clock: &NodeClock) {
    clock.set_voters(GroupId(1), [1, 2, 3].map(NodeId).into());
}

/// Records what the clocks of the other two voters say.
fn hear(clock: &NodeClock, second: u64, third: u64) {
    elect(clock);
    clock.record_clock(NodeId(2), TimeMs(second));
    clock.record_clock(NodeId(3), TimeMs(third));
}

#[test]
fn the_present_is_after_this_was_written_and_passes() {
    assert!(SystemClock.now() > TimeMs(1_760_000_000_000));
    let before = SteadyClock.now();
    std::thread::sleep(std::time::Duration::from_millis(5));
    assert!(SteadyClock.now() > before);
}

#[test]
fn time_passes_slowly_until_a_clock_that_was_set_back_has_caught_up() {
    let (wall, steady, clock) = clocks();
    assert_eq!(clock.now(), TimeMs(START));
    wall.set(START - 300_000);
    for passed in 0..=1000 {
        steady.set(passed);
        assert_eq!(clock.now(), TimeMs(START + passed / 2));
    }
    // The clock is corrected an hour later, which is not a jump.
    wall.set(START + 3_600_000);
    steady.set(3_600_000);
    assert_eq!(clock.now(), TimeMs(START + 3_600_000));
}

#[test]
fn a_jump_ahead_is_not_followed() {
    let (wall, steady, clock) = clocks();
    wall.set(START + JUMP_MAX_MS + 2);
    steady.set(1);
    assert_eq!(clock.now(), TimeMs(START + 1));
    wall.set(START + JUMP_MAX_MS + 1002);
    steady.set(1001);
    assert_eq!(clock.now(), TimeMs(START + 1001), "at the pace of time itself");
    wall.set(START + 2000);
    steady.set(2001);
    assert_eq!(clock.now(), TimeMs(START + 2000), "the clocks agree again");
    let restarted = NodeClock::new(wall.clone(), steady);
    wall.set(START + 2000 + JUMP_MAX_MS);
    assert_eq!(restarted.now(), TimeMs(START + 2000 + JUMP_MAX_MS), "small steps are");
}

#[test]
fn what_was_applied_is_the_past() {
    let (wall, _, clock) = clocks();
    clock.applied(TimeMs(START + DAY));
    assert_eq!(clock.now(), TimeMs(START + DAY));
    wall.set(START + 1);
    assert_eq!(clock.now(), TimeMs(START + DAY));
}

#[test]
fn time_passes_also_where_it_was_stamped_far_ahead() {
    let (wall, steady, clock) = clocks();
    clock.applied(TimeMs(START + 400 * DAY));
    for passed in 0..=1000 {
        steady.set(passed);
        wall.set(START + passed);
        hear(&clock, START + passed, START + passed);
        assert_eq!(clock.now(), TimeMs(START + 400 * DAY + passed / 2));
    }
}

#[test]
fn a_clock_that_most_voters_contradict_counts_for_nothing() {
    for wrong in [START + 400 * DAY, 0] {
        let (wall, steady, clock) = clocks_at(wrong);
        elect(&clock);
        assert_eq!(clock.now(), TimeMs(wrong), "nobody was heard");
        hear(&clock, START, START + 5);
        steady.set(1000);
        wall.set(wrong + 1000);
        assert!([START + 1000, START + 1005].contains(&clock.now().0), "{}", clock.now());
        assert_eq!(clock.own(), TimeMs(wrong + 1000), "others are told no hearsay");
        let off = clock.differences(NodeId(1), 2000).into_iter();
        let off: Vec<_> = off.filter(|(_, off)| off.is_large()).collect();
        assert!(matches!(off[..], [(NodeId(1), _)]), "{off:?}");
        assert!(clock.own_offset().is_some());
        clock.record_clock(NodeId(3), TimeMs(START + DAY));
        assert_eq!(clock.own_offset(), None, "three clocks, three times");
    }
}

#[test]
fn one_voice_of_two_is_no_majority_so_the_earlier_clock_counts() {
    let (_, _, clock) = clocks();
    elect(&clock);
    clock.record_clock(NodeId(2), TimeMs(START + 400 * DAY));
    assert_eq!(clock.now(), TimeMs(START));
    clock.record_clock(NodeId(2), TimeMs(START - DAY));
    clock.applied(TimeMs(START - 7));
    assert_eq!(clock.now(), TimeMs(START - 7), "no entry is stamped before another");
}

#[test]
fn clocks_that_differ_a_little_are_right() {
    let (_, _, clock) = clocks();
    hear(&clock, START - OFF_MAX_MS, START - OFF_MAX_MS);
    assert_eq!(clock.now(), TimeMs(START));
}

#[test]
fn a_release_that_does_not_tell_its_clock_has_no_say() {
    let (_, _, clock) = clocks();
    hear(&clock, 0, 0);
    assert_eq!(clock.now(), TimeMs(START));
    clock.record_clock(NodeId(3), TimeMs(START - DAY));
    assert_eq!(clock.now(), TimeMs(START - DAY), "one of two is no majority");
}

#[test]
fn a_jump_that_makes_a_clock_right_is_followed() {
    let (wall, _, clock) = clocks();
    hear(&clock, START + DAY, START + DAY);
    wall.set(START + DAY + 1);
    assert_eq!(clock.own(), TimeMs(START + DAY + 1));
    // A machine without a battery hears of the time after its start, without other voters.
    let (wall, _, clock) = clocks();
    clock.applied(TimeMs(START + DAY));
    assert_eq!(clock.now(), TimeMs(START + DAY));
    wall.set(START + 2 * DAY);
    assert_eq!(clock.now(), TimeMs(START + 2 * DAY));
}

#[test]
fn a_start_long_after_the_last_change_goes_on_from_there() {
    let (wall, steady, clock) = clocks_at(START + 400 * DAY);
    clock.starts_after(TimeMs(START));
    clock.applied(TimeMs(START));
    steady.set(1000);
    assert_eq!(clock.now(), TimeMs(START + 1000));
    let held = HeldTime { since: TimeMs(START), wall: TimeMs(START + 400 * DAY) };
    assert_eq!((clock.held(), clock.wall()), (Some(held), held.wall));
    // Somebody sets the clock right. The machine was off for three days.
    wall.set(START + 3 * DAY);
    assert_eq!(clock.now(), TimeMs(START + 3 * DAY));
    assert_eq!(clock.held(), None);
    wall.set(START + 4 * DAY);
    assert_eq!(clock.now(), TimeMs(START + 3 * DAY), "jumps are not followed any more");
}

#[test]
fn a_time_that_was_confirmed_is_followed() {
    let (wall, steady, clock) = clocks_at(START + 30 * DAY);
    clock.starts_after(TimeMs(START));
    assert_eq!(clock.now(), TimeMs(START));
    clock.applied(TimeMs(START + 30 * DAY - 5));
    steady.set(7);
    wall.set(START + 30 * DAY + 7);
    assert_eq!((clock.now(), clock.held()), (TimeMs(START + 30 * DAY + 7), None));
    // So is one that most voters agree with.
    let (_, _, clock) = clocks_at(START + 30 * DAY);
    clock.starts_after(TimeMs(START));
    hear(&clock, START + 30 * DAY, START + 30 * DAY);
    assert_eq!((clock.now(), clock.held()), (TimeMs(START + 30 * DAY), None));
    // A short absence is nothing special.
    let (_, _, clock) = clocks_at(START + 6 * DAY);
    clock.starts_after(TimeMs(START));
    assert_eq!(clock.now(), TimeMs(START + 6 * DAY));
}

#[test]
fn a_machine_without_a_battery_may_hear_of_a_wrong_time() {
    let (wall, _, clock) = clocks_at(0);
    clock.starts_after(TimeMs(START));
    clock.applied(TimeMs(START));
    assert_eq!(clock.now(), TimeMs(START));
    wall.set(START + 400 * DAY);
    assert_eq!(clock.now(), TimeMs(START));
    assert!(clock.held().is_some());
}

proptest! {
    /// For any settings of the wall clock.
    #[test]
    fn time_never_goes_back_nor_jumps(steps in prop::collection::vec((0_u64..2_000_000_000, 0_u64..100_000, any::<bool>()), 1..50)) {
        let (wall, steady, clock) = clocks();
        let (mut last, mut passed) = (clock.now(), 0);
        let steps_max = u64::try_from(steps.len()).unwrap_or(u64::MAX);
        for (at, pause_ms, applies) in steps {
            passed += pause_ms;
            wall.set(at);
            steady.set(passed);
            if applies {
                clock.applied(TimeMs(last.0));
            }
            let now = clock.now();
            prop_assert!(now >= last, "{now} after {last}");
            prop_assert!(now.0 <= START + passed + JUMP_MAX_MS * steps_max);
            last = now;
        }
    }

    /// For any settings of one clock out of three, this node's or another's.
    #[test]
    fn one_clock_of_three_moves_nothing(
        ours in any::<bool>(),
        steps in prop::collection::vec((0_u64..2_000_000_000, 0_u64..100_000), 1..50),
    ) {
        let (wall, steady, clock) = clocks();
        let mut passed = 0;
        for (at, pause_ms) in steps {
            passed += pause_ms;
            steady.set(passed);
            let right = START + passed;
            let (own, other) = if ours { (at, right) } else { (right, at) };
            wall.set(own);
            hear(&clock, other.max(1), right);
            let now = clock.now();
            prop_assert!(now.0.abs_diff(right) <= OFF_MAX_MS, "{now} at {right}");
            clock.applied(now);
        }
    }
}
