//! Daily tiering plans from the access log, for the cluster's own buckets and for adopted ones.

pub mod learning;
