//! The migration of an adopted bucket into the cluster, and its rollback.

pub mod custody;
