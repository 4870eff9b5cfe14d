//! How nodes connect to a service outside the cluster. The rows of source buckets, remotes, webhooks,
//! key managers and identity providers each have these options, beside their CA certificates.

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EndpointOptions {
    /// The only server certificates that are accepted, as PEM. Empty: a CA must have issued one.
    pub pinned_certificates: String,
    /// The URL of a proxy, without credentials, or `none`. Empty: each node's environment decides.
    pub proxy: String,
    /// Whether plain HTTP may leave the machine.
    pub allow_http: bool,
}

impl EndpointOptions {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub fn text_bytes(&self) -> usize {
        self.pinned_certificates.len() + self.proxy.len()
    }
}
