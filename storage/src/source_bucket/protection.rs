//! Reads how a source bucket protects its objects: versioning, Object Lock, retention and legal holds. Only the
//! store's own statement that there is none counts as none.

use bytes::Bytes;
use http::StatusCode;
use vaultaire_proto::object::guards::{Retention, RetentionMode};
use vaultaire_proto::row::Versioning;
use vaultaire_proto::row::history::SourceVersioning;
use vaultaire_proto::row::rules::{DefaultRetention, ObjectLock};

use super::documents::{garbled, texts};
use super::refusal::SourceError;
use super::tags::Original;
use super::{SourceClient, histories};

/// The codes with which stores say that a version has no retention or no legal hold.
const NO_LOCK: [&str; 3] = [
    "NoSuchObjectLegalHold",
    "NoSuchObjectLockConfiguration",
    "ObjectLockConfigurationNotFoundError",
];

/// None: the bucket has never been versioned.
pub async fn versioning(client: &SourceClient) -> Result<Option<SourceVersioning>, SourceError> {
    let Some(document) = setting(client, "versioning").await? else { return Ok(None) };
    let versioning = match text(&document, &["Status"])?.as_str() {
        "" => return Ok(None),
        "Enabled" => Versioning::Enabled,
        "Suspended" => Versioning::Suspended,
        _ => return Err(garbled()),
    };

    let lock = match setting(client, "object-lock").await? {
        Some(document) => parse_configuration(&document)?,
        None => None,
    };
    Ok(Some(SourceVersioning { versioning, lock }))
}

impl Original<'_> {
    pub async fn retention(self) -> Result<Option<Retention>, SourceError> {
        let Some(document) = self.lock("retention").await? else { return Ok(None) };
        parse_retention(&document)
    }

    pub async fn legal_hold(self) -> Result<bool, SourceError> {
        let Some(document) = self.lock("legal-hold").await? else { return Ok(false) };
        match text(&document, &["Status"])?.as_str() {
            "ON" => Ok(true),
            "OFF" => Ok(false),
            _ => Err(garbled()),
        }
    }

    async fn lock(self, name: &str) -> Result<Option<Bytes>, SourceError> {
        let mut query = vec![(name, "")];
        query.extend(self.version.map(|id| ("versionId", id)));

        match self.client.read(self.key, &query).await {
            Err(SourceError::Refused(refusal)) if NO_LOCK.contains(&refusal.code.as_str()) => {
                Ok(None)
            }
            document => document.map(Some),
        }
    }
}

/// None: the bucket does not have the setting.
async fn setting(client: &SourceClient, name: &str) -> Result<Option<Bytes>, SourceError> {
    let absent = [StatusCode::NOT_FOUND, StatusCode::NOT_IMPLEMENTED];
    match client.read("", &[(name, "")]).await {
        Err(error) if absent.iter().any(|status| error.has_status(*status)) => Ok(None),
        document => document.map(Some),
    }
}

fn parse_configuration(document: &[u8]) -> Result<Option<ObjectLock>, SourceError> {
    if text(document, &["ObjectLockEnabled"])? != "Enabled" {
        return Ok(None);
    }

    let field = |name: &str| text(document, &["Rule", "DefaultRetention", name]);
    let Some(mode) = parse_mode(&field("Mode")?)? else { return Ok(Some(ObjectLock::default())) };
    let days = parse_period(&field("Days")?)?;
    let years = parse_period(&field("Years")?)?;
    Ok(Some(ObjectLock { retention: Some(DefaultRetention { mode, days, years }) }))
}

fn parse_retention(document: &[u8]) -> Result<Option<Retention>, SourceError> {
    let Some(mode) = parse_mode(&text(document, &["Mode"])?)? else { return Ok(None) };
    let until = histories::time(&text(document, &["RetainUntilDate"])?).ok_or_else(garbled)?;
    Ok(Some(Retention { mode, until }))
}

fn parse_mode(mode: &str) -> Result<Option<RetentionMode>, SourceError> {
    match mode {
        "" => Ok(None),
        "GOVERNANCE" => Ok(Some(RetentionMode::Governance)),
        "COMPLIANCE" => Ok(Some(RetentionMode::Compliance)),
        _ => Err(garbled()),
    }
}

fn parse_period(period: &str) -> Result<u32, SourceError> {
    if period.is_empty() { Ok(0) } else { period.parse().map_err(|_| garbled()) }
}

/// Empty: there is no such element.
fn text(document: &[u8], path: &[&str]) -> Result<String, SourceError> {
    Ok(texts(document, path)?.concat().trim().to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::TimeMs;

    use super::*;

    #[test]
    fn a_retention_that_is_not_understood_is_an_error() {
        let parse = |mode: &str, date: &str| {
            let inner = format!("<Mode>{mode}</Mode><RetainUntilDate>{date}</RetainUntilDate>");
            parse_retention(format!("<Retention>{inner}</Retention>").as_bytes())
        };

        let expected = Retention { mode: RetentionMode::Compliance, until: TimeMs(1500) };
        assert_eq!(parse("COMPLIANCE", "1970-01-01T00:00:01.500Z").unwrap(), Some(expected));
        assert_eq!(parse("", "").unwrap(), None);
        assert!(parse("COMPLIANCE", "tomorrow").is_err());
        assert!(parse("FOREVER", "1970-01-01T00:00:01Z").is_err());
        assert!(parse_retention(b"<Retention><Mode>").is_err());
    }

    #[test]
    fn a_lock_configuration_keeps_its_default_retention() {
        let parse = |rule: &str| {
            let document = format!("<C><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</C>");
            parse_configuration(document.as_bytes()).unwrap().unwrap().retention
        };

        let rule = "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Years>2</Years></DefaultRetention></Rule>";
        let expected = DefaultRetention { mode: RetentionMode::Governance, days: 0, years: 2 };
        assert_eq!(parse(rule), Some(expected));
        assert_eq!(parse(""), None);
    }
}
