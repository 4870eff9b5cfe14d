//! Samples of inventories, databases and their commands.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, USER, entry};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::level::INVENTORY_LEVEL;
use crate::name::BucketName;
use crate::row::events::{EventRule, Webhook};
use crate::row::inventory::{Database, Inventory, InventoryDestination, NightlyRun};

pub fn check(golden: &mut Golden) {
    let run = NightlyRun {
        configured: NOW,
        tried: Some(NOW.plus_ms(2)),
        problem: "full".into(),
        completed: Some(NOW.plus_ms(1)),
        rows: 3,
    };
    let (bucket, id, name) = (Some(BUCKET), || "daily".to_owned(), || "bi".to_owned());
    let inventory = Inventory {
        bucket,
        id: id(),
        is_enabled: true,
        is_weekly: true,
        has_all_versions: true,
        prefix: Some("a/".into()),
        fields: vec!["Size".into()],
        destination: InventoryDestination {
            bucket: BucketName::parse("reports").unwrap(),
            owner: USER,
            account: Some("7".into()),
            prefix: Some("b".into()),
            is_csv: true,
            key_id: Some("k".into()),
        },
        run: run.clone(),
    };
    let database =
        Some(Database { authority: "PEM".into(), load: run.clone(), problem: "down".into() });
    let webhook = Webhook {
        name: name(),
        url: "postgres://db".into(),
        encrypted_token: vec![1],
        created: NOW,
        database,
        authority: String::new(),
        has_minio_format: false,
        endpoint: Default::default(),
    };
    let change = BucketChange::Subscribe {
        webhook: name(),
        rule: Some(EventRule { webhook: name(), ..EventRule::default() }),
    };
    golden.check("inventory", &inventory);
    golden.check("webhook.database", &webhook);
    for (name, operation) in [
        ("put_inventory", Operation::PutInventory(inventory)),
        ("delete_inventory", Operation::DeleteInventory { bucket, id: id() }),
        ("note_inventory", Operation::NoteInventory { bucket, id: id(), attempt: run.clone() }),
        ("put_database", Operation::PutWebhook(webhook)),
        ("note_load", Operation::NoteLoad { name: name(), attempt: run }),
        ("note_delivery", Operation::NoteDelivery { name: name(), problem: "down".into() }),
        ("subscribe", Operation::ChangeBucket { bucket: BUCKET, change }),
    ] {
        assert_eq!(operation.profile().level, INVENTORY_LEVEL, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
