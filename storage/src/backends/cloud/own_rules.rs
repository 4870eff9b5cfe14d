//! Finds lifecycle and Intelligent-Tiering rules of a backend's bucket that would delete or archive blobs
//! that the cluster relies on. Azure's rules cannot be read: they belong to the account's management API,
//! which has another endpoint and other credentials.

use http::Method;
use serde_json::{Value, json};

use super::Cloud;
use crate::backend::BackendKind;
use crate::error::Error;
use crate::outbound::observe::watch;
use crate::source_bucket::lifecycle;

/// Classes whose objects cannot be read at once.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

/// The class whose idle objects are archived, if the bucket is configured to do so.
const TIERING: &str = "INTELLIGENT_TIERING";

/// The rules that harm blobs of this backend, as sentences.
pub async fn harmful(cloud: &Cloud) -> Result<Vec<String>, Error> {
    match cloud.kind {
        BackendKind::S3 | BackendKind::Google => {}
        BackendKind::Azure | BackendKind::Disk | BackendKind::Memory => return Ok(Vec::new()),
    }

    let prefix = cloud.full_key("");
    let Some(rules) = configuration(cloud, "lifecycle").await? else {
        let malformed = "the lifecycle rules of the bucket are malformed, and may delete blobs";
        return Ok(vec![malformed.to_owned()]);
    };
    let mut harmful = told(&rules, &prefix);

    let leads_to_tiering =
        |rule| lifecycle::covers(rule, &prefix) && lifecycle::moves_to(rule, &[TIERING]);
    if cloud.storage_class.as_deref() == Some(TIERING)
        || lifecycle::rules(&rules).iter().any(leads_to_tiering)
    {
        match configuration(cloud, "intelligent-tiering").await? {
            Some(tierings) => harmful.extend(describe_tierings(&tierings, &prefix)),
            None => harmful.push(
                "the Intelligent-Tiering configurations of the bucket are malformed, and may archive blobs"
                    .to_owned(),
            ),
        }
    }

    Ok(harmful)
}

/// Reads a part of the bucket's configuration. None: it is malformed.
async fn configuration(cloud: &Cloud, part: &str) -> Result<Option<Value>, Error> {
    match watch(cloud.clients.raw.request(Method::GET, "", &[(part, "")])).await {
        Ok(document) => Ok(lifecycle::parse(document.as_ref())),
        // There is none, or the endpoint has no such configuration.
        Err(failure) if matches!(failure.seen.status, Some(400 | 404 | 405 | 501)) => {
            Ok(Some(json!({})))
        }
        Err(failure) => Err(cloud.bucket_subject("read the rules of").classify(failure)),
    }
}

fn told(configuration: &Value, prefix: &str) -> Vec<String> {
    let numbered = (1..).zip(lifecycle::rules(configuration));
    let covering = numbered.filter(|(_, rule)| lifecycle::covers(rule, prefix));

    let told = covering.filter_map(|(number, rule): (usize, _)| {
        let harm = match lifecycle::expires(rule) {
            Some(true) => "deletes blobs",
            None => "has an unknown form, and may delete blobs",
            Some(false) if lifecycle::moves_to(rule, &ARCHIVES) => "archives blobs",
            Some(false) => return None,
        };

        // Google's rules have no names.
        let name = rule["ID"].as_str().map_or_else(|| number.to_string(), |id| format!("{id:?}"));
        Some(format!(
            "lifecycle rule {name} of the bucket {harm}: remove it, or limit it to other prefixes"
        ))
    });
    told.collect()
}

/// Describes the configurations that archive idle objects of the class `INTELLIGENT_TIERING`.
fn describe_tierings(tierings: &Value, prefix: &str) -> Vec<String> {
    let all = tierings["IntelligentTieringConfigurations"].as_array().into_iter().flatten();
    let harmful =
        all.filter(|tiering| tiering["Status"] != "Disabled" && lifecycle::covers(tiering, prefix));
    harmful
        .map(|tiering| {
            format!(
                "the Intelligent-Tiering archive configuration {:?} of the bucket archives blobs that are idle: remove it, or limit it \
                 to other prefixes",
                tiering["Id"].as_str().unwrap_or_default()
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn harms(rule: &str, prefix: &str) -> Vec<String> {
        let text = format!(
            "<LifecycleConfiguration><Rule><ID>r</ID>{rule}</Rule></LifecycleConfiguration>"
        );
        told(&lifecycle::parse(text.as_bytes()).unwrap(), prefix)
    }

    #[test]
    fn an_unknown_rule_is_reported_if_it_covers_blobs() {
        let document = b"<L><Rule><ID>known</ID></Rule><Rule><Prefix>v</Prefix><Purge/></Rule></L>";
        let rules = lifecycle::parse(document).unwrap();
        let reported = told(&rules, "vault/");
        assert!(matches!(&reported[..], [only] if only.contains("rule 2")), "{reported:?}");
        assert!(told(&rules, "other/").is_empty());
    }

    #[test]
    fn only_rules_of_google_that_delete_blobs_are_told() {
        for (action, condition, is_harmful) in [
            ("<Delete/>", "<Age>30</Age>", true),
            ("<Delete></Delete>", "<Age>30</Age><IsLive>true</IsLive>", true),
            ("<Delete/>", "<Age>30</Age><IsLive>false</IsLive>", false),
            ("<Delete/>", "<NumberOfNewerVersions>1</NumberOfNewerVersions>", false),
            ("<Delete/>", "<DaysSinceNoncurrentTime>7</DaysSinceNoncurrentTime>", false),
            ("<Delete/>", "<DaysSinceCustomTime>7</DaysSinceCustomTime>", false),
            ("<Delete/>", "<Age>1</Age><MatchesPrefix>logs/</MatchesPrefix>", false),
            (
                "<Delete/>",
                "<MatchesPrefix>logs/</MatchesPrefix><MatchesPrefix>vault/w</MatchesPrefix>",
                true,
            ),
            (
                "<Delete/>",
                "<MatchesPrefix><Prefix>a</Prefix><Prefix>va</Prefix></MatchesPrefix>",
                true,
            ),
            ("<Delete/>", "<MatchesPrefix><Prefix>logs/</Prefix></MatchesPrefix>", false),
            ("<SetStorageClass>ARCHIVE</SetStorageClass>", "<Age>30</Age>", false),
            ("<AbortIncompleteMultipartUpload/>", "<Age>7</Age>", false),
        ] {
            let document = format!(
                "<?xml version='1.0' encoding='UTF-8'?><LifecycleConfiguration><Rule><Action>{action}</Action>\
                 <Condition>{condition}</Condition></Rule></LifecycleConfiguration>"
            );
            let told = told(&lifecycle::parse(document.as_bytes()).unwrap(), "vault/");
            assert_eq!(told.len(), usize::from(is_harmful), "{action} {condition}: {told:?}");
        }
    }

    #[test]
    fn only_rules_that_take_blobs_away_are_told() {
        let expires = "<Status>Enabled</Status><Expiration><Days>30</Days></Expiration>";
        let archives = "<Status>Enabled</Status><Transition><Days>1</Days>\
                        <StorageClass>STANDARD_IA</StorageClass></Transition><Transition><Days>90</Days>\
                        <StorageClass>DEEP_ARCHIVE</StorageClass></Transition>";
        for (rule, harm) in [
            (format!("<Prefix/>{expires}"), Some("deletes")),
            (format!("<Filter/>{archives}"), Some("archives")),
            (format!("<Filter><Prefix>va</Prefix></Filter>{expires}"), Some("deletes")),
            (format!("<Filter><Prefix>vault/w</Prefix></Filter>{expires}"), Some("deletes")),
            (format!("<Filter><Prefix>logs/</Prefix></Filter>{expires}"), None),
            (format!("<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>{expires}"), None),
            (
                format!("<Filter><And><Prefix>vault</Prefix><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></And></Filter>{expires}"),
                Some("deletes"),
            ),
            (expires.replace("Enabled", "Disabled"), None),
            (
                "<Status>Enabled</Status><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>\
                 <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
                 <AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
                    .to_owned(),
                None,
            ),
        ] {
            let found = harms(&rule, "vault/");
            assert_eq!(found.len(), usize::from(harm.is_some()), "{rule}: {found:?}");
            assert!(harm.is_none_or(|harm| found[0].contains(harm)), "{rule}: {found:?}");
        }
    }

    #[test]
    fn only_configurations_that_archive_blobs_are_told() {
        for (filter, status, is_harmful) in [
            ("", "Enabled", true),
            ("<Filter><Prefix>vault/w</Prefix></Filter>", "Enabled", true),
            ("<Filter><Prefix>logs/</Prefix></Filter>", "Enabled", false),
            ("<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>", "Enabled", false),
            (
                "<Filter><And><Prefix>vault/</Prefix><Tag><Key>a</Key><Value>b</Value></Tag></And></Filter>",
                "Enabled",
                false,
            ),
            ("", "Disabled", false),
        ] {
            let document = format!(
                "<ListBucketIntelligentTieringConfigurationsOutput><IsTruncated>false</IsTruncated>\
                 <IntelligentTieringConfiguration><Id>idle</Id>{filter}<Status>{status}</Status><Tiering><Days>90</Days>\
                 <AccessTier>ARCHIVE_ACCESS</AccessTier></Tiering></IntelligentTieringConfiguration>\
                 </ListBucketIntelligentTieringConfigurationsOutput>"
            );
            let told = describe_tierings(&lifecycle::parse(document.as_bytes()).unwrap(), "vault/");
            assert_eq!(told.len(), usize::from(is_harmful), "{filter} {status}: {told:?}");
            assert!(told.iter().all(|told| told.contains("\"idle\"")), "{told:?}");
        }
    }
}
