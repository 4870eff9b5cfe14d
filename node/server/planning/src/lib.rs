//! Daily tiering plans from the access log, for the cluster's own buckets and for adopted ones,
//! tiering by `capacity`, the `metering` of cloud backends, and the `promotion` of objects whose reads
//! cost too much.

pub mod capacity;
pub mod learning;
pub mod metering;
pub mod promotion;
