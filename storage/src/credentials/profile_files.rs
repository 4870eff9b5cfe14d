//! Reads `~/.aws/config` and `~/.aws/credentials` into one set of profiles. What their keys mean is
//! not known here. The files hold secrets, so no type has `Debug` and no error quotes a line.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use aws_credential_types::provider::error::CredentialsError;
use tracing::warn;

use super::environment::Environment;
use super::{Found, fetch};

const BLANKS: [char; 2] = [' ', '\t'];
const COMMENT_SIGNS: [char; 2] = ['#', ';'];

/// The values of a section, by their keys in lower case.
type Values = HashMap<String, String>;

#[derive(Default)]
pub struct ProfileFiles {
    /// The sections of both files, by their kind, such as `profile`, and their name.
    sections: HashMap<(String, String), Values>,
    /// The profiles whose access key is in the credentials file.
    with_stored_keys: HashSet<String>,
}

#[derive(Clone, Copy)]
pub struct Profile<'files> {
    pub name: &'files str,
    values: &'files Values,
    files: &'files ProfileFiles,
}

impl ProfileFiles {
    /// If both files set the same key of a profile, the credentials file takes precedence.
    pub async fn read(environment: &Environment) -> Found<Self> {
        let config = sections(environment, "AWS_CONFIG_FILE", "~/.aws/config").await?;
        let credentials =
            sections(environment, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials").await?;
        let mut files = Self::default();
        let has_long_default = config.iter().any(|(title, _)| title == "profile default");
        for (title, values) in config {
            match title.split_once(' ') {
                Some((kind, name)) => files.add(kind, name, values),
                None if title == "default" && !has_long_default => {
                    files.add("profile", &title, values);
                }
                None => {}
            }
        }
        for (title, values) in credentials {
            if values.contains_key("aws_access_key_id") {
                files.with_stored_keys.insert(title.clone());
            }
            files.add("profile", &title, values);
        }
        Ok(files)
    }

    pub fn profile(&self, name: &str) -> Option<Profile<'_>> {
        let ((_, name), values) =
            self.sections.get_key_value(&("profile".to_owned(), name.to_owned()))?;
        Some(Profile { name, values, files: self })
    }

    /// A section is left out if AWS does not allow its name.
    fn add(&mut self, kind: &str, name: &str, values: Values) {
        if name.chars().all(|sign| sign.is_ascii_alphanumeric() || "_-/.%@:+".contains(sign)) {
            self.sections.entry((kind.to_owned(), name.to_owned())).or_default().extend(values);
        }
    }
}

impl<'files> Profile<'files> {
    pub fn get(self, key: &str) -> Option<&'files str> {
        self.values.get(key).map(String::as_str)
    }

    /// Whether the credentials file has the access key, and not only the config file.
    pub fn has_keys_in_credentials_file(self) -> bool {
        self.files.with_stored_keys.contains(self.name)
    }

    /// A key below `service` in the section `[services NAME]` that the profile names.
    pub fn of_service(self, service: &str, key: &str) -> Option<&'files str> {
        let section = ("services".to_owned(), self.get("services")?.to_owned());
        let lines = self.files.sections.get(&section)?.get(service)?.lines();
        let mut pairs = lines.filter_map(|line| line.split_once('='));
        pairs.rfind(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
    }
}

/// As much of a value as an error may show. A secret that was indented by mistake continues the
/// value before it.
pub fn shown(value: &str) -> &str {
    value.lines().next().unwrap_or_default()
}

/// An unreadable file counts as empty: a service often has no access to home folders, and uses its
/// instance role.
async fn sections(
    environment: &Environment,
    variable: &str,
    default: &str,
) -> Found<Vec<(String, Values)>> {
    // As in botocore, an empty path switches the file off.
    let named = environment.get_even_if_blank(variable);
    let path = Path::new(named.unwrap_or(default));
    let path: PathBuf = match (path.strip_prefix("~"), environment.get("HOME")) {
        (Ok(rest), Some(home)) => Path::new(home).join(rest),
        _ => path.to_owned(),
    };
    let text = fetch::file(&path).await.unwrap_or_else(|error| {
        if named.is_some() || error.kind() != ErrorKind::NotFound {
            warn!(path = %path.display(), %error, "a file of profiles cannot be read");
        }
        String::new()
    });
    let mut parser = Parser::default();
    for (number, line) in (1_usize..).zip(text.lines()) {
        parser.add_line(line).map_err(|why| {
            CredentialsError::invalid_configuration(format!("{}:{number}: {why}", path.display()))
        })?;
    }

    let sections = parser.sections.into_iter();
    Ok(sections.map(|(title, pairs)| (title, pairs.into_iter().collect())).collect())
}

/// The title of a section, and its keys and values in the order of the file.
type WrittenSection = (String, Vec<(String, String)>);

#[derive(Default)]
struct Parser {
    sections: Vec<WrittenSection>,
    /// The indentation of the last key.
    key_indent: usize,
}

impl Parser {
    /// As in botocore, a line continues a value only if it is indented further than that value's key.
    fn add_line(&mut self, line: &str) -> Result<(), &'static str> {
        let content = line.trim_matches(BLANKS);
        if content.is_empty() || content.starts_with(COMMENT_SIGNS) {
            return Ok(());
        }

        let indent = line.len() - line.trim_start_matches(BLANKS).len();
        let last_pair = self.sections.last_mut().and_then(|(_, pairs)| pairs.last_mut());
        if let Some((_, value)) = last_pair.filter(|_| indent > self.key_indent) {
            value.extend(["\n", content]);
            return Ok(());
        }

        if let Some(rest) = content.strip_prefix('[') {
            let rest =
                rest.split(COMMENT_SIGNS).next().unwrap_or_default().trim_end_matches(BLANKS);
            let title = rest.strip_suffix(']').ok_or("end the name of the section with `]`")?;
            self.sections
                .push((title.split_whitespace().collect::<Vec<_>>().join(" "), Vec::new()));
            return Ok(());
        }

        let (_, pairs) =
            self.sections.last_mut().ok_or("begin with a section, such as `[default]`")?;
        let pair = without_comment(content).split_once('=').filter(|(key, _)| !key.is_empty());
        let (key, value) = pair.ok_or("write `key = value`")?;
        let key = key.trim_matches(BLANKS).to_ascii_lowercase();
        pairs.push((key, value.trim_matches(BLANKS).to_owned()));
        self.key_indent = indent;
        Ok(())
    }
}

/// After a value, a comment must follow white space, since secrets and commands may contain comment markers.
fn without_comment(line: &str) -> &str {
    let mut before_signs = line.match_indices(COMMENT_SIGNS).map(|(at, _)| &line[..at]);
    before_signs.find(|before| before.ends_with(char::is_whitespace)).unwrap_or(line)
}

impl Environment {
    /// A setting from the environment or a profile. Its variable is `AWS_` and the key in capitals.
    pub fn setting<'a>(&'a self, key: &str, profile: Option<Profile<'a>>) -> Option<&'a str> {
        self.get(&format!("AWS_{}", key.to_ascii_uppercase())).or_else(|| profile?.get(key))
    }
}
