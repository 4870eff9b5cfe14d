//! Tests that the estimate of a cache counts only the reads that a node would serve from it.

use super::*;
use crate::tests::read_text;

/// The egress behind a cache of 100 TB as a share of the current egress, and the reasons to doubt it.
fn cached_egress(log: Log) -> (f64, String) {
    let assumptions = Assumptions { cache_bytes: Some(100 * TB), ..outside() };
    let hosting = Simulation::with_rules(books::builtin(), log, "").compare(&assumptions);

    let egress = |name| find(&hosting, name).costs.egress_nanousd as f64;
    let uncertainties = find(&hosting, option::CACHE).uncertainties.concat();
    (egress(option::CACHE) / egress(option::STAY), uncertainties)
}

#[test]
fn the_cache_saves_nothing_on_objects_that_bypass_it() {
    let cache = |status: &str| {
        let inventory = format!(
            "Bucket,Key,Size,StorageClass,EncryptionStatus\nb,data,{TB},STANDARD,{status}\nb,idle,{},STANDARD,{status}\n",
            100 * TB
        );
        let log = read_with_inventory(&read_daily(TB), &inventory);

        let hosting = Simulation::with_rules(books::builtin(), log, "").compare(&outside());
        let egress = |name| find(&hosting, name).costs.egress_nanousd as f64;
        (
            egress(option::CACHE) / egress(option::STAY),
            find(&hosting, option::CACHE).uncertainties.concat(),
        )
    };

    for (status, egress_share) in [("SSE-S3", 0.0), ("", 0.0), ("SSE-KMS", 1.0), ("SSE-C", 1.0)] {
        let (found, uncertainties) = cache(status);
        assert!((found - egress_share).abs() < 0.01, "{status}: {found}");
        assert_eq!(uncertainties.contains("bypass the cache"), status.is_empty());
    }
}

#[test]
fn each_object_bypasses_the_cache_by_its_own_encryption_and_class() {
    let cases = [
        ("b,data,STANDARD,SSE-KMS", "b,idle,STANDARD,SSE-S3", 1.0),
        ("b,data,STANDARD,SSE-S3", "b,idle,STANDARD,SSE-KMS", 0.0),
        ("b,data,GLACIER,SSE-S3", "b,idle,STANDARD,SSE-S3", 1.0),
        ("b,other,STANDARD,SSE-KMS", "c,idle,STANDARD,SSE-S3", 1.0),
        ("b,other,STANDARD,SSE-S3", "c,idle,STANDARD,SSE-KMS", 0.0),
    ];

    for (small, large, egress_share) in cases {
        let header = "Bucket,Key,StorageClass,EncryptionStatus,Size";
        let inventory = format!("{header}\n{small},{TB}\n{large},{}\n", 100 * TB);

        let (found, uncertainties) =
            cached_egress(read_with_inventory(&read_daily(TB), &inventory));
        assert!((found - egress_share).abs() < 0.01, "{inventory}: {found}");
        assert!(!uncertainties.contains("bypass the cache"), "{inventory}");
    }
}

#[test]
fn the_saving_is_an_upper_bound_if_the_encryption_of_one_bucket_is_unknown() {
    let inventory = format!("Bucket,Key,Size,EncryptionStatus\nc,idle,{TB},SSE-S3\n");

    let (_, uncertainties) = cached_egress(read_with_inventory(&read_daily(TB), &inventory));
    assert!(uncertainties.contains("bypass the cache"), "{uncertainties}");
}

#[test]
fn reads_by_part_number_bypass_the_cache() {
    let server_log = |operation: &str, query: &str| {
        String::from_iter((1..=28).map(|day| {
            format!(
                "owner b [{day:02}/Jan/2026:00:00:00 +0000] 192.0.2.3 user R{day} {operation} data \
                 \"GET /data{query} HTTP/1.1\" 200 - {TB} {TB} 7 5 \"-\" \"agent\" - host\n"
            )
        }))
    };
    let cloudtrail = |parameter: &str| {
        String::from_iter((1..=28).map(|day| {
            format!(
                r#"{{"eventVersion": "1.09", "eventTime": "2026-01-{day:02}T00:00:00Z",
                    "eventSource": "s3.amazonaws.com", "eventName": "GetObject", "requestID": "R{day}",
                    "requestParameters": {{"bucketName": "b", "key": "data"{parameter}}},
                    "additionalEventData": {{"bytesTransferredOut": {TB}}}}}"#
            )
        }))
    };

    for (text, is_cached) in [
        (server_log("REST.GET.OBJECT", ""), true),
        (server_log("REST.GET.OBJECT", "?partNumber=1"), false),
        (server_log("REST.GET.PART", "?x-id=GetObject&partNumber=1"), false),
        (cloudtrail(""), true),
        (cloudtrail(r#", "partNumber": "1""#), false),
    ] {
        let (found, _) = cached_egress(read_text(&text));
        assert!(if is_cached { found < 0.05 } else { found > 0.98 }, "{found}: {text}");
    }
}
