//! Describes for an operator which objects and changes the replication rules for one destination do not replicate.

use vaultaire_proto::LinkId;
use vaultaire_proto::row::replication::ReplicationRule;

pub(super) fn describe(
    link: LinkId,
    former: &[ReplicationRule],
    new: &[ReplicationRule],
) -> Vec<String> {
    let is_of_link = |rule: &&ReplicationRule| rule.is_enabled && rule.link() == link;
    let rules = Vec::from_iter(new.iter().filter(is_of_link));
    let mut limits = Vec::new();

    let filters: Option<Vec<String>> = rules.iter().map(|rule| filter(rule)).collect();
    if let Some(filters) = filters {
        limits.push(format!("only objects with {} replicate", filters.join(" or ")));
    }

    for before in former.iter().filter(is_of_link) {
        let is_dropped =
            rules.iter().any(|now| now.id == before.id && !prefix(before).starts_with(prefix(now)));
        if is_dropped {
            limits.push(format!("the new prefix replaces {:?}", prefix(before)));
        }
    }

    for rule in rules {
        let id = &rule.id;
        limits.extend((!rule.sends_markers).then(|| format!("rule {id:?} omits delete markers")));
        limits.extend(rule.skips_kms.then(|| format!("rule {id:?} omits SSE-KMS objects")));
        limits.extend((!rule.xml.is_empty()).then(|| {
            format!("rule {id:?} was set over S3, and stays subject to the policies that limit such rules")
        }));
    }
    limits
}

fn prefix(rule: &ReplicationRule) -> &str {
    rule.filter.prefix.as_deref().unwrap_or_default()
}

/// None: the rule selects every object.
fn filter(rule: &ReplicationRule) -> Option<String> {
    let prefix = Some(prefix(rule)).filter(|prefix| !prefix.is_empty());
    let prefix = prefix.map(|prefix| format!("the prefix {prefix:?}"));
    let tags = rule.filter.tags.iter().map(|(name, value)| format!("the tag {name:?}={value:?}"));

    let conditions = Vec::from_iter(prefix.into_iter().chain(tags));
    (!conditions.is_empty()).then(|| conditions.join(" and "))
}
