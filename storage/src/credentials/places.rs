//! The settings and the HTTP client that each source of credentials needs.

use parking_lot::Mutex;

use super::environment::Environment;

/// The inputs of a search for AWS credentials.
#[derive(Debug)]
pub struct Places {
    /// The backend or bucket that needs the credentials.
    pub name: String,
    pub environment: Environment,
    /// The backend's configured profile, which takes precedence over the environment's.
    pub profile: Option<String>,
    /// The region in which roles are assumed.
    pub region: String,
    pub http: reqwest::Client,
    /// The last warning about an unused profile, which later lookups do not repeat.
    pub warned: Mutex<String>,
}
