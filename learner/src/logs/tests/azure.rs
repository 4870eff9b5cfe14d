//! Tests of what only Azure's inputs have: storage accounts, categories of requests, and immutability policies.

use serde_json::json;
use vaultaire_proto::prices::books;

use crate::advice::census::Census;
use crate::error::Error;
use crate::lifecycle::file::LifecycleFile;
use crate::logs::inventory;
use crate::tests::old_objects::read_with_inventory;
use crate::tests::try_read;

fn read_of(account: &str) -> String {
    let properties = json!({ "objectKey": format!("/{account}/media/a"), "responseBodySize": 9 });
    let record = json!({ "time": "2026-01-01T00:00:00Z", "category": "StorageRead", "operationName": "GetBlob", "statusCode": 200, "properties": properties });
    format!("{record}\n")
}

#[test]
fn a_log_of_two_accounts_is_refused() {
    assert!(try_read(&(read_of("one") + &read_of("one"))).is_ok());

    let error = try_read(&(read_of("one") + &read_of("two"))).unwrap_err().to_string();
    assert!(
        error.contains(r#""one" and "two""#) && error.contains("one account at a time"),
        "{error}"
    );
}

#[test]
fn a_log_without_any_request_of_the_read_category_may_lack_reads() {
    let of_kind = |operation: &str| {
        read_of("one").replace("GetBlob", operation).replace("responseBody", "requestBody")
    };
    let may_lack_reads = |text: String| try_read(&text).unwrap().stats.may_lack_reads();

    assert!(may_lack_reads(of_kind("PutBlob")));
    assert!(!may_lack_reads(of_kind("PutBlob") + &of_kind("ListBlobs")));
    assert!(!may_lack_reads(of_kind("PutBlob") + &read_of("one")));
}

#[test]
fn inventories_of_two_accounts_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let add = |account: &str| {
        let endpoint = format!("https://{account}.blob.core.windows.net");
        let manifest =
            json!({ "endpoint": endpoint, "ruleDefinition": { "format": "csv" }, "files": [] });
        std::fs::write(
            folder.path().join(format!("{account}-manifest.json")),
            manifest.to_string(),
        )
        .unwrap();

        let (book, rules) = (books::builtin(), LifecycleFile::default());
        inventory::read(folder.path(), None, &mut Census::new(&book, &rules, 0))
    };

    add("one").unwrap();
    assert!(matches!(add("two"), Err(Error::TwoAccounts { .. })));
}

#[test]
fn immutability_policies_and_legal_holds_are_locks() {
    let inventory = "Name,Content-Length,ImmutabilityPolicyUntilDate,LegalHold\n\
                     media/retained,1,2040-01-01T00:00:00Z,False\nmedia/held,2,,True\nmedia/free,4,,False\n";
    let log = read_with_inventory("1767225600,media,free,GET,4,4\n", inventory);

    let locked = log.stats.inventory.locked.after(log.last_s);
    assert_eq!(locked.map(|(_, _, bytes)| bytes).sum::<u64>(), 3);
    assert!(log.stats.inventory.shows_locks);
}
