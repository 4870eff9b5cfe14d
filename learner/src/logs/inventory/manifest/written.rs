//! The JSON formats of the inventory manifests of Amazon, Azure and Google. Fields that are not needed are left out.

use std::path::PathBuf;

use serde::Deserialize;
use serde_json::Value;

use crate::logs::inventory::manifest::{Manifest, State};
use crate::logs::tables::Header;
use crate::logs::times::TimeColumn;
use crate::provider::Provider;

/// Amazon S3 User Guide, "Locating your inventory list".
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Amazon {
    #[serde(default)]
    source_bucket: String,
    /// Milliseconds since 1970.
    #[serde(default)]
    creation_timestamp: String,
    file_format: String,
    file_schema: String,
    files: Vec<ListedFile>,
}

#[derive(Deserialize)]
struct ListedFile {
    #[serde(alias = "blob")]
    key: String,
}

/// "Azure Storage blob inventory", under "Inventory files".
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Azure {
    #[serde(default)]
    endpoint: String,
    #[serde(default)]
    rule_name: String,
    rule_definition: AzureRule,
    #[serde(default)]
    inventory_start_time: String,
    status: Option<String>,
    /// A run that has only begun has none.
    files: Option<Vec<ListedFile>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AzureRule {
    format: String,
    #[serde(default)]
    object_type: String,
}

/// "Storage Insights inventory reports", under "Manifest file".
#[derive(Deserialize)]
struct Google {
    #[serde(default)]
    report_config: GoogleReport,
    #[serde(default)]
    snapshot_time: String,
    report_shards_file_names: Vec<String>,
}

/// Google's JSON has two spellings of every name.
#[derive(Default, Deserialize)]
#[serde(default)]
struct GoogleReport {
    name: String,
    #[serde(alias = "csvOptions")]
    csv_options: GoogleCsv,
    #[serde(alias = "objectMetadataReportOptions")]
    object_metadata_report_options: GoogleContent,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GoogleCsv {
    delimiter: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GoogleContent {
    #[serde(alias = "metadataFields")]
    metadata_fields: Vec<String>,
    #[serde(alias = "storageFilters")]
    storage_filters: GoogleFilters,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GoogleFilters {
    bucket: Option<String>,
}

pub fn manifest(path: PathBuf, json: Value) -> serde_json::Result<Manifest> {
    if json.get("ruleDefinition").is_some() {
        serde_json::from_value(json).map(|written| of_azure(path, written))
    } else if json.get("report_config").or(json.get("report_shards_file_names")).is_some() {
        serde_json::from_value(json).map(|written| of_google(path, written))
    } else {
        serde_json::from_value(json).map(|written| of_amazon(path, written))
    }
}

fn of_amazon(path: PathBuf, written: Amazon) -> Manifest {
    Manifest {
        provider: Provider::Amazon,
        path,
        source: written.source_bucket,
        rule: String::new(),
        listed_s: time(&written.creation_timestamp),
        format: written.file_format,
        schema: Some(Header::of_names(written.file_schema.split(','), b',')),
        files: written.files.into_iter().map(|file| file.key).collect(),
        state: State::Whole,
    }
}

fn of_azure(path: PathBuf, written: Azure) -> Manifest {
    let rule = written.rule_definition;
    let state = match written.status {
        _ if rule.object_type.eq_ignore_ascii_case("container") => State::OfContainers,
        Some(status) if !status.eq_ignore_ascii_case("Succeeded") => State::Unfinished(status),
        _ => State::Whole,
    };
    Manifest {
        provider: Provider::Azure,
        path,
        source: written.endpoint,
        rule: written.rule_name,
        listed_s: time(&written.inventory_start_time),
        format: rule.format,
        // Its tables always have a header.
        schema: None,
        files: written.files.into_iter().flatten().map(|file| file.key).collect(),
        state,
    }
}

fn of_google(path: PathBuf, written: Google) -> Manifest {
    let (report, files) = (written.report_config, written.report_shards_file_names);
    let GoogleContent { metadata_fields, storage_filters } = report.object_metadata_report_options;
    let separator = report.csv_options.delimiter.bytes().next().unwrap_or(b',');
    let names = metadata_fields.iter().map(String::as_str);
    let is_parquet = files.iter().any(|name| name.ends_with(".parquet"));
    Manifest {
        provider: Provider::Google,
        path,
        source: storage_filters.bucket.unwrap_or(report.name),
        rule: String::new(),
        listed_s: time(&written.snapshot_time),
        format: if is_parquet { "Parquet" } else { "CSV" }.to_owned(),
        schema: (!metadata_fields.is_empty()).then(|| Header::of_names(names, separator)),
        files,
        state: State::Whole,
    }
}

fn time(text: &str) -> Option<u64> {
    TimeColumn::default().read(text).ok()
}
