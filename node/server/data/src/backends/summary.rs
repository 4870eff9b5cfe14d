//! Formats the redundancy and the usage of disks as text, for both the command line and the console.

use vaultaire_runtime::admin;

/// Such as `3 on 1 disk, 40 on 2 disks`, with what the count covers.
pub fn of_blobs(redundancy: &admin::Redundancy) -> String {
    let admin::Redundancy { scanned_shards, shards, blobs_by_disks, blobs_in_clouds } = redundancy;
    if *scanned_shards == 0 {
        return "not counted yet".to_owned();
    }

    let on_disks = blobs_by_disks.iter().enumerate().filter(|(_, blobs)| **blobs > 0);
    let on_disks = on_disks.map(|(disks, blobs)| match disks {
        0 => format!("{blobs} blob(s) without a reachable copy"),
        1 => format!("{blobs} blob(s) on a single disk"),
        disks => format!("{blobs} blob(s) on {disks} disks"),
    });
    let mut parts: Vec<String> = on_disks.collect();
    if *blobs_in_clouds > 0 {
        parts.push(format!("{blobs_in_clouds} blob(s) in a cloud"));
    }

    let counts = if parts.is_empty() { "no blobs".to_owned() } else { parts.join(", ") };
    if scanned_shards < shards {
        return format!("{counts} at the last scan, in {scanned_shards} of {shards} shards");
    }
    format!("{counts} at the last scan")
}

/// Such as `a node: no (12 blob(s) are on one node)`.
pub fn of_tolerance(tolerance: &admin::FailureTolerance) -> String {
    let admin::FailureTolerance { failure, survives, reason } = tolerance;
    let article = if failure == "site" { "the" } else { "a" };

    match survives {
        Some(true) => format!("{article} {failure}: yes"),
        Some(false) => format!("{article} {failure}: no ({reason})"),
        None => format!("{article} {failure}: unknown ({reason})"),
    }
}

/// Such as `4 disk(s) on 1 node(s), 61% full`. Empty for a tier in a cloud.
pub fn of_disks(tier: &admin::Tier) -> String {
    if tier.disks == 0 {
        return String::new();
    }

    let disks = format!("{} disk(s) on {} node(s)", tier.disks, tier.nodes);
    match tier.used_bytes.saturating_mul(100).checked_div(tier.total_bytes) {
        Some(percent) => format!("{disks}, {percent}% full"),
        None => disks,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_says_what_it_covers() {
        let of = |scanned_shards| {
            let blobs_by_disks = vec![0, 3, 40];
            of_blobs(&admin::Redundancy {
                scanned_shards,
                shards: 4,
                blobs_by_disks,
                blobs_in_clouds: 0,
            })
        };

        assert_eq!(of(0), "not counted yet");
        assert!(of(3).ends_with("in 3 of 4 shards"), "{}", of(3));
        assert_eq!(of(4), "3 blob(s) on a single disk, 40 blob(s) on 2 disks at the last scan");
    }
}
