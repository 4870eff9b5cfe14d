//! CORS rules in the JSON of the AWS console and CLI. The S3 API itself takes only XML.

use maud::html;
use serde::{Deserialize, Serialize};

use crate::problem::{PageResult, Problem};
use crate::s3::xml::Element;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Configuration {
    #[serde(rename = "CORSRules")]
    rules: Vec<Rule>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    allowed_origins: Vec<String>,
    allowed_methods: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    allowed_headers: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    expose_headers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_seconds: Option<i32>,
}

/// Accepts the console's list of rules, and the CLI's object with `CORSRules`.
pub fn to_xml(json: &str) -> PageResult<String> {
    let rules = if json.starts_with('[') {
        serde_json::from_str(json)
    } else {
        serde_json::from_str(json).map(|configuration: Configuration| configuration.rules)
    };
    let rules: Vec<Rule> =
        rules.map_err(|error| Problem::input(format!("The CORS rules are not valid: {error}.")))?;

    let document = html! {
        CORSConfiguration {
            @for rule in &rules {
                CORSRule {
                    @if let Some(id) = &rule.id { ID { (id) } }
                    @for origin in &rule.allowed_origins { AllowedOrigin { (origin) } }
                    @for method in &rule.allowed_methods { AllowedMethod { (method) } }
                    @for header in &rule.allowed_headers { AllowedHeader { (header) } }
                    @for header in &rule.expose_headers { ExposeHeader { (header) } }
                    @if let Some(seconds) = rule.max_age_seconds { MaxAgeSeconds { (seconds) } }
                }
            }
        }
    };
    Ok(document.into_string())
}

pub fn to_json(configuration: &Element) -> String {
    let rules: Vec<Rule> = configuration.all("CORSRule").map(rule).collect();
    serde_json::to_string_pretty(&rules).expect("strings and numbers are valid JSON")
}

fn rule(element: &Element) -> Rule {
    let texts = |name| element.all(name).map(|child| child.content.clone()).collect();

    Rule {
        id: element.all("ID").next().map(|id| id.content.clone()),
        allowed_origins: texts("AllowedOrigin"),
        allowed_methods: texts("AllowedMethod"),
        allowed_headers: texts("AllowedHeader"),
        expose_headers: texts("ExposeHeader"),
        max_age_seconds: element.text("MaxAgeSeconds").parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn every_field_survives_both_conversions() {
        let rules = json!([{
            "ID": "<a&b>",
            "AllowedOrigins": ["https://a.example", "https://b.example"],
            "AllowedMethods": ["GET"],
            "AllowedHeaders": ["*"],
            "ExposeHeaders": ["ETag"],
            "MaxAgeSeconds": 0,
        }]);

        for text in [rules.to_string(), json!({ "CORSRules": rules }).to_string()] {
            let xml = Element::parse(&to_xml(&text).unwrap()).unwrap();
            assert_eq!(serde_json::from_str::<Value>(&to_json(&xml)).unwrap(), rules);
        }
    }

    #[test]
    fn a_misspelled_field_is_named() {
        let problem = to_xml(r#"[{"AllowedOrigin": ["*"]}]"#).unwrap_err();
        assert!(problem.message.contains("`AllowedOrigin`"), "{}", problem.message);
    }
}
