//! Daily tiering plans from the access log, for the cluster's own buckets and for adopted ones,
//! tiering by `capacity`, and the `metering` of cloud backends.

pub mod capacity;
pub mod learning;
pub mod metering;
