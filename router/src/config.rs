//! The router's settings, and its interfaces to other parts of the node. The node builds them from its configuration.

use std::sync::Arc;

use parking_lot::RwLock;
use vaultaire_proto::policy::network::Network;
use vaultaire_proto::row::rules::ObjectOwnership;
use vaultaire_proto::row::{CorsRule, PublicAccessBlock};
use vaultaire_storage::cache::ReadCache;

use crate::accesses::AccessLog;
use crate::interfaces::{Functions, IdentityProviders, MinioAdmin, Regions, Sites, Webhooks};
use crate::limits;
use crate::promotion::Promotions;
use crate::targets::BackendSelector;

/// The cluster's defaults for the settings that a bucket does not have, and the trusted proxies.
#[derive(Clone, Debug)]
pub struct Defaults {
    /// The default Block Public Access settings.
    pub public_access: PublicAccessBlock,
    /// The default Object Ownership setting.
    pub object_ownership: ObjectOwnership,
    /// The proxies whose `X-Forwarded-For` names the client.
    pub trusted_proxies: Vec<Network>,
    /// The default CORS rules.
    pub cors: Vec<CorsRule>,
}

impl Default for Defaults {
    fn default() -> Self {
        Self {
            public_access: PublicAccessBlock::default(),
            object_ownership: ObjectOwnership::BucketOwnerEnforced,
            trusted_proxies: Vec::new(),
            cors: Vec::new(),
        }
    }
}

/// The current defaults. An operator may change them while the router runs.
#[derive(Debug, Default)]
pub struct SharedDefaults(RwLock<Arc<Defaults>>);

impl SharedDefaults {
    pub fn get(&self) -> Arc<Defaults> {
        Arc::clone(&self.0.read())
    }

    pub fn set(&self, defaults: Defaults) {
        *self.0.write() = Arc::new(defaults);
    }
}

#[derive(Clone, Debug)]
pub struct Settings {
    /// Chooses the backends of new objects.
    pub targets: Arc<BackendSelector>,
    /// The log of accesses to objects, if one is kept.
    pub accesses: Option<Arc<dyn AccessLog>>,
    /// None: reads promote no objects.
    pub promotions: Option<Arc<dyn Promotions>>,
    /// None: no other region can be reached.
    pub regions: Option<Arc<dyn Regions>>,
    /// None: calls of other sites are refused.
    pub sites: Option<Arc<dyn Sites>>,
    /// None: calls of `mc admin` are refused.
    pub minio_admin: Option<Arc<dyn MinioAdmin>>,
    /// With `Some("s3.example.com")`, `bucket.s3.example.com` names a bucket. Path style always
    /// works.
    pub base_domain: Option<String>,
    /// With `Some("web.example.com")`, `bucket.web.example.com` is the website of a bucket.
    pub website_domain: Option<String>,
    /// None: no role can be assumed with a token.
    pub providers: Option<Arc<dyn IdentityProviders>>,
    /// None: no test event is sent to webhooks.
    pub webhooks: Option<Arc<dyn Webhooks>>,
    /// None: no function can run.
    pub functions: Option<Arc<dyn Functions>>,
    /// None: every read goes to its store.
    pub cache: Option<Arc<ReadCache>>,
    pub defaults: Arc<SharedDefaults>,
    /// The most body bytes of all requests together in memory.
    pub in_flight_bytes_max: usize,
}

impl Settings {
    /// Path style only, and the default limits.
    pub fn new(targets: Arc<BackendSelector>) -> Self {
        Self {
            targets,
            accesses: None,
            promotions: None,
            regions: None,
            sites: None,
            minio_admin: None,
            base_domain: None,
            website_domain: None,
            providers: None,
            webhooks: None,
            functions: None,
            cache: None,
            defaults: Arc::default(),
            in_flight_bytes_max: limits::IN_FLIGHT_BYTES_MAX,
        }
    }
}
