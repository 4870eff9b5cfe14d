"""The code of `tests/run`. It orders builds and suites; nextest and pytest schedule the tests.

main       the command line
tiers      the steps of each tier
checks     format, lints and dependency checks
cargo      the builds
releases   builds of earlier releases
rust       Rust tests
suites     tests with real clients and faults, in `tests/suites`
installs   the tools that tests need
session    the state of one run
report     counts and timings
processes  child processes with time limits
"""
