//! Sends the events of buckets to webhooks.

pub mod webhooks;
