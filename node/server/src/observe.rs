//! Logs, health checks and status reports of a node. This module belongs to the top layer, because it reports on
//! every feature.

pub mod telemetry;
pub mod readiness;
pub mod maintenance;
pub mod http;
pub mod status;
pub mod broken_links;
pub mod info;
pub mod monitor;
pub mod tolerance;
