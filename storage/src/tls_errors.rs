//! Explains why a TLS connection has failed.

use rustls::CertificateError;

/// Describes a failed handshake with the next step, if a setting can correct the failure.
pub fn explain(error: &rustls::Error) -> Option<String> {
    let problem = match error {
        rustls::Error::InvalidCertificate(problem) => problem,
        rustls::Error::InvalidMessage(_) => {
            return Some(format!("the server does not speak TLS ({error}); check scheme and port"));
        }
        _ => return None,
    };

    Some(match problem {
        CertificateError::ApplicationVerificationFailure => {
            "the server's certificate is not the pinned one; if it was replaced, specify the new one \
             with --pinned-certificate (`pinned_certificate_file` in the configuration)"
                .to_owned()
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!(
                "the server's certificate does not name this host ({problem}); use one of its subject \
                 alternative names, or specify it with --pinned-certificate \
                 (`pinned_certificate_file` in the configuration)"
            )
        }
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => format!(
            "the server's certificate has expired or is not yet valid ({problem}); renew it, or correct this node's clock"
        ),
        // The error's type belongs to webpki, which rustls does not export.
        CertificateError::Other(other) if other.to_string().contains("UnsupportedCertVersion") => {
            "the server's certificate is not X.509 version 3; reissue it with a subject alternative name"
                .to_owned()
        }
        CertificateError::Other(other) if other.to_string().contains("CaUsedAsEndEntity") => {
            "the server's certificate is not trusted (it is self-signed); specify the certificate \
             itself with --ca-file (`ca_file` in the configuration)"
                .to_owned()
        }
        _ => format!(
            "the server's certificate is not trusted ({problem}); specify its CA certificate, or a \
             self-signed certificate itself, with --ca-file (`ca_file` in the configuration)"
        ),
    })
}
