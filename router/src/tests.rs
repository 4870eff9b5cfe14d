//! End-to-end tests in one process: real signatures, real state machine, bytes in memory.

mod acls;
mod bad_input;
mod browsers;
mod buckets;
mod conditions;
mod encryption;
mod forms;
mod lifecycle;
mod lists;
mod locks;
mod moves;
mod multipart;
mod notifications;
mod objects;
mod policies;
mod quotas;
mod replicas;
mod sessions;
mod signatures;
mod slow;
mod users;
mod versions;
