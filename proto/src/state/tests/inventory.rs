//! What is noted about the runs of inventories.

use crate::command::Operation;
use crate::id::UserId;
use crate::name::BucketName;
use crate::row::inventory::{Inventory, InventoryDestination, NightlyRun};
use crate::state::inventory;
use crate::state::tests::control::Control;
use crate::time::TimeMs;

fn put(to: &str) -> Operation {
    let bucket = BucketName::parse(to).unwrap();
    Operation::PutInventory(Inventory {
        bucket: None,
        id: "all".into(),
        is_enabled: true,
        is_weekly: false,
        has_all_versions: false,
        prefix: None,
        fields: Vec::new(),
        destination: InventoryDestination {
            bucket,
            owner: UserId(1),
            account: None,
            prefix: None,
            is_csv: false,
            key_id: None,
        },
        run: NightlyRun::default(),
    })
}

#[test]
fn a_run_counts_only_for_the_settings_that_it_had() {
    let mut control = Control::new();
    let mut after = |operation| {
        control.now += 1;
        control.run(operation);
        inventory::of(&control.tables, None).pop().map(|row| row.run)
    };
    let attempt = NightlyRun { completed: Some(TimeMs(3)), ..after(put("reports")).unwrap() };
    let note =
        Operation::NoteInventory { bucket: None, id: "all".into(), attempt: attempt.clone() };
    after(note.clone());
    assert_eq!(after(put("reports")), Some(attempt));
    after(put("other"));
    assert_eq!(after(note.clone()).unwrap().completed, None);
    after(Operation::DeleteInventory { bucket: None, id: "all".into() });
    assert_eq!(after(note), None);
}
