//! Generates each provider's shell commands that get and set lifecycle rules, and that enable access logs and
//! inventories. Reports show them ready to paste.

use crate::provider::Provider;

const AZURE_ACCOUNT: &str = "--account-name ACCOUNT --resource-group GROUP";

impl Provider {
    /// Prints the rules that a bucket has.
    pub fn fetch_command(self, bucket: &str) -> String {
        match self {
            Self::Amazon => {
                format!("aws s3api get-bucket-lifecycle-configuration --bucket {}", quoted(bucket))
            }
            Self::Azure => format!("az storage account management-policy show {AZURE_ACCOUNT}"),
            Self::Google => format!(
                "gcloud storage buckets describe {} --format='json(name,lifecycle_config,autoclass)'",
                quoted(&format!("gs://{bucket}"))
            ),
        }
    }

    /// Puts the rules of a file in force.
    pub fn put_command(self, bucket: &str, path: &str) -> String {
        match self {
            Self::Amazon => format!(
                "aws s3api put-bucket-lifecycle-configuration --bucket {} --lifecycle-configuration {}",
                quoted(bucket),
                quoted(&format!("file://{path}"))
            ),
            Self::Azure => format!(
                "az storage account management-policy create {AZURE_ACCOUNT} --policy {}",
                quoted(&format!("@{path}"))
            ),
            Self::Google => format!(
                "gcloud storage buckets update {} --lifecycle-file={}",
                quoted(&format!("gs://{bucket}")),
                quoted(path)
            ),
        }
    }

    /// The command that enables access logging into the bucket LOGS.
    pub fn log_command(self, bucket: &str) -> String {
        match self {
            Self::Amazon => format!(
                r#"aws s3api put-bucket-logging --bucket {} --bucket-logging-status '{{"LoggingEnabled":{{"TargetBucket":"LOGS","TargetPrefix":"access/"}}}}'"#,
                quoted(bucket)
            ),
            Self::Azure => r#"az monitor diagnostic-settings create --name access --resource ACCOUNT_ID/blobServices/default --storage-account LOGS --logs '[{"categoryGroup":"allLogs","enabled":true}]'"#.to_owned(),
            Self::Google => format!(
                "gcloud storage buckets update {} --log-bucket=gs://LOGS",
                quoted(&format!("gs://{bucket}"))
            ),
        }
    }

    /// The command that enables a daily inventory into the bucket LISTS.
    pub fn inventory_command(self, bucket: &str) -> String {
        match self {
            Self::Amazon => format!(
                r#"aws s3api put-bucket-inventory-configuration --bucket {} --id daily --inventory-configuration '{{"Id":"daily","IsEnabled":true,"IncludedObjectVersions":"All","Schedule":{{"Frequency":"Daily"}},"OptionalFields":["Size","LastModifiedDate","StorageClass","EncryptionStatus","ObjectLockRetainUntilDate","ObjectLockLegalHoldStatus"],"Destination":{{"S3BucketDestination":{{"Bucket":"arn:aws:s3:::LISTS","Format":"Parquet"}}}}}}'"#,
                quoted(bucket)
            ),
            Self::Azure => format!(
                r#"az storage account blob-inventory-policy create {AZURE_ACCOUNT} --policy '{{"enabled":true,"type":"Inventory","rules":[{{"enabled":true,"name":"daily","destination":"LISTS","definition":{{"filters":{{"blobTypes":["blockBlob"],"includeBlobVersions":true,"includeSnapshots":true}},"format":"Csv","schedule":"Daily","objectType":"Blob","schemaFields":["Name","Content-Length","Last-Modified","AccessTier","AccessTierChangeTime","VersionId","IsCurrentVersion","Snapshot"]}}}}]}}'"#
            ),
            Self::Google => format!(
                "gcloud storage insights inventory-reports create {} --destination=gs://LISTS",
                quoted(&format!("gs://{bucket}"))
            ),
        }
    }
}

/// Quotes a text as one shell word. Names come from logs, and may contain anything.
pub fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:@,=".contains(&byte);
    match !text.is_empty() && text.bytes().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_word() {
        let command = Provider::Google.put_command("a'; rm $x", "my rules.json");
        let words = r"'gs://a'\''; rm $x' --lifecycle-file='my rules.json'";
        assert_eq!(command, format!("gcloud storage buckets update {words}"));
    }
}
