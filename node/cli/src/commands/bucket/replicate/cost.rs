//! Formats the cost estimate of `vaultaire bucket replicate --dry-run`.

use serde_json::{Value, json};
use vaultaire_runtime::admin::{ReplicasCost, ReplicationCost};

use crate::output::{bytes, dollars, table};

const DAY_MS: u64 = 24 * 3_600_000;
/// Less than this would be rounded to zero.
const SHOWN_NANO_USD_MIN: i64 = 100_000;

/// An unknown amount is `null`.
pub fn json(cost: &ReplicationCost) -> Value {
    let part = |part: ReplicasCost| {
        json!({
            "versions": part.versions,
            "size_bytes": part.size_bytes,
            "egress_nano_usd": part.egress_nano_usd,
            "retrieval_nano_usd": part.retrieval_nano_usd,
            "reads_nano_usd": part.reads_nano_usd,
            "restores_nano_usd": part.restores_nano_usd,
            "writes_nano_usd": part.writes_nano_usd,
            "sending_nano_usd": sending(&part).into_iter().sum::<Option<i64>>(),
            "storage_nano_usd": part.storage_nano_usd,
        })
    };
    json!({
        "existing": cost.existing.map(part),
        "month": cost.month.map(part),
        "recent_ms": cost.recent_ms,
        "archived_versions": cost.archived_versions,
        "archived_bytes": cost.archived_bytes,
        "known_versions": cost.known_versions,
        "price_book": cost.price_book,
        "egress_to": cost.egress_to,
        "egress_nano_usd": cost.egress_nano_usd,
        "tiers": cost.tiers,
        "unknown": cost.unknown,
    })
}

pub fn text(cost: &ReplicationCost, remote: &str) -> String {
    let columns = [("EXISTING, ONCE", cost.existing), ("NEW, EACH MONTH", cost.month)];
    let (titles, parts): (Vec<&str>, Vec<ReplicasCost>) =
        columns.into_iter().filter_map(|(title, part)| Some((title, part?))).unzip();
    let row = |name: &str, cell: &dyn Fn(&ReplicasCost) -> String| -> Vec<String> {
        [name.to_owned()].into_iter().chain(parts.iter().map(cell)).collect()
    };
    let mut rows =
        vec![row("versions", &|part| format!("{} ({})", part.versions, bytes(part.size_bytes)))];
    let writes = format!("requests in {remote}");
    for (place, name) in
        ["egress", "retrieval", "requests here", "restores", &writes].into_iter().enumerate()
    {
        rows.push(row(name, &|part| amount(&[sending(part)[place]])));
    }
    rows.push(row("total transfer", &|part| amount(&sending(part))));
    rows.push(row(&format!("monthly storage in {remote}"), &|part| {
        amount(&[part.storage_nano_usd])
    }));
    let header: Vec<&str> = [""].into_iter().chain(titles).collect();
    [table(&header, rows)].into_iter().chain(notes(cost, remote)).collect::<Vec<_>>().join("\n")
}

fn notes(cost: &ReplicationCost, remote: &str) -> Vec<String> {
    let ReplicationCost { price_book, egress_to, archived_versions, known_versions, .. } = cost;
    let days = (cost.recent_ms + DAY_MS / 2) / DAY_MS;
    let mut notes = vec![format!(
        "the monthly estimate is based on the versions of the last {days} day(s) that still exist"
    )];
    if let Some(price) = cost.egress_nano_usd {
        notes.push(format!(
            "egress costs {} a GB: `{egress_to}` in the price book {price_book}",
            dollars(price)
        ));
    }
    if !cost.tiers.is_empty() {
        notes.push(format!("replicas are stored in tier {} of {remote}", cost.tiers.join(", ")));
    }
    if cost.existing.is_none() {
        notes.push("existing versions are not replicated; --existing includes them".to_owned());
    }
    if *archived_versions > 0 {
        let size = bytes(cost.archived_bytes);
        notes.push(format!("{archived_versions} archived version(s), {size}, are excluded; --with-archives restores them"));
    }
    if *known_versions > 0 {
        notes.push(format!(
            "{known_versions} version(s) are excluded, because {remote} should have them already"
        ));
    }
    notes.extend(cost.unknown.iter().map(|why| format!("unknown: {why}")));
    notes
}

fn sending(part: &ReplicasCost) -> [Option<i64>; 5] {
    [
        part.egress_nano_usd,
        part.retrieval_nano_usd,
        part.reads_nano_usd,
        part.restores_nano_usd,
        part.writes_nano_usd,
    ]
}

/// Formats a sum so that it reads as zero only if it is zero.
fn amount(parts: &[Option<i64>]) -> String {
    let known = parts.iter().flatten().fold(0_i64, |sum, part| sum.saturating_add(*part));
    match (parts.contains(&None), known) {
        (true, ..SHOWN_NANO_USD_MIN) => "unknown".to_owned(),
        (true, _) => format!("{} + unknown", dollars(known)),
        (false, 1..SHOWN_NANO_USD_MIN) => format!("under {}", dollars(SHOWN_NANO_USD_MIN)),
        (false, _) => dollars(known),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nothing_reads_as_zero() {
        assert_eq!(amount(&[Some(0), Some(0)]), "$0.0000");
        assert_eq!(amount(&[Some(0), None]), "unknown");
        assert_eq!(amount(&[Some(400)]), "under $0.0001");
        assert_eq!(amount(&[Some(2_000_000_000), None]), "$2.00 + unknown");
    }
}
