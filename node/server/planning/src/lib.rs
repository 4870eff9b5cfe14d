//! Daily tiering plans from the access log, for the cluster's own buckets and for adopted ones, and
//! tiering by `capacity`.

pub mod capacity;
pub mod learning;
