//! Inventories in buckets and in databases, and cost reports.

pub mod costs;
pub mod export_schedule;
pub mod inventory;
pub mod postgres;
