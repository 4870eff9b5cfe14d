//! The objects of an access log as tiering policies see them: their versions, their groups, and their decision points.
//!
//! ```text
//! history    accesses -> versions, each from its PUT to its end, with its reads
//! source     the objects of a log or a digest, one after the other
//! points     when a policy decides about a version
//! prefixes   the groups that an object belongs to
//! gaps       accesses -> how long each group stayed unread, as known at a given time
//! forecasts  the interface of a forecaster of reads; hazards: what it predicts
//! ```

pub mod forecasts;
pub mod gaps;
pub mod hazards;
pub mod history;
pub mod points;
pub mod prefixes;
pub mod source;
