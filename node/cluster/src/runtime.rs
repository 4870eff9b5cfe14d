//! Clocks, random numbers, threads for blocking work, rate limits, and shared wake-up times for periodic work.
//! Simulations replace the first three, so that a run can be repeated.

pub mod clock;
pub mod random;
pub mod executor;
pub mod client_priority;
pub mod throttle;
pub mod idle;
pub mod moments;
