//! Tests of bills as the providers write them, from the files to the lines.

use std::fs;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::DAY_S;

use super::*;
use crate::metering::charges::Kind;
use crate::metering::report::{DayCharge, StoreCosts};

/// 2026-01-01.
const DAY: u64 = 20_454;
const JANUARY: Range<u64> = DAY..DAY + 31;

const AWS: &str = "aws-us-east-1";

const HEADER: &str = "lineItem/UsageAccountId,lineItem/UsageStartDate,lineItem/UsageEndDate,lineItem/CurrencyCode,lineItem/ProductCode,lineItem/LineItemType,lineItem/ResourceId,lineItem/UsageType,lineItem/Operation,lineItem/UsageAmount,lineItem/UnblendedCost\n";

/// A row of S3 for a day of January. `rest` begins with the usage type.
fn row(day: u64, rest: &str) -> String {
    let until = day + 1;
    format!(
        "1,2026-01-{day:02}T00:00:00Z,2026-01-{until:02}T00:00:00Z,USD,AmazonS3,Usage,photos,{rest}\n"
    )
}

/// 1,000 GB-months at the price of the book.
fn stored(day: u64) -> String {
    row(day, "TimedStorage-ByteHrs,StandardStorage,1000,23")
}

fn report(rows: &[String]) -> Vec<u8> {
    format!("{HEADER}{}", rows.concat()).into_bytes()
}

fn read(files: &[(&str, &[u8])]) -> Result<Invoice, Error> {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    Invoice::read(&[folder.path().to_owned()], &["photos".to_owned()])
}

/// What was worked out for the first day: a kind, a class and cents.
type Computed<'a> = &'a [(ChargeKind, &'a str, i128)];

fn compared(
    bill: impl AsRef<[u8]>,
    book: &str,
    computed: Computed<'_>,
) -> Result<Comparison, Error> {
    let book = books::named(book).unwrap();
    let charge = |&(kind, class, cents): &(ChargeKind, &str, i128)| Charge {
        day: DAY,
        kind,
        tier: book.tier(class).unwrap(),
        nanousd: cents * 10_000_000,
    };
    let computed: Vec<Charge> = computed.iter().map(charge).collect();
    read(&[("bill", bill.as_ref())])?.compare(&book, JANUARY, &computed)
}

/// Each line with what is billed and what was worked out, in cents.
fn cents(comparison: &Comparison) -> Vec<(&str, i128, i128)> {
    let lines = comparison.lines.iter();
    lines
        .map(|line| {
            (&*line.what, line.billed_nanousd / 10_000_000, line.computed_nanousd / 10_000_000)
        })
        .collect()
}

fn billed_dollars(files: &[(&str, &[u8])], days: Range<u64>) -> (i128, Vec<String>) {
    let comparison = read(files).unwrap().compare(&books::named(AWS).unwrap(), days, &[]).unwrap();
    (comparison.billed_nanousd / 1_000_000_000, comparison.notes)
}

#[track_caller]
fn assert_has(text: &str, wanted: &str) {
    assert!(text.contains(wanted), "{text}");
}

#[test]
fn every_usage_type_of_s3_comes_to_its_line() {
    let kinds = [
        ("EU-TimedStorage-GIR-SmObjects,GlacierInstantRetrievalStorage", "storage in GLACIER_IR"),
        ("TimedStorage-GlacierByteHrs,GlacierStorage", "storage in GLACIER"),
        ("TimedStorage-ByteHrs,DeepArchiveS3ObjectOverhead", "storage in DEEP_ARCHIVE"),
        (
            "TimedStorage-INT-AIA-ByteHrs,IntelligentTieringAIAStorage",
            "storage in INTELLIGENT_TIERING",
        ),
        ("TimedStorage-ByteHrs,RestoreObject", "restored copies of GLACIER"),
        ("USW2-Requests-Tier1,ListBucket", "requests to STANDARD"),
        ("Requests-SIA-Tier2,GetObject", "requests to STANDARD_IA"),
        ("Requests-Tier4,S3-GIRTransition", "transitions to GLACIER_IR"),
        ("Requests-Tier3,S3-GlacierTransition", "transitions to GLACIER"),
        ("Requests-Tier4,", "transitions"),
        ("Requests-Tier3,RestoreObject", "retrieval from GLACIER"),
        ("Bulk-Retrieval-Bytes,DeepArchiveRestoreObject", "retrieval from DEEP_ARCHIVE"),
        ("Retrieval-SIA,GetObject", "retrieval from STANDARD_IA"),
        ("EarlyDelete-ByteHrs,DeleteObject", "early deletion from GLACIER"),
        ("Monitoring-Automation-INT,IntelligentTieringStorage", "monitoring"),
        ("USE1-EU-AWS-Out-Bytes,GetObject", "sending"),
        ("Inventory-ObjectsListed,", "other: inventories"),
        ("Tables-TimedStorage-ByteHrs,", "other: S3 Tables"),
        ("Something-New,", "other: Something-New"),
    ];
    for (usage, what) in kinds {
        let comparison = compared(report(&[row(1, &format!("{usage},1,2"))]), AWS, &[]).unwrap();
        assert_eq!(cents(&comparison), [(what, 200, 0)]);
        assert!(comparison.lines[0].why.is_some());
    }
}

#[test]
fn the_largest_difference_comes_first_and_equal_lines_have_no_cause() {
    let rows = [
        stored(1),
        row(1, "DataTransfer-Out-Bytes,GetObject,100,9"),
        row(1, "DataTransfer-In-Bytes,PutObject,100,0"),
        row(1, ",,1,4").replace("Usage,photos", "Tax,"),
        stored(1).replace("AmazonS3", "AmazonEFS"),
    ];
    let comparison =
        compared(report(&rows), AWS, &[(ChargeKind::Storage, "STANDARD", 2_270)]).unwrap();
    let wanted =
        [("sending", 900, 0), ("other: tax", 400, 0), ("storage in STANDARD", 2_300, 2_270)];
    assert_eq!(cents(&comparison), wanted);
    assert_has(comparison.lines[0].why.as_ref().unwrap(), "--egress-to internet");
    assert_eq!(comparison.lines[2].why, None);
    assert_eq!((comparison.from, comparison.until), (DAY * DAY_S, (DAY + 1) * DAY_S));
    assert_eq!((comparison.billed_nanousd, comparison.notes.len()), (36_000_000_000, 0));
}

#[test]
fn quantities_tell_another_price_from_more_data() {
    let why = |usage: &str, class, cents| {
        let computed = [(ChargeKind::Storage, class, cents)];
        compared(report(&[row(1, usage)]), AWS, &computed).unwrap().lines[0].why.clone().unwrap()
    };
    let price = why("TimedStorage-ByteHrs,,1000,24.5", "STANDARD", 2_300);
    assert_has(&price, "charges $0.0245 a GB-month where aws-us-east-1 has $0.023: a discount");
    let more = why("TimedStorage-ByteHrs,,3000,69", "STANDARD", 2_300);
    assert_has(&more, "with 3,000 GB-months against 1,000, more is stored");
    assert!(!more.contains("--prices"));
    let both = why("TimedStorage-ByteHrs,,3000,30", "STANDARD", 2_300);
    assert!(both.contains("more is stored") && both.contains("$0.01 a GB-month"), "{both}");
    assert_has(&why("TimedStorage-ByteHrs,,100,2.3", "STANDARD", 2_300), "less is billed");
    assert_has(&why("TimedStorage-GIR-ByteHrs,,1000,4", "STANDARD", 0), "nothing in this class");
    assert_has(&why("TimedStorage-ZIA-ByteHrs,,1000,10", "STANDARD", 0), "no class ONEZONE_IA");
    let requests = report(&[row(1, "Requests-Tier1,PutObject,1000000,5.4")]);
    let lines = compared(requests, AWS, &[(ChargeKind::Requests, "STANDARD", 500)]).unwrap().lines;
    assert_has(lines[0].why.as_ref().unwrap(), "$0.0054 for 1,000 where aws-us-east-1 has $0.005:");
}

#[test]
fn other_buckets_are_left_out_with_what_all_share() {
    let tax = row(1, ",,1,4").replace("Usage,photos", "Tax,");
    let rows = [
        stored(1).replace("photos", "arn:aws:s3:::photos"),
        stored(1).replace("photos", "films"),
        tax,
    ];
    let (dollars, notes) = billed_dollars(&[("bill", &report(&rows))], JANUARY);
    assert_eq!(dollars, 23);
    assert_has(&notes[0], "$4.00 of the bill name no bucket");
    let unnamed = report(&[stored(1).replace("photos", "")]);
    assert_has(&billed_dollars(&[("bill", &unnamed)], JANUARY).1[0], "enable resource IDs");
}

#[test]
fn a_monthly_row_is_spread_over_its_days() {
    let month = row(1, "TimedStorage-ByteHrs,,1000,62").replace("01-02T", "02-01T");
    let (dollars, notes) = billed_dollars(&[("bill", &report(&[month]))], DAY + 21..DAY + 99);
    assert_eq!(dollars, 20);
    assert_has(&notes[0], "spread evenly");
}

#[test]
fn a_fee_for_the_month_does_not_make_the_bill_cover_it() {
    let fee = row(1, "StorageLens-ObjCount,,1,31").replace("01-02T", "02-01T");
    assert_eq!(billed_dollars(&[("bill", &report(&[stored(1), fee]))], JANUARY), (24, vec![]));
}

#[test]
fn days_that_the_bill_lacks_are_left_out_on_both_sides() {
    let invoice = read(&[("bill", &report(&[stored(1), stored(3)]))]).unwrap();
    let charge = |day| Charge { day, kind: ChargeKind::Storage, tier: 0, nanousd: 23_000_000_000 };
    let computed: Vec<Charge> = JANUARY.map(charge).collect();
    let comparison = invoice.compare(&books::named(AWS).unwrap(), JANUARY, &computed).unwrap();
    assert_eq!(cents(&comparison), [("storage in STANDARD", 4_600, 4_600)]);
    assert_has(&comparison.notes[0], "nothing for 1 day in between");
}

#[test]
fn versions_and_copies_count_once_and_parts_and_accounts_add_up() {
    let (first, second) = (report(&[stored(1)]), report(&[stored(2)]));
    let requests = report(&[row(1, "Requests-Tier1,PutObject,1,4")]);
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&first).unwrap();
    let (dollars, notes) = billed_dollars(
        &[
            ("january/cur-Manifest.json", br#"{"assemblyId": "a"}"#),
            ("january/z/cur-1.csv.gz", &packed.finish().unwrap()),
            ("january/a/cur-1.csv", &first),
            ("january/a/cur-2.csv", &second),
            ("january/a/cur-3.csv", &requests),
            ("january/a/cur-4.csv", &requests),
            ("january/a/cur-2 (1).csv", &second),
        ],
        JANUARY,
    );
    assert_eq!(dollars, 50);
    assert_has(&notes[0], "count once");
    let of_another = report(&[stored(1).replacen('1', "2", 1)]);
    assert_eq!(billed_dollars(&[("a.csv", &first), ("b.csv", &of_another)], JANUARY), (46, vec![]));
}

#[test]
fn parquet_and_what_spreadsheets_save_are_read() {
    let wanted = [("storage in STANDARD", 2_300, 0)];
    assert_eq!(
        cents(&compared(include_bytes!("samples/amazon.parquet"), AWS, &[]).unwrap()),
        wanted
    );
    let saved = format!("\u{feff}My bill\n{HEADER}{}", stored(1))
        .replace(',', ";")
        .replace(";23", ";23,00");
    assert_eq!(cents(&compared(saved, AWS, &[]).unwrap()), wanted);
    let tags = ",resourceTags/user:name".repeat(1_000);
    let wide = format!("{}{tags}\n{}{}", HEADER.trim(), stored(1).trim(), ",".repeat(1_000));
    assert_eq!(cents(&compared(wide, AWS, &[]).unwrap()), wanted);
    let azure = compared(include_bytes!("samples/azure.parquet"), "azure-eastus", &[]).unwrap();
    assert_eq!(cents(&azure), [("storage in Cool", 152, 0), ("other: refunds", -50, 0)]);
}

#[test]
fn azure_keeps_blobs_and_counts_transitions_as_requests() {
    let bill = "\
date,meterCategory,meterSubCategory,meterName,ResourceId,quantity,unitOfMeasure,costInBillingCurrency,billingCurrency
01/01/2026,Storage,Tiered Block Blob,Hot LRS Data Stored,/storageAccounts/a,1000,1 GB/Month,20.8,USD
01/01/2026,Storage,Tiered Block Blob,Cool LRS Write Operations,/storageAccounts/a,30,10K,3,USD
01/01/2026,Storage,General Block Blob v2,Archive Read Operations,/storageAccounts/a,1,10K,5,USD
01/01/2026,Storage,Files v2,Hot LRS Data Stored,/storageAccounts/a,1,1 GB/Month,99,USD
01/01/2026,Storage,Premium SSD Managed Disks,P10 LRS Disk,/disks/d,1,1/Month,99,USD
01/01/2026,Bandwidth,Rtn Preference: MGN,Standard Data Transfer Out,/storageAccounts/a,1,1 GB,7,USD
01/01/2026,Bandwidth,Rtn Preference: MGN,Standard Data Transfer Out,/virtualMachines/v,1,1 GB,99,USD
";
    let computed = [(ChargeKind::Transitions, "Cool", 200), (ChargeKind::Requests, "Cool", 100)];
    let comparison = compared(bill, "azure-eastus", &computed).unwrap();
    let wanted = [
        ("storage in Hot", 2_080, 0),
        ("sending", 700, 0),
        ("retrieval from Archive", 500, 0),
        ("requests and transitions to Cool", 300, 300),
    ];
    assert_eq!(cents(&comparison), wanted);
    assert_has(&comparison.notes[0], "all blob storage in it is compared");
}

#[test]
fn google_is_read_as_json_lines_and_as_a_flat_table() {
    let line = |service: &str, sku: &str, bucket: &str, cost: u32, credits: &str| {
        format!(
            r#"{{"service":{{"id":"95FF","description":"{service}"}},"sku":{{"description":"{sku}"}},"usage_start_time":"2026-01-01 08:00:00 UTC","usage_end_time":"2026-01-01 09:00:00 UTC","resource":{{"name":"{bucket}"}},"cost":{cost},"currency":"USD","usage":{{"amount_in_pricing_units":900,"pricing_unit":"gibibyte month"}},"credits":[{credits}],"invoice":{{"month":"202601"}}}}"#
        )
    };
    let lines = [
        line("Compute Engine", "Storage PD Capacity", "disk", 99, ""),
        line(
            "Cloud Storage",
            "Nearline Storage Iowa",
            "photos",
            9,
            r#"{"amount":-1.5},{"amount":"-0.5"}"#,
        ),
        line("Cloud Storage", "Nearline Storage Iowa", "films", 99, ""),
        line("Cloud Storage", "Coldline Storage Iowa (Early Delete)", "photos", 3, ""),
    ];
    let comparison = compared(lines.join("\n"), "gcs-us-central1", &[]).unwrap();
    let wanted = [
        ("storage in NEARLINE", 900, 0),
        ("early deletion from COLDLINE", 300, 0),
        ("other: credits", -200, 0),
    ];
    assert_eq!(cents(&comparison), wanted);
    let table = "service_description,sku_description,usage_start_time,cost
Cloud Storage,Regional Standard Class A Operations,2026-01-01 08:00:00 UTC,2
Cloud Storage,Download Worldwide Destinations (excluding Asia & Australia),2026-01-01 08:00:00 UTC,1\n";
    let wanted = [("requests and transitions to STANDARD", 200, 0), ("sending", 100, 0)];
    assert_eq!(cents(&compared(table, "gcs-us-central1", &[]).unwrap()), wanted);
}

#[test]
fn what_cannot_be_compared_says_why() {
    let bill = format!("{HEADER}{}", stored(1));
    let told = |bill: &str| compared(bill, AWS, &[]).unwrap_err().to_string();
    assert_has(
        &told(&bill.replace("2026-", "2025-")),
        "2025-01-01 to 2025-01-01, and the simulation 2026-01-01 to 2026-01-31",
    );
    assert_has(&told(&bill.replace("USD", "EUR")), "is in \"EUR\"");
    assert_has(&told(&bill.replace("AmazonS3", "AmazonEC2")), "no row for object storage");
    assert_has(&told(&bill.replace("photos", "films")), "such as \"films\"");
    assert_has(&told(&bill.replace("Unblended", "Blended")), "no column lineItem/UnblendedCost");
    assert_has(
        &told(&bill.replace(",23", ",NaN")),
        "row 1 cannot be read (its cost is not a number)",
    );
    assert_has(&told(&bill.replace("2026-01-02", "2096-01-02")), "its time cannot be read");
    assert_has(&told(&bill[..bill.len() - 12]), "column count");
    assert_has(&told("Service,Total\nS3,5\n"), "is not a bill");
    assert_has(&told("PK\x03\x04"), "`unzip`");
    assert_has(&compared(&bill, "azure-eastus", &[]).unwrap_err().to_string(), "is from Amazon S3");
    let mixed = read(&[("a", bill.as_bytes()), ("b", include_bytes!("samples/azure.parquet"))]);
    assert_has(&mixed.unwrap_err().to_string(), "of one provider");
}

/// Metering began on 1 January, and it is noon on the 4th. Each day has cost $23 for storage.
fn metered() -> StoreCosts {
    let charge = |day: u64| DayCharge {
        day: format!("2026-01-{day:02}"),
        tier: "cloud".to_owned(),
        class: "STANDARD".to_owned(),
        kind: Kind::Storage,
        amount: 23_000_000_000,
    };
    StoreCosts {
        from: DAY * DAY_S,
        until: (DAY + 3) * DAY_S + DAY_S / 2,
        whole_days_from: (DAY + 1) * DAY_S,
        days: (1..=4).map(charge).collect(),
        ..StoreCosts::default()
    }
}

fn compared_with_metered(rows: &[String]) -> Result<Comparison, Error> {
    let invoice = read(&[("bill", report(rows).as_slice())])?;
    invoice.compare_metered(&books::named(AWS).unwrap(), &metered())
}

#[test]
fn metered_costs_are_compared_on_whole_days() {
    let more = row(3, "TimedStorage-ByteHrs,StandardStorage,2000,46");
    let comparison = compared_with_metered(&[stored(1), stored(2), more, stored(4)]).unwrap();

    assert_eq!(cents(&comparison), [("storage in STANDARD", 6900, 4600)]);
    assert_has(comparison.lines[0].why.as_ref().unwrap(), "vaultaire verify");
}

#[test]
fn a_metered_line_tells_another_price_from_another_quantity() {
    let cheaper = row(2, "TimedStorage-ByteHrs,StandardStorage,1000,20");
    let comparison = compared_with_metered(&[cheaper]).unwrap();

    let why = comparison.lines[0].why.as_ref().unwrap();
    assert_has(why, "$0.02 a GB-month");
    assert!(why.ends_with("`vaultaire tier prices`"), "{why}");
}

#[test]
fn a_bill_of_days_that_were_not_fully_metered_says_so() {
    let notes = compared_with_metered(&[stored(4)]).unwrap().notes;
    assert_has(&notes.concat(), "expect differences");

    let error = compared_with_metered(&[stored(9)]).unwrap_err();
    assert_has(&error.to_string(), "metered from 2026-01-01");
}
