//! Turns the charges and tiering decisions of a simulation into a bill.
//!
//! ```text
//! ledger       charges -> a bill                   present      an inventory -> where objects are today
//! decisions    decisions in time order             calibration  how often forecasts came true
//! stored       a version until its deletion        retention    when a noncurrent version is deleted
//! ```

pub mod calibration;
pub mod decisions;
pub mod ledger;
pub mod present;
pub mod retention;
pub mod stored;
