//! Configuration from environment variables: the root credentials, the first buckets, and the
//! defaults of a server that has no configuration file. `start::environment` checks later starts.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_proto::BucketName;
use vaultaire_storage::config::{BackendConfig, DiskConfig};

use crate::config::file::Config;
use crate::config::http::HttpSection;
use crate::config::settings::{FirstStart, FirstUser, check_chosen};

pub const ACCESS_KEY: &str = "VAULTAIRE_ROOT_ACCESS_KEY";
pub const SECRET_KEY: &str = "VAULTAIRE_ROOT_SECRET_KEY";
pub const BUCKETS: &str = "VAULTAIRE_BUCKETS";

/// The folder of the only backend, below the data directory. `deploy/vaultaire.toml` names the same
/// folder, so that a server can change to that file.
pub const BACKEND_FOLDER: &str = "backends-hot";

const BACKEND: &str = "hot";
const ROOT_USER: &str = "admin";
const FILE_BYTES_MAX: u64 = 4096;

/// The names of the variables with the root credentials.
#[derive(Clone, Copy, Debug)]
pub struct RootVariables {
    pub access_key: &'static str,
    pub secret_key: &'static str,
}

/// Looks up an environment variable.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The configuration of a single node that stores everything below its data directory.
pub fn default_config(data_dir: &Path) -> Config {
    let disk = DiskConfig::new(data_dir.join(BACKEND_FOLDER));
    let config = Config {
        data_dir: Some(data_dir.to_owned()),
        http: HttpSection { anonymous_loopback: Some(false), ..HttpSection::default() },
        backends: BTreeMap::from([(BACKEND.to_owned(), BackendConfig::Disk(disk))]),
        ..Config::default()
    };
    config.with_environment(|name| std::env::var(name).ok())
}

/// Lets the variables override `[first]`. `user` is the user name that the file gives.
pub fn override_first(
    first: &mut FirstStart,
    user: Option<String>,
    variables: Variables<'_>,
) -> Result<(), Error> {
    let names = RootVariables { access_key: ACCESS_KEY, secret_key: SECRET_KEY };
    if let Some(credentials) = root_credentials(names, variables)? {
        let name = user.unwrap_or_else(|| ROOT_USER.to_owned());
        first.user = Some(FirstUser { name, credentials });
        first.is_root = true;
    }

    let Some(list) = text(BUCKETS, variables)? else { return Ok(()) };
    if first.user.is_none() {
        let why = format!("buckets need an owner: set {ACCESS_KEY} and {SECRET_KEY} too");
        return Err(Error::setting(BUCKETS, why));
    }
    first.buckets = list.split(',').map(bucket_name).collect::<Result<_, _>>()?;
    Ok(())
}

/// Takes the root credentials from MinIO's variables. As there, the root user has the name of its access key.
pub fn override_root(
    first: &mut FirstStart,
    names: RootVariables,
    variables: Variables<'_>,
) -> Result<(), Error> {
    let Some(credentials) = root_credentials(names, variables)? else { return Ok(()) };

    first.user = Some(FirstUser { name: credentials.access_key.clone(), credentials });
    first.is_root = true;
    Ok(())
}

fn bucket_name(entry: &str) -> Result<String, Error> {
    let name = entry.trim();
    BucketName::parse(name).map_err(|invalid| {
        let why = format!("{name:?}: {invalid}; separate bucket names with commas");
        Error::setting(BUCKETS, why)
    })?;
    Ok(name.to_owned())
}

fn root_credentials(
    names: RootVariables,
    variables: Variables<'_>,
) -> Result<Option<Credentials>, Error> {
    let missing = |name: &str| {
        let why = format!(
            "is not set, and root credentials need both an access key and a secret key: set {name} or {name}_FILE"
        );
        Err(Error::setting(name, why))
    };
    let access_key = text_or_file(names.access_key, variables)?;
    let secret_key = text_or_file(names.secret_key, variables)?;

    let credentials = match (access_key, secret_key) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return missing(names.access_key),
        (Some(_), None) => return missing(names.secret_key),
        (Some(access_key), Some(secret)) => {
            Credentials { access_key, secret_key: Secret::new(secret) }
        }
    };
    check_chosen(&credentials).map_err(|error| {
        Error::setting(format!("{}, {}", names.access_key, names.secret_key), error)
    })?;
    Ok(Some(credentials))
}

/// The value of the variable `name`, or the content of the file that `name_FILE` names.
fn text_or_file(name: &str, variables: Variables<'_>) -> Result<Option<String>, Error> {
    let file_variable = format!("{name}_FILE");
    match (text(name, variables)?, text(&file_variable, variables)?) {
        (value, None) => Ok(value),
        (None, Some(path)) => read_file(&file_variable, &path).map(Some),
        (Some(_), Some(_)) => {
            Err(Error::setting(format!("{name}, {file_variable}"), "both are set: unset one"))
        }
    }
}

/// Errors omit the path, because users may have put the secret itself into the variable.
fn read_file(variable: &str, path: &str) -> Result<String, Error> {
    let mut content = String::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut content));
    read.map_err(|source| {
        let why = format!(
            "cannot read the file: {source}; name a file that the user of the server can read"
        );
        Error::setting(variable, why)
    })?;

    if content.trim().is_empty() {
        return Err(Error::setting(variable, "the file is empty: write the key into the file"));
    }
    Ok(content.trim().to_owned())
}

/// An empty variable counts as unset, because Compose expands an unset `${NAME}` to an empty value.
fn text(name: &str, variables: Variables<'_>) -> Result<Option<String>, Error> {
    let value = variables(name).filter(|value| !value.is_empty());
    let decoded = value.map(OsString::into_string).transpose();
    decoded.map_err(|_| Error::setting(name, "is not valid UTF-8: set a text value"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn check(secret: &str, s3_addr: &str) -> Result<(), Error> {
        let mut settings = default_config(Path::new("/srv/data")).settle().unwrap();
        settings.s3_addr = s3_addr.parse().unwrap();

        let variables = |name: &str| match name {
            ACCESS_KEY => Some(OsString::from("operator")),
            SECRET_KEY => Some(OsString::from(secret)),
            _ => None,
        };
        override_first(&mut settings.first, None, &variables)?;
        settings.check()
    }

    #[test]
    fn a_well_known_root_secret_needs_a_loopback_address_with_any_access_key() {
        for secret in ["minioadmin", "password"] {
            let refusal = check(secret, "0.0.0.0:9000").unwrap_err().to_string();
            assert!(refusal.contains("well-known"), "{refusal}");
            check(secret, "127.0.0.1:9000").unwrap();
        }
        check("a-secret-of-our-own", "0.0.0.0:9000").unwrap();
    }
}
