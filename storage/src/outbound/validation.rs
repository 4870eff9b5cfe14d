//! Validates the settings of an outside service.

use crate::outbound::endpoint::{CERTIFICATES_BYTES_MAX, Endpoint, EndpointError};
use crate::outbound::proxy::Proxies;
use crate::outbound::tls;

impl Endpoint {
    /// Validates the settings without contacting the service.
    pub fn check(&self) -> Result<(), EndpointError> {
        tls::client_config(self, tls::NameCheck::Required)?;
        Proxies::of(&self.options.proxy).map(drop)
    }

    /// Also applies the size limit of settings that are replicated to every node.
    pub fn check_for_storing(&self) -> Result<(), EndpointError> {
        check_size(&self.ca_certificates).map_err(EndpointError::CaFile)?;
        check_size(&self.options.pinned_certificates).map_err(EndpointError::PinnedCertificate)?;
        self.check()
    }
}

fn check_size(pem: &str) -> Result<(), String> {
    if pem.len() <= CERTIFICATES_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "has {} KiB, and the limit is {} KiB; keep only the certificates that this service needs",
        pem.len().div_ceil(1024),
        CERTIFICATES_BYTES_MAX / 1024
    ))
}
