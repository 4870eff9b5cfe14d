"""Selects the long tests that one run of `--all` includes. `--soak` runs the others."""

from collections.abc import Sequence
from typing import TypeVar

T = TypeVar("T")

# Each long test runs with one of this many consecutive seeds.
SEEDS_PER_ROUND = 4

# Parts of the names of the Rust tests that need the most processor time, by queue.
LONG_UNIT_TESTS = [
    "what_a_start_after_a_kill_accepted_survives_a_power_failure",
    "a_power_failure_at_every_step_loses_nothing_that_was_acknowledged",
    "a_flip_of_every_bit_of_the_last_segment",
    "a_cut_at_every_byte_of_the_last_three_records",
    "a_flip_of_every_bit_of_a_full_segment",
    "one_workload_finds_all_that_does_not_last",
    "model::tests::right_stores_pass",
    "model::tests::every_bug_is_found",
]
LONG_STATE_MACHINE_TESTS = [
    "a_deletion_that_the_guard_holds_for_one_site_reaches_no_other",
    "the_guard_reveals_no_deleted_object_in_whichever_order",
    "an_object_of_ten_thousand_parts_moves",
    "the_guard_holds_markers_until_they_are_released",
]
LONG_COMPUTE_TESTS = [
    "nobody_deletes_what_a_backup_refers_to",
    "no_workload_loses_more_than_a_budget",
    "many_nodes_stay_linearizable",
    "nobody_deletes_what_a_survivor_knows",
    "changes_and_disasters_between_regions_break_nothing",
    "small_regions_break_nothing",
    "clients_cannot_tell_three_sites_apart",
    "an_unattended_cluster_regains_its_redundancy",
    "advice_is_the_same_on_any_threads",
    "a_damaged_parquet_file_is_an_error",
    "however_little_is_in_memory_the_result_is_the_same",
    "a_run_of_sites_repeats_bit_by_bit",
]
LONG_END_TO_END_TESTS = [
    "demo::sixty_days_fill_every_tier",
    "demo::an_adopted_bucket_saves",
    "snapshots::a_snapshot_whose_way_breaks",
    "second_try::a_start_that_was_killed_at_any_step",
]


def omitted(tests: Sequence[T], seed: int) -> list[T]:
    return [test for index, test in enumerate(tests) if (index + seed) % SEEDS_PER_ROUND != 0]
