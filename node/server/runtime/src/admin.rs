//! The messages of the admin API, generated from the files in `vaultaire/admin/v1`. `admin_port` serves
//! them.

#![allow(
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::unwrap_used,
    reason = "generated code"
)]

include!(concat!(env!("OUT_DIR"), "/vaultaire.admin.v1.rs"));
include!(concat!(env!("OUT_DIR"), "/details.rs"));

// Aliases in the manual's terms, for types whose released names cannot change. `build.rs` does the same for fields.
pub type BlockBucketWritesRequest = HandOverBucketRequest;
pub type BlockBucketWritesResponse = HandOverBucketResponse;
pub type FailureDomain = Spread;
pub type Migration = Custody;
pub type MigrationAudit = CustodyAudit;
pub type MigrationOrder = CustodyOrder;
pub type OrderMigrationRequest = OrderCustodyRequest;
pub type OrderMigrationResponse = OrderCustodyResponse;
pub type OutOfBandWrite = Stray;
pub type OutOfBandWriteDecision = StrayDecision;
pub type ReceivedRecoveryPoint = ReceivedMark;
pub type ResolveOutOfBandWritesRequest = ResolveStraysRequest;
pub type ResolveOutOfBandWritesResponse = ResolveStraysResponse;
pub type SalvageRequest = TakeBackRequest;
pub type SalvageResponse = TakeBackResponse;
pub type SourceSurvey = OriginSurvey;

/// The encoded descriptors of the files, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
