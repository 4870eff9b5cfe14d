//! The flags that say how nodes connect to an outside service, and how listings show them.

use std::path::{Path, PathBuf};

use clap::ArgGroup;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::arguments::files::read_text;
use crate::client::Client;

// Each command declares `--ca-file` itself, because its default differs.
#[derive(Clone, Debug, clap::Args)]
pub struct EndpointArgs {
    /// A PEM file with the only server certificates to accept, whatever their issuer, names and dates.
    #[arg(long, value_name = "FILE", conflicts_with = "ca_file")]
    pinned_certificate: Option<PathBuf>,
    /// The HTTP proxy that nodes connect through, or `none` [default: HTTPS_PROXY, HTTP_PROXY and
    /// NO_PROXY of each node].
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// Allow unencrypted http:// to another machine.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    allow_http: Option<bool>,
}

impl EndpointArgs {
    pub fn is_set(&self) -> bool {
        self.pinned_certificate.is_some() || self.proxy.is_some() || self.allow_http.is_some()
    }

    pub fn read(self) -> Result<admin::EndpointOptions, Error> {
        Ok(admin::EndpointOptions {
            pinned_certificates: self.pinned_certificate.as_deref().map(read_pin).transpose()?,
            proxy: self.proxy,
            allow_http: self.allow_http,
            has_authority: false,
        })
    }
}

/// A node of an earlier release would ignore these options, and report success.
pub async fn ensure_understood(client: &Client, has_options: bool) -> Result<(), Error> {
    if has_options {
        client.refuse_older_release().await?;
    }
    Ok(())
}

/// Makes these flags require the flag that names the service, where that one is optional.
pub fn requiring(service: &'static str) -> ArgGroup {
    let flags = ["pinned_certificate", "proxy", "allow_http"];
    ArgGroup::new("connection_flags").args(flags).multiple(true).requires(service)
}

/// Reads a pinned certificate. The admin API would treat an empty file as no pin, and trust every public CA.
pub fn read_pin(path: &Path) -> Result<String, Error> {
    let text = Some(read_text(path)?).filter(|text| !text.is_empty());
    text.ok_or_else(|| Error::Usage(format!("{} is empty", path.display())))
}

pub fn to_json(options: Option<&admin::EndpointOptions>) -> Value {
    let options = options.cloned().unwrap_or_default();
    json!({
        "has_ca_file": options.has_authority,
        "has_pinned_certificate": !options.pinned_certificates().is_empty(),
        "proxy": Some(options.proxy()).filter(|proxy| !proxy.is_empty()),
        "allow_http": options.allow_http(),
    })
}

/// The options that differ from the defaults, or `default`.
pub fn in_words(options: Option<&admin::EndpointOptions>) -> String {
    let Some(options) = options else { return "default".to_owned() };

    let mut words = Vec::new();
    if !options.pinned_certificates().is_empty() {
        words.push("pinned certificate".to_owned());
    } else if options.has_authority {
        words.push("CA file".to_owned());
    }
    if !options.proxy().is_empty() {
        words.push(format!("proxy {}", options.proxy()));
    }
    if options.allow_http() {
        words.push("HTTP allowed".to_owned());
    }
    words.join(", ")
}
