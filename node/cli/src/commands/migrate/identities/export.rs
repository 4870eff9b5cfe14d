//! The files of MinIO's IAM export. They contain secrets, so no type here has `Debug`, and no error
//! quotes their content.

use std::collections::BTreeMap;

use chrono::{DateTime, Datelike};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::commands::migrate::archive::Archive;

const USERS: &str = "users.json";
const ADVICE: &str = "create the file with `mc admin cluster iam export ALIAS`";

/// The mappings of identities that an external provider authenticates. Not every release has both.
const EXTERNAL_MAPPINGS: [&str; 2] = ["stsuser_mappings.json", "stsgroup_mappings.json"];

/// `{"Version":"","Statement":null}`, as the claims of a service account encode it.
const EMPTY_POLICY_CLAIM: &str = "eyJWZXJzaW9uIjoiIiwiU3RhdGVtZW50IjpudWxsfQ==";

pub struct Export {
    pub policies: BTreeMap<String, Value>,
    pub users: BTreeMap<String, User>,
    pub groups: BTreeMap<String, Group>,
    pub service_accounts: BTreeMap<String, ServiceAccount>,
    pub user_mappings: BTreeMap<String, Mapping>,
    pub group_mappings: BTreeMap<String, Mapping>,
    pub external_mappings: BTreeMap<String, Mapping>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct User {
    pub secret_key: String,
    pub status: Status,
}

#[derive(Deserialize)]
pub struct Group {
    pub status: Status,
    members: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceAccount {
    pub parent: String,
    pub secret_key: String,
    pub status: Status,
    /// Groups whose policies apply besides those of the parent.
    pub groups: Option<Vec<String>>,
    #[serde(default)]
    claims: Value,
    #[serde(default)]
    session_policy: Value,
    expiration: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    #[serde(alias = "on")]
    Enabled,
    #[serde(alias = "off")]
    Disabled,
}

#[derive(Deserialize)]
pub struct Mapping {
    /// Names, joined by commas.
    policy: String,
}

impl Export {
    pub fn read(archive: &Archive) -> Result<Self, String> {
        let folder = folder(archive)?;

        let mut external_mappings = BTreeMap::new();
        for name in EXTERNAL_MAPPINGS {
            if archive.get(&format!("{folder}{name}")).is_some() {
                external_mappings.extend(table::<Mapping>(archive, folder, name)?);
            }
        }

        Ok(Self {
            policies: table(archive, folder, "policies.json")?,
            users: table(archive, folder, USERS)?,
            groups: table(archive, folder, "groups.json")?,
            service_accounts: table(archive, folder, "svcaccts.json")?,
            user_mappings: table(archive, folder, "user_mappings.json")?,
            group_mappings: table(archive, folder, "group_mappings.json")?,
            external_mappings,
        })
    }

    pub fn has_key(&self, access_key: &str) -> bool {
        self.users.contains_key(access_key) || self.service_accounts.contains_key(access_key)
    }

    pub fn groups_of(&self, user: &str) -> Vec<String> {
        let has_user = |group: &Group| group.members.iter().flatten().any(|member| member == user);
        let groups = self.groups.iter().filter(|(_, group)| has_user(group));
        groups.map(|(name, _)| name.clone()).collect()
    }
}

impl ServiceAccount {
    /// None: the account has all permissions of its parent.
    pub fn session_policy(&self) -> Result<Option<&Value>, String> {
        let policy = &self.session_policy;
        let has_no_version = policy["Version"].as_str().is_none_or(str::is_empty);
        if !has_no_version || !policy["Statement"].is_null() {
            return Ok(Some(policy));
        }

        // MinIO may write an empty document for a policy that was removed.
        let is_known =
            |name: &String| ["ID", "Id", "Statement", "Version"].contains(&name.as_str());
        let is_empty = policy.as_object().is_some_and(|elements| elements.keys().all(is_known));
        if !policy.is_null() && !is_empty {
            return Err("its session policy is malformed".to_owned());
        }

        let is_restricted = match self.claims.get("sessionPolicy") {
            Some(claim) => claim.as_str() != Some(EMPTY_POLICY_CLAIM),
            None => self.claims["sa-policy"].as_str() == Some("embedded-policy"),
        };
        if is_restricted {
            return Err("the export lacks its session policy".to_owned());
        }
        Ok(None)
    }

    /// Whether LDAP or OpenID Connect has authenticated its parent, whose name may equal a user's.
    pub fn is_external(&self) -> bool {
        ["ldapUser", "roleArn", "sub"].into_iter().any(|claim| self.claims.get(claim).is_some())
    }

    /// 0: never, which MinIO writes as the year 1 or the start of 1970.
    pub fn expires_ms(&self) -> Result<u64, String> {
        let Some(text) = &self.expiration else { return Ok(0) };
        let time = DateTime::parse_from_rfc3339(text)
            .map_err(|_| "its expiration is not a valid time".to_owned())?;
        if time.year() == 1 {
            return Ok(0);
        }
        Ok(u64::try_from(time.timestamp_millis()).unwrap_or(1))
    }
}

impl Mapping {
    pub fn policies(&self) -> impl Iterator<Item = &str> {
        self.policy.split(',').map(str::trim).filter(|name| !name.is_empty())
    }
}

/// The path of the folder with the files, which varies if the export was unpacked or packed again.
fn folder(archive: &Archive) -> Result<&str, String> {
    let folders: Vec<&str> = archive
        .names()
        .filter_map(|name| name.strip_suffix(USERS))
        .filter(|folder| folder.is_empty() || folder.ends_with('/'))
        .collect();
    let has_bucket_settings =
        archive.names().any(|name| name.ends_with(".xml") || name.ends_with("/quota.json"));

    match folders.as_slice() {
        [folder] => Ok(*folder),
        [] if has_bucket_settings => Err(format!("this is an export of buckets; {ADVICE}")),
        [] => Err(format!("it has no {USERS}; {ADVICE}")),
        _ => Err("it contains several IAM exports; name only one".to_owned()),
    }
}

fn table<T: DeserializeOwned>(
    archive: &Archive,
    folder: &str,
    name: &str,
) -> Result<BTreeMap<String, T>, String> {
    let bytes = archive.get(&format!("{folder}{name}"));
    let bytes = bytes.ok_or_else(|| format!("it has no {name}; {ADVICE}"))?;

    serde_json::from_slice(bytes).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        format!("{name} is malformed at line {line}, column {column}; {ADVICE}")
    })
}
