//! Parses the JSON credentials from a `credential_process`, a container agent or the EC2 metadata service.
//! Errors name fields and never quote secrets, as serde's errors would.

use std::time::SystemTime;

use aws_credential_types::Credentials;
use serde_json::{Map, Value};

use super::{told, usable};

pub struct Document(Map<String, Value>);

impl Document {
    pub fn parse(text: &str) -> Result<Self, String> {
        serde_json::from_str(text)
            .map(Self)
            .map_err(|_| "the response is not a JSON object".to_owned())
    }

    /// The credentials of a `credential_process`, which need not expire.
    pub fn of_program(&self) -> Result<Credentials, String> {
        if self.field("Version").and_then(Value::as_f64) != Some(1.0) {
            return Err("`Version` is not 1".to_owned());
        }
        self.credentials(self.text("SessionToken"), self.text("Expiration"))
    }

    /// The credentials of a container or a machine.
    pub fn of_service(&self) -> Result<Credentials, String> {
        if let Some(code) = self.code().filter(|code| *code != "Success") {
            return Err(format!("{code}: {}", self.text("Message").unwrap_or("no message")));
        }
        let token = self.text("SessionToken").map_or_else(|| self.required("Token"), Ok)?;
        let expires = self.text("ExpiresAt").map_or_else(|| self.required("Expiration"), Ok)?;
        self.credentials(Some(token), Some(expires))
    }

    pub fn code(&self) -> Option<&str> {
        self.text("Code")
    }

    fn credentials(
        &self,
        token: Option<&str>,
        expires: Option<&str>,
    ) -> Result<Credentials, String> {
        let (key_id, secret) = (self.required("AccessKeyId")?, self.required("SecretAccessKey")?);
        let expires = expires.map(expiration).transpose()?;
        usable(key_id, secret, token, expires).map_err(|error| told(&error))
    }

    fn required(&self, name: &str) -> Result<&str, String> {
        self.text(name).ok_or_else(|| format!("`{name}` is missing"))
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.field(name)?.as_str()
    }

    fn field(&self, name: &str) -> Option<&Value> {
        self.0.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
}

pub fn expiration(text: &str) -> Result<SystemTime, String> {
    let time = chrono::DateTime::parse_from_rfc3339(text);
    time.map(SystemTime::from).map_err(|_| "`Expiration` is not an RFC 3339 time".to_owned())
}
