//! Formats the savings from tiering, for `costs savings` and `tier plan`.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_learner::live::savings::{Day, Demonstration, Planned, Savings, UNCONFIRMED};
use vaultaire_learner::live::terms::COPIES_COUNTED;
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::output::{bytes, dollars, table, time};

/// Moves that are shown to people; programs get more.
const MOVES_MAX: usize = 10;

pub fn read(json: &str, bucket: Option<&str>) -> Result<Savings, Error> {
    let mut savings: Savings = serde_json::from_str(json).map_err(|error| {
        Error::other_release(format!(
            "this release cannot parse the node's savings report: {error}; use the same release as the node"
        ))
    })?;
    if let Some(bucket) = bucket {
        savings.buckets.retain(|name, _| name == bucket);
        savings.tiers.retain(|row| row.bucket == bucket);
        savings.moves.retain(|row| row.bucket == bucket);
        savings.moved.retain(|row| row.bucket == bucket);
        // These exist only for all buckets together.
        savings.days.clear();
        savings.rules.clear();
        savings.unpriced_objects = 0;
        (savings.owed, savings.least, savings.planned) = (0, None, Planned::default());
        if savings.buckets.is_empty() {
            return Err(Error::Usage(format!(
                "the last plan does not include {bucket}: enable tiering with \
                 `vaultaire tier bucket {bucket}`, then run `vaultaire tier plan`"
            )));
        }
    }
    Ok(savings)
}

pub fn text(savings: &Savings) -> String {
    let (hot, paid) = savings
        .buckets
        .values()
        .fold((0_i64, 0_i64), |sum, one| (sum.0 + one.all_hot, sum.1 + one.paid));
    let mut text = savings.demonstration.map_or_else(String::new, |demonstration| {
        format!(
            "{demonstration}: time and traffic are simulated; the console scales sizes and amounts up {} times\n",
            Demonstration::SCALE
        )
    });
    text += &format!(
        "{} from {} to {}, priced by {}\n",
        outcome(hot, paid),
        time(savings.from.saturating_mul(1000)),
        time(savings.until.saturating_mul(1000)),
        savings.book,
    );
    text.extend(
        savings
            .rule_failures
            .iter()
            .map(|(bucket, why)| format!("objects of {bucket} are not moved, because {why}\n")),
    );
    if let Some(from_s) = savings.metered_from {
        text += &format!(
            "the costs of cloud backends are metered from {}; `vaultaire costs savings --stores` shows them\n",
            Date::of_day(from_s / DAY_S)
        );
    }
    if let Some(amount) = savings.unconfirmed() {
        text += &format!("{} {UNCONFIRMED}\n", dollars(amount));
    }
    if savings.owed > 0 {
        text += &format!(
            "{} in early deletion fees would be due if all objects were deleted now (minimum storage duration)\n",
            dollars(savings.owed)
        );
    }
    let months = months(&savings.days).into_iter().map(|(month, all_hot, paid)| {
        vec![month, dollars(all_hot), dollars(paid), dollars(all_hot - paid)]
    });
    if !savings.days.is_empty() {
        text += &format!("\n{}\n", table(&["MONTH", "ALL HOT", "PAID", "SAVED"], months));
    }
    let buckets = savings.buckets.iter().map(|(name, one)| {
        let state = if one.live { "live" } else { "shadow" };
        vec![
            name.clone(),
            state.to_owned(),
            dollars(one.all_hot),
            dollars(one.paid),
            format!("{} of {}", dollars(one.risked), dollars(one.budget)),
        ]
    });
    text += &format!(
        "\n{}\n",
        table(&["BUCKET", "MODE", "ALL HOT", "PAID", "BUDGET AT RISK"], buckets)
    );
    let tiers = savings.tiers.iter().map(|row| {
        vec![
            row.bucket.clone(),
            row.tier.clone(),
            row.objects.to_string(),
            row.copies.max(1).to_string(),
            bytes(row.stored_bytes()),
            dollars(row.month),
        ]
    });
    let header = ["BUCKET", "TIER", "OBJECTS", "COPIES", "SIZE", "MONTHLY COST"];
    text += &format!("\n{}\n{COPIES_COUNTED}\n", table(&header, tiers));
    text += "Sizes and costs include noncurrent versions, except in adopted buckets.\n";
    if savings.unpriced_objects > 0 {
        text += &format!(
            "{} object(s) were moved to a tier without a price, and are priced at their previous \
             tier; set a price with `vaultaire tier price`\n",
            savings.unpriced_objects
        );
    }
    if savings.least.is_some() || !savings.rules.is_empty() {
        let rules = savings.rules.iter().map(|(name, cost)| {
            let label = if name == "stay" { "no tiering" } else { name };
            vec![label.to_owned(), dollars(*cost)]
        });
        let own =
            (savings.compared == savings.until).then(|| vec!["actual".to_owned(), dollars(paid)]);
        let least = savings.least.map(|cost| vec!["optimum".to_owned(), dollars(cost)]);
        text += &format!(
            "\ncost of each tiering policy until {}:\n{}\n",
            time(savings.compared.saturating_mul(1000)),
            table(&["POLICY", "COST"], own.into_iter().chain(rules).chain(least))
        );
    }
    if savings.until < savings.decides {
        text += &format!(
            "\nthe access log is too short for a plan: accesses are observed until {}\n",
            time(savings.decides.saturating_mul(1000))
        );
        return text;
    }
    let planned = savings.planned;
    if planned.objects > 0 {
        text += &format!(
            "\nthe last plan moves {} object(s), {}, which saves {} in a year\n",
            planned.objects,
            bytes(planned.size_bytes),
            dollars(planned.saves),
        );
    } else if savings.moves.is_empty() {
        text +=
            "\nthe last plan moves nothing; `vaultaire tier plan` evaluates all objects again\n";
    }
    let moves = savings.moves.iter().take(MOVES_MAX).map(|row| {
        vec![
            format!("s3://{}/{}", row.bucket, row.key),
            format!("{} to {}", row.from, row.to),
            dollars(row.saves),
            dollars(row.risk),
        ]
    });
    if !savings.moves.is_empty() {
        text += &table(&["OBJECT", "MOVE", "YEARLY SAVING", "MAX LOSS"], moves);
    }
    text
}

/// Compares the amount paid with the cost of keeping all objects in the hot tier.
pub fn outcome(all_hot: i64, paid: i64) -> String {
    if paid > all_hot {
        return format!(
            "no savings yet: paid {}, against {} without tiering,",
            dollars(paid),
            dollars(all_hot)
        );
    }

    let saved = all_hot - paid;
    let share = if all_hot > 0 { saved as f64 / all_hot as f64 * 100.0 } else { 0.0 };
    format!("saved {} of {} ({share:.1} %)", dollars(saved), dollars(all_hot))
}

/// Adds up the days of each month.
pub fn months(days: &[Day]) -> Vec<(String, i64, i64)> {
    let mut months: BTreeMap<String, (i64, i64)> = BTreeMap::new();
    for day in days {
        let month = day.day.get(..7).unwrap_or(&day.day).to_owned();
        let sum = months.entry(month).or_default();
        *sum = (sum.0 + day.all_hot, sum.1 + day.paid);
    }
    months.into_iter().map(|(month, (all_hot, paid))| (month, all_hot, paid)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_not_shown_as_a_negative_saving() {
        assert_eq!(outcome(4_000_000_000, 3_000_000_000), "saved $1.00 of $4.00 (25.0 %)");
        assert_eq!(
            outcome(100_000, 400_000),
            "no savings yet: paid $0.0004, against $0.0001 without tiering,"
        );
    }

    #[test]
    fn days_add_up_to_months() {
        let day = |day: &str, all_hot, paid| Day { day: day.to_owned(), all_hot, paid };
        let days = [day("2026-11-30", 5, 4), day("2026-12-01", 7, 1), day("2026-12-02", 1, 1)];
        let november = ("2026-11".to_owned(), 5, 4);
        assert_eq!(months(&days), [november, ("2026-12".to_owned(), 8, 2)]);
        assert_eq!(
            (dollars(-2_500_000_000), dollars(1_200_000)),
            ("-$2.50".to_owned(), "$0.0012".to_owned())
        );
    }
}
