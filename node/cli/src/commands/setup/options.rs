//! The options of `vaultaire setup`, and their syntax.

use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::token::Token;
use vaultaire_runtime::config::settings::PEER_PORT;

use crate::arguments::join_token;

const EXAMPLES: &str = "\
Examples:
  vaultaire setup --name node-1.example.com --disk /mnt/disk1 --disk /mnt/disk2
  vaultaire setup --name node-2.example.com --disk /mnt/disk1 --member node-1.example.com --token TOKEN
  vaultaire setup --disk /mnt/disk3    # add a disk
  vaultaire setup                      # apply changes of the configuration file";

/// The longest DNS name, and the longest label in one.
const NAME_LEN_MAX: usize = 253;
const LABEL_LEN_MAX: usize = 63;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group(clap::ArgGroup::new("any_token").requires("member")))]
pub struct Options {
    /// The host name or IP address at which clients and other nodes reach this node.
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub name: Option<String>,
    /// The mount point of a disk for objects. Repeat the option for each disk.
    #[arg(long = "disk", value_name = "DIR")]
    pub disks: Vec<PathBuf>,
    /// Join the cluster of this node, given as HOST or HOST:PEER_PORT [default: create a cluster].
    #[arg(long, value_name = "HOST", value_parser = member, requires = "any_token")]
    pub member: Option<String>,
    /// A join token, from the setup of the first node or from `vaultaire cluster token`.
    #[arg(long, group = "any_token")]
    token: Option<String>,
    /// A file containing the join token, or `-` for stdin.
    #[arg(long, value_name = "FILE", group = "any_token")]
    token_file: Option<PathBuf>,
    /// The host name of the load balancer, for the certificate and for share links.
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub public_name: Option<String>,
    /// A TLS certificate chain in PEM [default: a certificate from the cluster's private CA].
    #[arg(long, value_name = "FILE", requires = "key_file")]
    pub cert_file: Option<PathBuf>,
    /// The private key of that certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub key_file: Option<PathBuf>,
    /// The directory for the metadata [default: /var/lib/vaultaire].
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The S3 port. The admin API, the console and other nodes use the next three [default: 9000].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1024..=65532))]
    pub port: Option<u16>,
    /// The failure domain of this node, such as a rack or a room.
    #[arg(long)]
    pub zone: Option<String>,
    /// The region of this node. That of the first node is the cluster's for good [default: us-east-1].
    #[arg(long)]
    pub region: Option<String>,
    /// Prepare the node for `vaultaire cluster restore`: create no cluster, and do not start it.
    #[arg(long, conflicts_with = "member")]
    pub for_restore: bool,
    /// Check the options and show the changes, without making them. The token is not tested.
    #[arg(long)]
    pub dry_run: bool,
}

impl Options {
    pub fn token(&self) -> Result<Option<Token>, Error> {
        match (&self.token, &self.token_file) {
            (Some(text), _) => Token::parse(text).map(Some),
            (None, Some(file)) => Token::parse(join_token::read(file)?.expose()).map(Some),
            (None, None) => Ok(None),
        }
    }
}

/// A host with a port, in the form that URLs and the configuration use.
pub fn address(host: &str, port: u16) -> String {
    if host.parse::<Ipv6Addr>().is_ok() {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// The host of an address or of a URL without a path.
pub fn host_of(address: &str) -> &str {
    let address = address.rsplit_once("://").map_or(address, |(_, rest)| rest);
    let has_port = |(_, port): &(&str, &str)| port.parse::<u16>().is_ok();
    let host = address.rsplit_once(':').filter(has_port).map_or(address, |(host, _)| host);

    host.trim_matches(['[', ']'])
}

fn host(text: &str) -> Result<String, String> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=LABEL_LEN_MAX).contains(&label.len())
            && label.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
    };

    match name.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => Err("give an address at which others reach it".to_owned()),
        Ok(ip) => Ok(ip.to_string()),
        Err(_) if name.len() <= NAME_LEN_MAX && name.split('.').all(is_label) => Ok(name),
        Err(_) => Err("give a host name or an IP address, without a scheme or a port".to_owned()),
    }
}

fn member(text: &str) -> Result<String, String> {
    if let Ok(host) = host(text) {
        return Ok(address(&host, PEER_PORT));
    }

    let parsed = text.rsplit_once(':').and_then(|(name, port)| {
        Some(address(&host(name.trim_matches(['[', ']'])).ok()?, port.parse().ok()?))
    });
    parsed.ok_or_else(|| format!("give HOST, or HOST:PORT if its peer port is not {PEER_PORT}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_gets_the_default_peer_port() {
        assert_eq!(member("Node-1.example.com."), Ok("node-1.example.com:9003".to_owned()));
        assert_eq!(member("fd00::1"), Ok("[fd00::1]:9003".to_owned()));
        assert_eq!(member("[fd00::1]:7003"), Ok("[fd00::1]:7003".to_owned()));
        assert!(member("https://node-1:9000").is_err());
    }

    #[test]
    fn a_name_is_a_host_and_nothing_else() {
        for text in ["", "node 1", "node-1:9000", "a..b", "0.0.0.0", "a\"\nb"] {
            assert!(host(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_host_is_found_in_addresses_and_urls() {
        assert_eq!(host_of("node-1:9003"), "node-1");
        assert_eq!(host_of("https://s3.example.com"), "s3.example.com");
        assert_eq!(host_of("https://[fd00::1]:9000"), "fd00::1");
    }
}
