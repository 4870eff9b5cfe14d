//! Formats the costs and savings that `vaultaire adopt status` and `unadopt` print.

use serde_json::{Map, Value, json};
use vaultaire_runtime::admin::{Adoption, AdoptionSaving, UnadoptBucketResponse};

use crate::output::adoption::Line;
use crate::output::{bare, bytes, dollars, time};

const CENT: i64 = 10_000_000;

pub fn lines(adoption: &Adoption) -> Vec<Line> {
    let name = bare(&adoption.name);
    if !adoption.azure_account.is_empty() || adoption.migration.is_some() {
        return Vec::new();
    }
    let Some(saving) = &adoption.saving else {
        return vec![(
            "savings",
            format!("tiering is off; `vaultaire tier bucket {name}` starts estimating savings"),
        )];
    };
    if saving.listed_ms == 0 {
        return vec![(
            "inventory",
            "none is complete yet; `vaultaire tier plan` waits for one".to_owned(),
        )];
    }
    let inventory = format!(
        "{} objects, {}, at {} (for {}); storage costs {} a month by {}",
        saving.objects,
        bytes(saving.size_bytes),
        time(saving.listed_ms),
        dollars(saving.listing_nano_usd),
        dollars(saving.month_nano_usd),
        saving.book
    );
    let mut lines = vec![("inventory", inventory), ("reads", reads(adoption, saving))];
    if saving.live || !saving.moved.is_empty() {
        let mut moved: Vec<String> = saving
            .moved
            .iter()
            .map(|(class, objects)| format!("; {objects} moved to {class}"))
            .collect();
        moved.sort();
        lines.push((
            "saved",
            format!("{} so far, after all fees{}", dollars(saving.saved_nano_usd), moved.concat()),
        ));
    }
    lines.push((if saving.live { "will save" } else { "would save" }, promise(saving)));
    let staying =
        saving.staying.iter().map(|staying| format!("{} {}", staying.objects, staying.words));
    lines.extend(
        (0..).zip(staying).map(|(place, text)| (if place == 0 { "not moved" } else { "" }, text)),
    );
    if !saving.live && saving.planned_objects > 0 {
        let listeners = adoption
            .survey
            .as_ref()
            .map(|survey| survey.tag_listeners.join(", "))
            .unwrap_or_default();
        if !listeners.is_empty() {
            lines.push((
                "warning",
                format!("each tag triggers {listeners}, whose cost is not included"),
            ));
        }
        let cents = saving.risk_nano_usd / CENT + 1;
        lines.push((
            "to start",
            format!(
                "vaultaire adopt rule {name} > rules.json    # apply once to the source bucket"
            ),
        ));
        lines.push((
            "",
            format!(
                "vaultaire tier bucket {name} --live --risk {}.{:02}usd",
                cents / 100,
                cents % 100
            ),
        ));
    }
    lines
}

fn reads(adoption: &Adoption, saving: &AdoptionSaving) -> String {
    let planning = adoption.planning.clone().unwrap_or_default();
    let known = match (planning.log.as_ref(), saving.direct_share) {
        (Some(log), Some(share)) => {
            format!("from {log}, of which {:.0} % go directly to the source bucket", share * 100.0)
        }
        (Some(log), None) => format!("from {log}"),
        (None, _) if planning.sees_all_reads() => {
            "all go through this cluster (--all-traffic-here)".to_owned()
        }
        (None, _) => {
            "only reads through this cluster are known; pass --log or --all-traffic-here".to_owned()
        }
    };
    match planning.nodes_in {
        Some(_) => format!(
            "{known}; their transfer to the nodes costs {} a month",
            dollars(saving.transfer_month_nano_usd)
        ),
        None => format!("{known}; transfer to the nodes is not priced without --nodes-in"),
    }
}

fn promise(saving: &AdoptionSaving) -> String {
    if saving.decides_ms > 0 {
        return format!(
            "not known before {}: a plan needs two weeks of reads",
            time(saving.decides_ms)
        );
    }
    if saving.planned_objects == 0 {
        return if saving.live {
            "the last plan has no further moves"
        } else {
            "nothing under the current plan"
        }
        .to_owned();
    }
    let month = saving.year_saving_nano_usd / 12;
    let share = month as f64 / saving.month_nano_usd.max(1) as f64 * 100.0;
    let paid_back = match saving.year_saving_nano_usd {
        ..=0 => "never paid back".to_owned(),
        year => format!(
            "paid back by day {:.0}",
            (365.0 * saving.fees_nano_usd as f64 / (year + saving.fees_nano_usd) as f64).ceil()
        ),
    };
    format!(
        "{} a month ({share:.0} %) over the next year, by moving {} objects of {} for {}, {paid_back}; up to {} if none of them is read",
        dollars(month),
        saving.planned_objects,
        bytes(saving.planned_bytes),
        dollars(saving.fees_nano_usd),
        dollars(saving.settled_month_saving_nano_usd),
    )
}

/// The changes that remain in a source bucket after `unadopt`, such as storage classes and lifecycle rules.
pub fn left_behind(answer: &UnadoptBucketResponse) -> Vec<Line> {
    let classes = answer.left.iter().map(|left| {
        let price = dollars(left.read_gigabyte_nano_usd);
        (
            "classes",
            format!(
                "{} objects stay in {}, where reading a gigabyte costs {price}",
                left.objects, left.storage_class
            ),
        )
    });
    let mut lines: Vec<Line> = classes.collect();
    if answer.removed_tags > 0 {
        lines.push(("tags", format!("removed from {} objects", answer.removed_tags)));
    }
    if !lines.is_empty() {
        lines.push((
            "rules",
            "remove the source bucket's lifecycle rules whose IDs start with vaultaire-".to_owned(),
        ));
    }
    lines
}

pub fn to_json(saving: &AdoptionSaving) -> Value {
    let staying =
        saving.staying.iter().map(|staying| (staying.reason.clone(), staying.objects.into()));
    json!({
        "live": saving.live,
        "book": saving.book,
        "listed_ms": saving.listed_ms,
        "objects": saving.objects,
        "size_bytes": saving.size_bytes,
        "listing_nano_usd": saving.listing_nano_usd,
        "month_nano_usd": saving.month_nano_usd,
        "decides_ms": saving.decides_ms,
        "planned_objects": saving.planned_objects,
        "planned_bytes": saving.planned_bytes,
        "year_saving_nano_usd": saving.year_saving_nano_usd,
        "settled_month_saving_nano_usd": saving.settled_month_saving_nano_usd,
        "fees_nano_usd": saving.fees_nano_usd,
        "risk_nano_usd": saving.risk_nano_usd,
        "transfer_month_nano_usd": saving.transfer_month_nano_usd,
        "saved_nano_usd": saving.saved_nano_usd,
        "direct_share": saving.direct_share,
        "moved": saving.moved,
        "staying": staying.collect::<Map<_, _>>(),
    })
}
