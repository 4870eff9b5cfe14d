//! The demonstration: sixty days of traffic in two minutes, objects in every tier, and money saved.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use vaultaire_tests::server::{Options, Server};

use crate::console::on;
use crate::surfaces::get;

const WITHIN: Duration = Duration::from_secs(420);

/// The provider bills whole days, and the ledger counts from the hour in which the node sees a
/// transition. So the ledger may lack about one day of the saving, and must not overstate it.
const LEDGER_TO_BILL: std::ops::Range<f64> = 0.95..1.005;

/// Whether the body is what the demonstration writes: a line with the key, repeated.
fn is_whole(key: &str, body: &[u8]) -> bool {
    let line = format!("{key}\n").into_bytes();
    body.len() == 6 << 20 && body.chunks(line.len()).all(|chunk| line.starts_with(chunk))
}

fn ask(server: &Server, line: &[&str]) -> Option<Value> {
    let ended = on(server, &[line, &["--json"]].concat());
    (ended.code == 0).then(|| ended.json())
}

/// The ledger counts only the users' objects. The hot tier also holds the access log, whose files depend on timing.
fn objects_in(server: &Server, tier: &str) -> u64 {
    let savings = ask(server, &["savings"]).expect("a ledger");
    let rows = savings["tiers"].as_array().expect("tiers").iter();
    rows.filter(|row| row["tier"] == tier).filter_map(|row| row["objects"].as_u64()).sum()
}

fn total_saved(server: &Server) -> i64 {
    let savings = ask(server, &["savings"]).expect("a ledger");
    let days = savings["days"].as_array().expect("days");
    let sum = |name: &str| days.iter().filter_map(|day| day[name].as_i64()).sum::<i64>();
    sum("all_hot") - sum("paid")
}

#[tokio::test(flavor = "multi_thread")]
async fn sixty_days_fill_every_tier_and_save_the_same_on_a_busy_machine() {
    let start =
        || Server::start(Options { extra_args: vec!["--demo".to_owned()], ..Options::default() });
    let server = start();
    let starved = start();
    let began = Instant::now();
    let page = || get(server.ready("http_url"), "/savings").1;
    let first = page();
    assert!(first.contains("http-equiv=\"refresh\"") && first.contains("are simulated"), "{first}");

    // The second demonstration is stopped again and again for longer than a day takes, as on a busy machine.
    let starved_pid = Pid::from_raw(starved.pid().cast_signed()).expect("a pid");
    for _ in 0..8 {
        tokio::time::sleep(Duration::from_millis(4300)).await;
        kill_process(starved_pid, Signal::STOP).expect("a signal can be sent");
        tokio::time::sleep(Duration::from_secs(4)).await;
        kill_process(starved_pid, Signal::CONT).expect("a signal can be sent");
    }
    while ![&server, &starved].iter().all(|one| one.log_tail().contains("demonstration is over")) {
        assert!(began.elapsed() < WITHIN, "{}\n{}", server.log_tail(), starved.log_tail());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    let tiers = |server| ["hot", "warm", "cold"].map(|tier| objects_in(server, tier));
    assert!(tiers(&server).iter().all(|objects| *objects > 0), "{:?}", tiers(&server));
    assert_eq!(tiers(&server), tiers(&starved));

    let totals = [&server, &starved].map(total_saved);
    assert!(
        totals[0] > 0 && totals[0].abs_diff(totals[1]) < totals[0].unsigned_abs() / 200,
        "{totals:?}"
    );
    assert!(page().contains("saved in 60 simulated days") && !page().contains("http-equiv"));

    let printed = tokio::task::block_in_place(|| on(&server, &["savings"]).done().stdout);
    let log = std::fs::read_to_string(server.data_dir().with_extension("log")).expect("a log");
    for text in [page(), printed, log] {
        assert!(text.contains("demonstration, day ") && text.contains(" of 60"), "{text}");
    }
    let client = server.client();
    let listed = client.list_objects_v2().bucket(server.bucket()).send().await.expect("a list");
    assert!(listed.contents().len() > 20, "{:?}", listed.key_count());
    for key in listed.contents().iter().filter_map(|object| object.key()) {
        match client.get_object().bucket(server.bucket()).key(key).send().await {
            Ok(got) => {
                let body = got.body.collect().await.expect("a body").into_bytes().to_vec();
                assert!(is_whole(key, &body), "{key}");
            }
            // The object may have expired since it was listed.
            Err(error) => assert!(key.starts_with("exports/"), "{key}: {error:?}"),
        }
    }
    tokio::task::block_in_place(|| on(&server, &["verify"]).done());
}

#[test]
fn an_adopted_bucket_saves_what_its_provider_bills_less() {
    let extra_args = vec!["--demo-adopt".to_owned()];
    let (server, began) =
        (Server::start(Options { extra_args, ..Options::default() }), Instant::now());
    let last = loop {
        let log = server.log_tail();
        if let Some(last) = log.lines().find(|line| line.contains("The provider has billed")) {
            break last.to_owned();
        }
        assert!(began.elapsed() < WITHIN && !log.contains("the demo failed"), "{log}");
        std::thread::sleep(Duration::from_secs(1));
    };
    let amounts = last.split('$').skip(1).map(|rest| rest.split(' ').next().unwrap_or_default());
    let amounts: Vec<f64> =
        amounts.filter_map(|text| text.trim_end_matches('.').parse().ok()).collect();
    let [billed, ledger] = amounts[..] else { panic!("two amounts were expected: {last}") };

    assert!((100.0..700.0).contains(&billed), "{last}");
    assert!(LEDGER_TO_BILL.contains(&(ledger / billed)), "{last}");
    eprintln!("{last}");
    assert_eq!(ask(&server, &["adopt", "status"]), Some(serde_json::json!({ "buckets": [] })));
}
