//! The text of the configuration file: a new one from the options, or the existing one with added disks. Comments and
//! settings that an operator has added stay.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use toml_edit::{Array, DocumentMut, Item, TableLike, Value, value};
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::identity::{self, DataDirState};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::file::Config;
use vaultaire_runtime::config::settings::{S3_PORT, Settings};

use super::options::{Options, address, host_of};
use crate::installation::CONFIG_FILE;
use crate::process::{preflight, systemd};

/// Objects go to this directory of each disk. If the disk is not mounted, the directory is missing.
const DISK_FOLDER: &str = "vaultaire";

const TEMPLATE: &str = r#"# The configuration of this node. After a change, run `vaultaire setup` to apply it.
# /usr/share/doc/vaultaire/vaultaire.toml describes all settings.

write_to = ["hot"]

[s3]

[s3.tls]
cert_file = "tls/cert.pem"
key_file = "tls/key.pem"

[admin]

# The console, metrics and health checks.
[http]

[http.tls]
cert_file = "tls/cert.pem"
key_file = "tls/key.pem"

[peer]

[backends.hot]
kind = "disk"
"#;

#[derive(Debug)]
pub struct ConfigFile {
    pub text: String,
    /// The present content. `None`: there is no file.
    pub former: Option<String>,
    /// Whether `text` replaces the present content, instead of extending it.
    pub is_new: bool,
}

impl ConfigFile {
    pub async fn new(options: &Options) -> Result<Self, Error> {
        let former = files::read(Path::new(CONFIG_FILE))?;
        let former = former.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());

        match former.as_deref() {
            Some(text) if is_in_use(text)? => {
                Ok(Self { text: extend(text, options)?, former, is_new: false })
            }
            Some(_) | None => Ok(Self { text: create(options).await?, former, is_new: true }),
        }
    }

    pub fn is_changed(&self) -> bool {
        self.former.as_ref() != Some(&self.text)
    }

    pub fn settings(&self) -> Result<Settings, Error> {
        settings_of(&self.text)
    }

    /// The settings before this run, unless the node was not set up.
    pub fn former_settings(&self) -> Result<Option<Settings>, Error> {
        self.former.as_deref().filter(|_| !self.is_new).map(settings_of).transpose()
    }
}

/// The variables of this shell are ignored, because the service does not have them.
fn settings_of(text: &str) -> Result<Settings, Error> {
    let mut config = Config::of_text(text, Path::new(CONFIG_FILE))?;

    // The passphrase may be a credential that systemd shows to the running node alone.
    let is_credential = |file: &PathBuf| file.starts_with("/run/credentials");
    config.backup.take_if(|backup| backup.passphrase_file.as_ref().is_some_and(is_credential));
    config.settle()
}

/// Whether the file describes a node, and is not merely the example that the package has installed.
fn is_in_use(text: &str) -> Result<bool, Error> {
    let settings = settings_of(text)?;
    if settings.peer.is_some() || identity::state(&settings.data_dir)? == DataDirState::Started {
        return Ok(true);
    }

    // A node that has lost its data directory still has its disks.
    Ok(preflight::disks(&settings).iter().any(|disk| disk.join("blobs").exists()))
}

async fn create(options: &Options) -> Result<String, Error> {
    let (Some(name), false) = (&options.name, options.disks.is_empty()) else {
        let why = "this node is not set up yet: give its host name with --name, and each disk with --disk";
        return Err(Error::Usage(why.to_owned()));
    };

    let port = options.port.unwrap_or(S3_PORT);
    let all_addresses = wildcard_for(name).await?;
    let listen = |ip: IpAddr, offset: u16| value(SocketAddr::new(ip, port + offset).to_string());
    let data_dir = options.data_dir.as_deref().unwrap_or(Path::new(systemd::STATE_DIRECTORY));

    let mut document = parse(TEMPLATE)?;
    document["data_dir"] = Item::Value(path_value(&files::absolute(data_dir)?));
    document["node_name"] = value(name);
    for (key, given) in [("region", &options.region), ("zone", &options.zone)] {
        if let Some(given) = given {
            document[key] = value(given);
        }
    }

    document["s3"]["addr"] = listen(all_addresses, 0);
    document["admin"]["addr"] = listen(Ipv4Addr::LOCALHOST.into(), 1);
    document["http"]["addr"] = listen(all_addresses, 2);
    document["peer"]["addr"] = listen(all_addresses, 3);
    document["peer"]["advertise"] = value(address(name, port + 3));
    if let Some(public_name) = &options.public_name {
        document["s3"]["public_url"] = value(format!("https://{}", address(public_name, port)));
    }

    // If the data directory is lost, this keeps the node from creating a second cluster.
    if let Some(member) = &options.member {
        document["peer"]["seeds"] = value(Array::from_iter([member]));
    }

    let disks = new_disks(options, &[])?;
    document["backends"]["hot"]["paths"] =
        value(Array::from_iter(disks.iter().map(|disk| path_value(disk))));
    Ok(document.to_string())
}

/// The address that listens on all interfaces, in the IP version of a host name.
async fn wildcard_for(name: &str) -> Result<IpAddr, Error> {
    let mut found = tokio::net::lookup_host((name, 0)).await.map_err(|error| {
        Error::Usage(format!(
            "--name {name} cannot be resolved ({error}): add it to DNS, or give an IP address"
        ))
    })?;

    let has_ipv4 = found.any(|address| address.is_ipv4());
    Ok(if has_ipv4 { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() })
}

fn extend(text: &str, options: &Options) -> Result<String, Error> {
    let settings = settings_of(text)?;
    ensure_same(options, &settings)?;
    let mut document = parse(text)?;

    let data_dir = options.data_dir.as_deref().map(files::absolute).transpose()?;
    if let Some(data_dir) = data_dir.filter(|given| *given != settings.data_dir) {
        if identity::is_held(&settings.data_dir)
            || (options.member.is_none() && !options.for_restore)
        {
            return Err(Error::Usage(format!(
                "the data directory is {}: only a stopped node can get a new one, with a join token \
                 or with --for-restore",
                settings.data_dir.display()
            )));
        }
        document["data_dir"] = Item::Value(path_value(&data_dir));
    }

    let disks = new_disks(options, &preflight::disks(&settings))?;
    if !disks.is_empty() {
        add_disks(disk_section(&mut document)?, &disks);
    }
    Ok(document.to_string())
}

/// A repeated command may name the settings that the file has, but changes none of them.
fn ensure_same(options: &Options, settings: &Settings) -> Result<(), Error> {
    let host =
        settings.peer.as_ref().map_or(settings.node_name.as_str(), |peer| host_of(&peer.advertise));
    let public_name = settings.console.s3_public_url.as_deref().map(host_of).unwrap_or_default();
    let port = options.port.map(|port| port.to_string());

    let compared = [
        ("--name", &options.name, host),
        ("--public-name", &options.public_name, public_name),
        ("--port", &port, &settings.s3_addr.port().to_string()),
        ("--zone", &options.zone, &settings.zone),
        ("--region", &options.region, &settings.region),
    ];
    for (option, given, configured) in compared {
        if let Some(given) = given.as_ref().filter(|given| *given != configured) {
            return Err(Error::Usage(format!(
                "{option} is {given}, but this node is already set up with {configured:?}: edit \
                 {CONFIG_FILE} instead, and then run `vaultaire setup` without the option"
            )));
        }
    }
    Ok(())
}

/// The directories for the disks of the options that are not configured yet.
fn new_disks(options: &Options, configured: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
    let resolve = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());

    let mut disks: Vec<PathBuf> = Vec::new();
    for given in &options.disks {
        if !given.is_dir() {
            return Err(Error::Usage(format!(
                "--disk {} is not a directory: create a file system on the disk, mount it, and give \
                 its mount point",
                given.display()
            )));
        }

        let mount_point = resolve(given);
        let folder = mount_point.join(DISK_FOLDER);
        let is_same = |known: &PathBuf| {
            resolve(known) == mount_point
                || known.parent().map(resolve).as_ref() == Some(&mount_point)
        };

        if disks.contains(&folder) {
            return Err(Error::Usage(format!("--disk {} is given twice", given.display())));
        }
        if !configured.iter().any(is_same) {
            disks.push(folder);
        }
    }
    Ok(disks)
}

fn disk_section(document: &mut DocumentMut) -> Result<&mut dyn TableLike, Error> {
    let backends = document.get_mut("backends").and_then(Item::as_table_like_mut);
    let sections = backends.into_iter().flat_map(|table| table.iter_mut());
    let mut of_disks = sections
        .filter_map(|(_, section)| section.as_table_like_mut())
        .filter(|section| section.get("kind").and_then(Item::as_str) == Some("disk"));

    match (of_disks.next(), of_disks.next()) {
        (Some(only), None) => Ok(only),
        (None, _) | (Some(_), Some(_)) => Err(Error::Usage(format!(
            "--disk needs exactly one disk backend in {CONFIG_FILE}: add the directory to the `paths` \
             of a backend there, and then run `vaultaire setup` without the option"
        ))),
    }
}

fn add_disks(section: &mut dyn TableLike, disks: &[PathBuf]) {
    let mut paths = section.get("paths").and_then(Item::as_array).cloned().unwrap_or_default();

    if let Some(path) = section.remove("path").as_ref().and_then(Item::as_str) {
        paths.push(path);
    }
    for disk in disks {
        paths.push(path_value(disk));
    }
    section.insert("paths", value(paths));
}

fn parse(text: &str) -> Result<DocumentMut, Error> {
    text.parse().map_err(|error: toml_edit::TomlError| Error::Config {
        path: CONFIG_FILE.into(),
        message: error.message().to_owned(),
    })
}

fn path_value(path: &Path) -> Value {
    path.to_string_lossy().as_ref().into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn an_added_disk_turns_a_path_into_a_list_and_keeps_the_rest() {
        let text = "# mine\ndata_dir = \"/d\"\n[backends.hot]\nkind = \"disk\"\npath = \"/a\"\n";
        let mut document = parse(text).unwrap();

        add_disks(disk_section(&mut document).unwrap(), &["/b".into()]);

        assert_eq!(document.to_string(), text.replace("path = \"/a\"", "paths = [\"/a\", \"/b\"]"));
    }

    #[test]
    fn no_disk_is_added_if_its_tier_is_ambiguous() {
        let mut document = parse("backends.a.kind = \"disk\"\nbackends.b.kind = \"disk\"").unwrap();

        assert!(disk_section(&mut document).is_err());
    }
}
