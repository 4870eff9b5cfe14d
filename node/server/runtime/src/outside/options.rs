//! Converts the options of an endpoint between the admin API and the metadata, and validates them.

use vaultaire_cluster::error::Error;
use vaultaire_proto::row::endpoint::EndpointOptions;
use vaultaire_storage::outbound::endpoint::Endpoint;
use vaultaire_storage::outbound::tls::certificates_only;

use crate::admin;

/// Validates a request's options and returns them for storing. Also reduces `authority` to its CA certificates.
pub fn checked(
    authority: &mut String,
    asked: Option<admin::EndpointOptions>,
) -> Result<EndpointOptions, Error> {
    *authority = certificates_only(authority);
    let options = merged(EndpointOptions::default(), asked);
    check(authority, &options).map(|()| options)
}

pub fn check(authority: &str, options: &EndpointOptions) -> Result<(), Error> {
    let endpoint = Endpoint::new(authority, options);
    endpoint.check_for_storing().map_err(|error| Error::Usage(error.to_string()))
}

/// The stored options with the changes of a request.
pub fn merged(stored: EndpointOptions, asked: Option<admin::EndpointOptions>) -> EndpointOptions {
    let asked = asked.unwrap_or_default();
    let pinned = asked.pinned_certificates.as_deref().map(certificates_only);
    EndpointOptions {
        pinned_certificates: pinned.unwrap_or(stored.pinned_certificates),
        proxy: asked.proxy.unwrap_or(stored.proxy),
        allow_http: asked.allow_http.unwrap_or(stored.allow_http),
    }
}

/// Absent if everything has its default.
pub fn shown(authority: &str, options: EndpointOptions) -> Option<admin::EndpointOptions> {
    if authority.is_empty() && options.is_default() {
        return None;
    }
    Some(admin::EndpointOptions {
        pinned_certificates: Some(options.pinned_certificates),
        proxy: Some(options.proxy),
        allow_http: Some(options.allow_http),
        has_authority: !authority.is_empty(),
    })
}
