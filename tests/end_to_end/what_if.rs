//! `vaultaire simulate`, `explain`, `generate-trace` and `prices`. They need no running node.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::console::{run, texts, vaultaire};

/// Writes a log with photos that are never read again, and one small file that is read daily.
fn log(folder: &Path) -> String {
    const START_S: u64 = 1_767_225_600;
    const DAY_S: u64 = 86_400;
    let mut text = "timestamp,bucket,key,operation,size,bytes\n".to_owned();
    for number in 0..20 {
        text += &format!("{},photos,2026/{number}.raw,PUT,50000000,\n", START_S + number);
    }
    text += &format!("{},site,index.html,PUT,4000,\n", START_S + 30);
    for day in 1..200 {
        text += &format!("{},site,index.html,GET,4000,\n", START_S + day * DAY_S);
    }
    let path = folder.join("log.csv");
    fs::write(&path, text).expect("the folder takes files");
    path.display().to_string()
}

fn json(line: &[&str]) -> Value {
    run(vaultaire(line)).done().json()
}

fn refused(line: &[&str], code: i32, told: &str) {
    run(vaultaire(line)).refused(code, &[told]);
}

#[test]
fn a_log_is_simulated_and_its_decisions_are_written() {
    let folder = tempfile::tempdir().expect("a folder");
    let (log, decisions) = (log(folder.path()), folder.path().join("decisions.csv"));
    let decisions = decisions.display().to_string();
    let page = folder.path().join("saving.html").display().to_string();
    let found =
        json(&["simulate", "--log", &log, "--json", "--decisions", &decisions, "--report", &page]);
    let page = fs::read_to_string(page).expect("it was written");
    assert!(page.contains("<h2>Recommendations</h2>") && page.contains("<svg"), "{page}");
    let guarded = &found["policies"]["guarded"];
    for told in ["budget_nanousd", "excess_nanousd", "switching_nanousd"] {
        assert!(guarded[told].is_object(), "{told}: {guarded}");
    }
    let total = |bill: &Value| bill["total_nanousd"].as_i64().expect("an integer");
    let (all_hot, optimum) = (total(&found["all_hot"]), total(&found["optimum"]));
    assert_eq!(total(&found["policies"]["stay"]), all_hot);
    assert!(optimum * 3 < all_hot, "photos that nobody reads belong elsewhere: {found}");
    for name in ["idle-30-90", "intelligent-tiering", "adaptive-ttl", "break-even"] {
        let cost = total(&found["policies"][name]);
        assert!((optimum..=all_hot).contains(&cost), "{name}: {found}");
    }
    // Under every policy, the small file stays in its tier.
    let of_site = |bill: &Value| bill["by_bucket"]["site"].as_i64();
    assert_eq!(of_site(&found["optimum"]), of_site(&found["all_hot"]));
    let written = fs::read_to_string(&decisions).expect("it was written");
    assert!(written.starts_with("timestamp,bucket,key,policy,from,to\n"));
    assert!(written.contains("photos,2026/7.raw,optimum,,GLACIER_IR\n"), "{written}");
    assert!(written.contains("photos,2026/7.raw,idle-30-90,STANDARD,STANDARD_IA\n"), "{written}");
    // People get a table.
    let text = run(vaultaire(&["simulate", "--log", &log, "--policies", "break-even"])).stdout;
    assert!(text.contains("OF OPTIMUM") && !text.contains("idle-30-90"), "{text}");
}

#[test]
fn a_log_is_made_up_and_learnt_from() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = |name: &str| folder.path().join(name).display().to_string();
    let (log, model) = (file("made.csv"), file("model.safetensors"));
    let make = ["generate-trace", "--objects", "2000", "--days", "150", "--output"];
    let made = json(&[&make[..], &[&log, "--json"]].concat());
    assert!(made["objects"].as_u64() > Some(1_000) && made["classes"]["web"].is_object(), "{made}");
    let again = run(vaultaire(&[&make[..], &["-"]].concat())).stdout;
    let written = fs::read_to_string(&log).expect("it was written");
    assert_eq!(written, again, "the same seed makes the same");
    // The 60th day of 2025.
    let learn = ["simulate", "--log", &log, "--json", "--policies", "stay,learned"];
    let learn = [&learn[..], &["--charge-from", "1740873600"]].concat();
    let records = file("records.jsonl");
    let written = ["--write-model", &model, "--records", &records];
    let found = json(&[&learn[..], &written].concat());
    let total = |bill: &Value| bill["total_nanousd"].as_i64().expect("an integer");
    let learned = total(&found["policies"]["learned"]);
    assert!(learned < total(&found["all_hot"]) && learned > total(&found["optimum"]), "{found}");
    // The written weights are used unchanged.
    let reused = json(&[&learn[..], &["--model", &model]].concat());
    assert_eq!(reused["model"], found["model"]);
    assert!(found["model"].as_str().is_some_and(|hash| hash.len() == 64), "{found}");
    // Every recorded decision can be reproduced and explained in words.
    let explained = json(&["explain", "--records", &records, "--json"]);
    let lines = fs::read_to_string(&records).expect("it was written");
    assert_eq!(explained["same"].as_u64(), Some(lines.lines().count() as u64));
    assert!(explained["same"].as_u64() > Some(100), "{explained}");
    let first: Value = serde_json::from_str(lines.lines().next().expect("a line")).expect("JSON");
    let name = format!("{}/{}", first["bucket"], first["key"]).replace('"', "");
    let told = run(vaultaire(&["explain", "--records", &records, "--key", &name])).stdout;
    assert!(told.contains("EXPECTED YEARLY COST") && told.contains(&name), "{told}");
    let other = ["explain", "--records", &records, "--prices", "aws-eu-west-1"];
    refused(&other, 1, "the decision was priced by");
    let size = format!("\"size\":{}", first["size"]);
    fs::write(&records, lines.replacen(&size, "\"size\":1", 1)).expect("the folder takes files");
    refused(&["explain", "--records", &records], 1, "replaying it gives a different decision");
    fs::write(&records, "garbage\n").expect("the folder takes files");
    refused(&["explain", "--records", &records], 1, "(line 1)");
    let rules = ["simulate", "--log", &log, "--policies", "stay", "--records", &records];
    refused(&rules, 2, "need a policy that learns");
    let guarded = ["simulate", "--log", &log, "--policies", "guarded", "--records", &records];
    refused(&guarded, 2, "needs the policy `learned`");
    fs::write(&model, b"no network").expect("the folder takes files");
    refused(&[&learn[..], &["--model", &model]].concat(), 1, "this is not a model file");
    refused(&[&make[..], &["-", "--class", "tapes"]].concat(), 2, "there is no class of workload");
    refused(&[&make[..], &["-", "--start", "today"]].concat(), 2, "--start today: expected a date");
}

#[test]
fn logs_are_read_as_s3_writes_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let logs = folder.path().join("logs");
    fs::create_dir(&logs).expect("the folder takes folders");
    let line = |day: u32, operation: &str, sent: u32| {
        let range = if operation == "REST.PUT.OBJECT" { "200 - -" } else { "206 -" };
        let sent = if operation == "REST.PUT.OBJECT" { String::new() } else { format!(" {sent}") };
        format!(
            "owner photos [{day:02}/Jan/2026:10:00:00 +0000] 192.0.2.3 caller 3E57 {operation} a%2520b.jpg \"GET /a HTTP/1.1\" {range}{sent} 50000000 7 5 \"-\" \"agent\" - host SigV4 cipher AuthHeader photos.example TLSv1.3 - -\n"
        )
    };
    fs::write(logs.join("2026-01-01"), line(1, "REST.PUT.OBJECT", 0)).expect("a file");
    let reads: String = (0..3).map(|_| line(9, "REST.GET.OBJECT", 1_000_000)).collect();
    fs::write(logs.join("2026-01-09"), reads + "garbage\n").expect("a file");
    let shown = logs.display().to_string();
    let line = ["simulate", "--log", &shown, "--json", "--policies", "stay"];
    let simulated = run(vaultaire(&line)).done();
    let told = &simulated.stderr;
    assert!(told.contains("warning: 1 of 5 lines are not accesses"), "{told}");
    let found = simulated.json();
    assert_eq!((&found["objects"], &found["versions"]), (&1.into(), &1.into()), "{found}");
    // One PUT at $0.005 and three GETs at $0.0004 per thousand.
    assert_eq!(found["all_hot"]["by_kind"]["requests"], Value::from(5_000 + 3 * 400), "{found}");
    refused(&["simulate", "--log", &folder.path().join("none").display().to_string()], 1, "none");
}

#[test]
fn a_book_that_is_shown_is_a_book_that_is_read() {
    let folder = tempfile::tempdir().expect("a folder");
    let (log, own) = (log(folder.path()), folder.path().join("own.toml"));
    let own = own.display().to_string();
    let shown = run(vaultaire(&["prices", "show", "builtin"])).stdout;
    fs::write(&own, &shown).expect("the folder takes files");
    let by = |book: &str| {
        let mut found = json(&["simulate", "--log", &log, "--json", "--prices", book]);
        // Their commands repeat how the book was named.
        found["actions"].take();
        found
    };
    assert_eq!(by(&own), by("builtin"));
    let differences =
        || json(&["prices", "diff", "builtin", &own, "--json"])["differences"].clone();
    assert_eq!(differences(), Value::Array(vec![]));
    // One price is lower, and the date is ten years earlier.
    let text = shown.replace("\"0.0125\"\nput", "\"0.01\"\nput");
    let text = text.replacen("date = \"2026", "date = \"2016", 1);
    fs::write(&own, text).expect("the folder takes files");
    let differences = differences();
    let differs = |what: &str| texts(&differences, "what").contains(&what);
    assert!(differs("date") && differs("tier.STANDARD_IA.storage_gb_month"), "{differences}");
    let warning = json(&["prices", "check", &own, "--json"])["warning"].to_string();
    assert!(warning.contains("days ago"), "{warning}");
}

#[test]
fn a_book_over_another_one_changes_what_it_says() {
    let folder = tempfile::tempdir().expect("a folder");
    let (log, own) = (log(folder.path()), folder.path().join("own.toml"));
    let text = "base = \"builtin\"\nname = \"ours\"\nremove = [\"GLACIER_IR\"]\n\n[[tier]]\nname = \"STANDARD\"\nstorage_gb_month = \"0.02\"\n";
    fs::write(&own, text).expect("the folder takes files");
    let own = own.display().to_string();
    let differences = json(&["prices", "diff", "builtin", &own, "--json"])["differences"].clone();
    let to = |what: &str| {
        let all = differences.as_array().expect("a list");
        all.iter().find(|one| one["what"] == what).map(|one| one["to"].clone())
    };
    assert_eq!(to("tier.STANDARD.storage_gb_month"), Some("0.02".into()), "{differences}");
    assert_eq!(to("tier.GLACIER_IR.storage_gb_month"), Some("".into()), "{differences}");
    let tiers = json(&["simulate", "--log", &log, "--json", "--prices", &own])["tiers"].clone();
    assert!(!tiers.to_string().contains("GLACIER_IR"), "{tiers}");
    // Every built-in price book is listed, is valid and can price a log.
    let books = json(&["prices", "show", "--json"])["books"].clone();
    let names = texts(&books, "name");
    assert!(names.contains(&"azure-eastus") && names.contains(&"self-hosted"), "{names:?}");
    for name in names {
        assert_eq!(json(&["prices", "check", name, "--json"])["name"], name);
        assert_eq!(json(&["simulate", "--log", &log, "--json", "--prices", name])["book"], name);
    }
    // The account's free allowances are mentioned, but not deducted.
    let told = run(vaultaire(&["simulate", "--log", &log, "--prices", "backblaze-b2"])).stderr;
    assert!(told.contains("free allowances") && told.contains("10 GB stored each month"), "{told}");
}

/// The inventory lists old films in an archive, and photos that nobody has looked at for years.
#[test]
fn savings_are_against_today_and_come_with_rules() {
    let folder = tempfile::tempdir().expect("a folder");
    let several = log(folder.path());
    let file = |name: &str| folder.path().join(name).display().to_string();
    // Present rules are those of one bucket.
    let (rows, log) = (fs::read_to_string(&several).expect("it was written"), file("photos.csv"));
    fs::write(&log, rows.replace(",site,", ",photos,")).expect("the folder takes files");
    let (inventory, present) = (file("inventory.csv"), file("present.json"));
    let mut rows = "Bucket,Key,Size,LastModifiedDate,StorageClass\n".to_owned();
    for number in 0..10 {
        rows += &format!("photos,films/{number},100000000000,2020-01-01T00:00:00Z,DEEP_ARCHIVE\n");
        rows += &format!("photos,old/{number},10000000000,2020-01-01T00:00:00Z,STANDARD\n");
    }
    fs::write(&inventory, rows).expect("the folder takes files");
    let rule = r#"{ "ID": "uploads", "Status": "Enabled", "Filter": { "Prefix": "" }, "AbortIncompleteMultipartUpload": { "DaysAfterInitiation": 7 } }"#;
    fs::write(&present, format!("{{ \"Rules\": [{rule}] }}")).expect("the folder takes files");
    let (rules, folders) = (file("rules.json"), file("folders.csv"));
    let line = ["simulate", "--log", &log, "--inventory", &inventory, "--policies", "idle-30-90"];
    let outputs = ["--lifecycle", &present, "--rules", &rules, "--folders", &folders];
    let found = json(&[&line[..], &outputs, &["--json"]].concat());
    let total = |bill: &Value| bill["total_nanousd"].as_i64().expect("an integer");
    assert!(total(&found["today"]) * 3 < total(&found["all_hot"]), "{found}");
    let saving = total(&found["today"]) - total(&found["policies"]["idle-30-90"]);
    assert_eq!(total(&found["savings"]["idle-30-90"]), saving);
    assert!(saving > 0, "{found}");
    assert_eq!(
        found["policies"]["present-rules"]["total_nanousd"],
        found["today"]["total_nanousd"]
    );
    let written = fs::read_to_string(&rules).expect("it was written");
    let written: Value = serde_json::from_str(&written).expect("JSON");
    let written = &written["Rules"];
    // One rule does for the bucket, as none moves a film out of its archive.
    assert_eq!(written[0]["Filter"]["Prefix"], "", "{written}");
    assert_eq!(written[0]["Transitions"][0]["StorageClass"], "INTELLIGENT_TIERING", "{written}");
    assert!(texts(written, "ID").contains(&"uploads"), "{written}");
    let written = fs::read_to_string(&folders).expect("it was written");
    assert!(
        written.lines().nth(1).is_some_and(|row| row.starts_with("photos,old/,10,")),
        "{written}"
    );
    // A second inventory, of a bucket with versions.
    let versions = file("versions.csv");
    let row = |latest: bool| format!("films,a,{latest},1000000000000,2020-01-01T00:00:00Z\n");
    let rows = "Bucket,Key,IsLatest,Size,LastModifiedDate\n".to_owned() + &row(true) + &row(false);
    fs::write(&versions, rows).expect("the folder takes files");
    let text = run(vaultaire(&[&line[..], &["--inventory", &versions]].concat())).done().stdout;
    assert!(text.contains("1 noncurrent versions (931.3 GiB): $21.42 a month"), "{text}");
    for told in ["current cost:", "PER YEAR", "--keep-versions 30", "INTELLIGENT_TIERING at once"] {
        assert!(text.contains(told), "{told}: {text}");
    }
    refused(&[&line[..], &["--rules", &file("rules.txt")]].concat(), 2, "has to end in .json");
    refused(&["simulate", "--log", &several, "--lifecycle", &present], 2, "of one bucket");
    refused(
        &[&line[..], &["--rules", &rules, "--prices", "backblaze-b2"]].concat(),
        2,
        "does not support lifecycle transitions",
    );
    for (book, part) in [("azure-eastus", "tierToCold"), ("gcs-us-central1", "SetStorageClass")] {
        let line = ["simulate", "--log", &log, "--policies", "stay", "--prices", book];
        run(vaultaire(&[&line[..], &["--rules", &rules]].concat())).done();
        let written = fs::read_to_string(&rules).expect("it was written");
        assert!(written.contains(part), "{book}: {written}");
    }
    // A small page that is read every day stays where it is.
    let (page, none) = (file("page.csv"), file("none.json"));
    let text = fs::read_to_string(&several).expect("it was written");
    let rows = text.lines().filter(|line| !line.contains("photos")).collect::<Vec<_>>().join("\n");
    fs::write(&page, rows).expect("the folder takes files");
    let line_of_page =
        ["simulate", "--log", &page, "--policies", "stay", "--prices", "azure-eastus"];
    let told = run(vaultaire(&[&line_of_page[..], &["--rules", &none]].concat())).stderr;
    assert!(told.contains("no lifecycle rule would save anything") && !Path::new(&none).exists());
    let terraform = file("rules.tf");
    run(vaultaire(&[&line[..], &["--rules", &terraform]].concat())).done();
    let written = fs::read_to_string(&terraform).expect("it was written");
    assert!(written.contains("aws_s3_bucket_lifecycle_configuration"), "{written}");
}

/// Twenty files of 1 TB, of which one is read every other day for 200 days.
fn large_log(folder: &Path) -> String {
    let mut text = "timestamp,bucket,key,operation,size,bytes\n".to_owned();
    for number in 0..100_u64 {
        let at_s = 1_767_225_600 + number * 2 * 86_400;
        text += &format!("{at_s},films,{},GET,1000000000000,\n", number % 20);
    }

    let path = folder.join("large.csv");
    fs::write(&path, text).expect("the folder takes files");
    path.display().to_string()
}

#[test]
fn a_small_bill_gets_no_cluster() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = log(folder.path());
    let page = folder.path().join("saving.html").display().to_string();

    let ended = run(vaultaire(&["simulate", "--log", &log, "--report", &page])).done();
    assert!(ended.stderr.contains("so far, the best option is"), "{}", ended.stderr);

    let text = ended.stdout;
    let page = fs::read_to_string(page).expect("it was written");

    for shown in [&text, &page] {
        for told in
            ["cluster is not worth running", "vaultaire-tiering", "wasabi", "own-disks-and-cloud"]
        {
            assert!(shown.contains(told), "{told}: {shown}");
        }
        assert!(!shown.contains("vaultaire tier bucket"), "{shown}");
    }
}

#[test]
fn the_verdict_comes_first_and_then_the_ranking() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = large_log(folder.path());
    let page = folder.path().join("saving.html").display().to_string();

    let line = ["simulate", "--log", &log, "--policies", "stay", "--outside-percent", "100"];
    let text = run(vaultaire(&[&line[..], &["--report", &page]].concat())).done().stdout;
    assert!(text.starts_with("Recommended: backblaze-b2"), "{text}");

    let mut rows = text.lines().skip_while(|row| !row.starts_with("RANK"));
    let best: Vec<&str> = rows.nth(1).expect("a ranking").split_whitespace().take(2).collect();
    assert_eq!(best, ["1", "backblaze-b2"], "{text}");

    let place = |told: &str| text.find(told).unwrap_or_else(|| panic!("{told}: {text}"));
    let places = ["RANK", "SURVIVES", "current cost:", "OF OPTIMUM"].map(place);
    assert!(places.is_sorted(), "{text}");

    let page = fs::read_to_string(page).expect("it was written");
    assert!(page.contains("Recommended: <b><bdi>backblaze-b2</bdi></b></h1>"), "{page}");
}

#[test]
fn advice_that_rounds_to_nothing_is_not_printed() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = log(folder.path());
    let text = fs::read_to_string(&path).expect("it was written");
    fs::write(&path, text.replace("50000000", "1000000")).expect("the folder takes files");

    let text = run(vaultaire(&["simulate", "--log", &path, "--policies", "none"])).done().stdout;
    assert!(text.contains("No lifecycle rule") && !text.contains("Recommend"), "{text}");
}

#[test]
fn a_setup_is_not_written_with_the_default_prices_for_another_provider() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = folder.path().join("log.json").display().to_string();
    let plan = folder.path().join("plan");
    let record = r#"{"time": "2026-01-01T00:00:00Z", "category": "StorageRead", "operationName": "GetBlob", "statusCode": 200, "properties": {"objectKey": "/account/media/a", "responseBodySize": 9}}"#;
    fs::write(&log, record).expect("the folder takes files");

    let shown = plan.display().to_string();
    let line = ["simulate", "--log", &log, "--policies", "none", "--json", "--setup", &shown];
    run(vaultaire(&line)).refused(2, &["Azure Blob Storage", "--prices"]);
    assert!(!plan.exists());

    run(vaultaire(&[&line[..], &["--prices", "azure-eastus"]].concat())).done();
    assert!(plan.exists());
}

#[test]
fn the_setup_of_an_option_is_written_whole_or_not_at_all() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = large_log(folder.path());
    let plan = folder.path().join("plan");
    let shown = plan.display().to_string();
    let simulate = |more: &[&str]| {
        let line = ["simulate", "--log", &log, "--policies", "none", "--json", "--setup", &shown];
        run(vaultaire(&[&line[..], more].concat()))
    };

    simulate(&["--choose", "tapes"]).refused(2, &["backblaze-b2"]);
    simulate(&["--choose", "own-disks", "--copies", "1"]).refused(2, &["would lose data"]);
    simulate(&["--choose", "own-disks", "--servers", "1"]).refused(2, &["would lose data"]);
    simulate(&["--compare-prices", "self-hosted"]).refused(2, &["--disk-cost"]);
    simulate(&["--outside-percent", "101"]).refused(2, &["--outside-percent"]);
    assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 1, "only the log is there");

    let found = simulate(&["--egress-to", "internet"]).done().json();
    assert_eq!(found["hosting"]["assumptions"]["outside_percent"], 100, "{found}");
    assert_eq!(found["hosting"]["recommended"], "backblaze-b2", "{found}");

    let steps = fs::read_to_string(plan.join("steps.txt")).expect("it was written");
    assert!(
        steps.contains("\nrclone check --fast-list source:films destination:films\n"),
        "{steps}"
    );
    simulate(&[]).refused(2, &["already exists"]);

    refused(&["simulate", "--inventory", &log, "--servers", "5"], 2, "--log");
}

/// A month in which 100 GiB cost $2.30, and a bill that has half as much again.
#[test]
fn the_real_bill_stands_beside_today() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).expect("the folder takes files");
        path.display().to_string()
    };
    let log = "timestamp,bucket,key,operation,size,bytes\n2026-01-01,b,k,GET,107374182400,1\n2026-01-31T12:00:00Z,b,k,GET,,1\n";
    let bill = "lineItem/LineItemType,lineItem/ProductCode,lineItem/UsageType,lineItem/Operation,lineItem/UsageStartDate,lineItem/UsageEndDate,lineItem/UsageAmount,lineItem/UnblendedCost,lineItem/CurrencyCode\n\
        Usage,AmazonS3,TimedStorage-ByteHrs,StandardStorage,2026-01-01T00:00:00Z,2026-02-01T00:00:00Z,150,3.45,USD\n";
    let (log, bill) = (file("log.csv", log), file("bill.csv", bill));
    let line = ["simulate", "--log", &log, "--bill", &bill, "--policies", "none"];
    let storage = &json(&[&line[..], &["--json"]].concat())["bill"]["lines"][0];
    assert_eq!(storage["billed_nanousd"], 3_450_000_000_u64, "{storage}");
    assert_eq!(storage["computed_nanousd"], 2_300_000_000_u64, "{storage}");
    let text = run(vaultaire(&line)).done().stdout;
    let why = storage["why"].as_str().expect("the difference is explained");
    assert!(text.contains("Compared with the actual bill") && text.contains(why), "{text}");
}

#[test]
fn no_output_destroys_what_was_there() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = log(folder.path());
    let file = |name: &str| folder.path().join(name).display().to_string();
    let text = |path: &str| fs::read_to_string(path).expect("the file is there");
    let former = text(&log);
    let simulate = |log: &str, more: &[&str]| {
        run(vaultaire(&[&["simulate", "--log", log, "--policies", "stay"], more].concat()))
    };
    simulate(&log, &["--decisions", &log]).refused(2, &["is the file that --log names"]);
    assert_eq!(text(&log), former);
    let report = file("report.html");
    fs::write(&report, "old").expect("the folder takes files");
    let both = ["--report", &report, "--decisions", &report];
    simulate(&log, &both).refused(2, &["is the file that --decisions names"]);
    simulate(&file("none"), &["--report", &report]).refused(1, &["none"]);
    assert_eq!(text(&report), "old");
    simulate(&log, &["--report", &report]).done();
    assert!(text(&report).starts_with("<!doctype html>"));
    // A stopped command leaves the former file too.
    let trace = file("trace.csv");
    fs::write(&trace, "old").expect("the folder takes files");
    let mut making = vaultaire(&["generate-trace", "--objects", "3000000", "--output", &trace]);
    let mut making = making.spawn().expect("the binary that was found can be started");
    assert!(making.try_wait().expect("a process").is_none(), "it takes long");
    making.kill().expect("it runs");
    making.wait().expect("it ends");
    assert_eq!(text(&trace), "old");
}

#[test]
fn what_makes_no_sense_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = log(folder.path());
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).expect("the folder takes files");
        path.display().to_string()
    };
    let header = "timestamp,bucket,key,operation,size,bytes\n";
    let simulate = |log: &str, more: &[&str], code, told: &str| {
        refused(&[&["simulate", "--log", log], more].concat(), code, told);
    };
    simulate(&file("empty", ""), &[], 1, "is empty");
    simulate(&file("garbage", &format!("{header}a,b\n")), &[], 1, "is it the right file?");
    simulate(&file("sizeless", &format!("{header}9,b,k,PUT,,\n")), &[], 1, "b/k (line 2) is PUT");
    simulate("/nowhere/at/all", &[], 1, "/nowhere/at/all");
    simulate(&log, &["--policies", "stya"], 2, "there is no policy \"stya\"");
    simulate(&log, &["--charge-from", "5"], 2, "outside of the log");
    let mut homeless = vaultaire(&["simulate", "--log", &log]);
    homeless.env("TMPDIR", "/nowhere/at/all");
    let told = run(homeless).stderr;
    assert!(told.contains("in /nowhere/at/all") && told.contains("set TMPDIR"), "{told}");
    simulate(&log, &["--egress-to", "mars"], 2, "internet");
    let book = run(vaultaire(&["prices", "show", "builtin"])).stdout;
    let negative = file("negative.toml", &book.replacen("\"0.023\"", "\"-0.023\"", 1));
    simulate(&log, &["--prices", &negative], 1, "STANDARD: storage_gb_month is \"-0.023\"");
    refused(&["prices", "check", "no-such-book"], 1, "aws-us-east-1");
}
