//! What operators ask of a cluster: checks that need several nodes or backends, and the changes
//! that follow. `grpc` translates their calls.

pub mod context;
pub mod recent_requests;
pub mod backend_names;
pub mod users;
pub mod key_ring;
pub mod quotas;
pub mod node_reports;
pub mod members;
pub mod giving_up;
pub mod only_copies;
pub mod tier_transfer;
pub mod object_pages;
pub mod restoring;
pub mod evacuation;
pub mod backups;
pub mod taking_back;
