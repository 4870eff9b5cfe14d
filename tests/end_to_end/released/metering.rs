//! The costs that a former release has metered are still reported, and metering goes on.

use std::collections::BTreeMap;

use serde_json::Value;
use vaultaire_cluster::runtime::clock::SystemClock;
use vaultaire_proto::Clock;
use vaultaire_tests::shown;

use super::recording::{assert_same, rows, text};
use super::sites::{METERING, Site};

/// On the day of the recording, time and the start of a node add to these. All others are final.
const GROWING: [&str; 2] = ["storage", "requests"];

#[tokio::test(flavor = "multi_thread")]
async fn recorded_charges_are_reported_and_new_ones_are_added() {
    for sites in METERING.recordings() {
        let _store = sites.start("other");
        let main = sites.start("main");

        // Only the comparison with a bill reports a day that is more than two months old.
        let bill = sites.path("main/bill.csv");
        let bill = bill.to_str().expect("a path in UTF-8");
        let found = charges(&main.run_cli(&["savings", "--bill", bill, "--bill-bucket", "tier"]));

        let costs = sites.json("main/costs.json");
        for (what, recorded) in charges(&costs) {
            let amount = *found.get(&what).unwrap_or_else(|| panic!("no {what} in {found:?}"));
            if GROWING.iter().any(|kind| what.starts_with(kind)) {
                assert!(amount >= recorded, "{what}: {amount} is less than {recorded}");
            } else {
                assert_eq!(amount, recorded, "{what}");
            }
        }

        // The recorded seconds of storage cost nothing. The recorded scan prices the rest of the day.
        if SystemClock.now().0 / 1000 >= costs["until"].as_u64().expect("a time") {
            assert!(found.get("storage in GLACIER_IR") > Some(&0), "{found:?}");
        }

        let before = read_bytes(&main);
        assert_same(&shown::everything(&main.client).await, &sites.record);
        assert!(read_bytes(&main) >= before + 19 * (200 << 10), "all objects are in the cloud");
    }
}

/// The metered nano-dollars of each line of a comparison.
fn charges(comparison: &Value) -> BTreeMap<String, u64> {
    let charges = rows(&comparison["lines"]).iter().map(|line| {
        let amount = line["computed_nanousd"].as_u64().expect("an amount");
        (text(line, "what").to_owned(), amount)
    });
    charges.collect()
}

fn read_bytes(site: &Site) -> u64 {
    let report = site.run_cli(&["savings", "--stores"]);
    report["stores"][0]["read_bytes"].as_u64().expect("a number")
}
