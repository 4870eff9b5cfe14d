//! A running node, around the catalog of `vaultaire_cluster` and the S3 front of `vaultaire_router`.
//!
//! The modules form four layers, listed here from the top. A module imports only from its own layer
//! and from lower ones, features do not import each other, and there is no import cycle.
//! `tests/tidy/layers.rs` enforces these rules.
//!
//! A subject's file answers its calls of the admin API, and its folder has its workers.

// Start-up and the admin API.
pub mod start;
pub mod admin_port;
pub mod observe;
pub mod adoption;

// Feature: replication.
pub mod regions;

// Feature: migration.
pub mod custody;

// Feature: tiering plans.
pub mod learning;

// Feature: analytics.
pub mod inventory;
pub mod postgres;
pub mod costs;
pub mod export_schedule;

// Feature: identity and access.
pub mod users;
pub mod roles;
pub mod sign_in;
pub mod shares;
pub mod audit;
pub mod quotas;

// Feature: encryption keys.
pub mod encryption;

// Feature: notifications.
pub mod webhooks;

// Data management.
pub mod data;
pub mod backends;
pub mod buckets;
pub mod accesses;
pub mod region_clients;
pub mod garbage;
pub mod packs;
pub mod pricing;
pub mod repair;
pub mod tiers;
pub mod archives;
pub mod lifecycle;
pub mod evacuation;
pub mod decommission;
pub mod verify;
pub mod backup;
pub mod recovery;
pub mod members;
pub mod operations;
pub mod functions;

// The runtime and settings.
pub mod config;
pub mod workers;
pub mod metrics;
pub mod admin;
pub mod grpc;
pub mod log_clock;
pub mod access_buffer;
pub mod accounts;
pub mod outbox;
pub mod settle;
pub mod time;
pub mod passphrase;
pub mod outside;
pub mod providers;

#[cfg(test)]
mod world;
