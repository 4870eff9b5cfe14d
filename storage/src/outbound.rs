//! The one client for requests that leave the cluster.
//!
//! A node calls object stores in three roles (backend, source of an adopted bucket, replication
//! target), and it calls webhooks, identity providers and key managers. Operators expect the same CA
//! file, proxy and error message to work for all of them, so all of them send through
//! [`client::HttpClient`]. A request passes these modules:
//!
//! 1. `crate::signer` adds Signature Version 4, with a static key or one from the AWS credential chain.
//! 2. `client` sends the request, and abandons it after a time without progress. There is no limit on
//!    the total time, which would end every slow but healthy transfer.
//! 3. `transport` keeps the connections. It follows the `endpoint` configuration: `proxy` chooses the
//!    route, and `tls` verifies the server. PostgreSQL uses `tls` too. Simulations replace this step.
//! 4. `crate::failure` classifies the result, and `retry` decides whether and when to try again.
//! 5. `traffic` counts each attempt and its bytes, by store and `operation`.
//!
//! # Retries
//!
//! A request is *replayable* if its body is in memory, and *idempotent* if executing it twice has the
//! effect of executing it once. Only replayable requests are retried. An idempotent one is retried
//! after any transient failure. Any other is retried only if the failure proves that the server did
//! not execute it: there was no connection, or the server throttled the request.
//!
//! Exactly one layer retries each request, because attempts multiply across layers:
//!
//! | Request | Retried by |
//! |---|---|
//! | Requests of backends | `object_store`, which is configured from the same policy |
//! | A client's request that is forwarded to a source bucket | The client's SDK |
//! | Streamed uploads, writes to other S3 services, and webhook messages | The worker that has the data |
//! | Other requests to source buckets and remotes | This client |
//!
//! The client uses hyper directly, because reqwest resolves the dots in a key such as `a/../b`. It
//! never follows a redirect, since a signature is valid for one address only.

pub mod endpoint;
pub mod client;
pub mod transport;
pub mod tls;
pub mod retry;
pub mod traffic;
pub mod operation;
pub mod redaction;
pub mod body;
mod proxy;
mod validation;
pub mod observe;
pub mod escaping;

#[cfg(test)]
mod idle_tests;
#[cfg(test)]
mod tests;
