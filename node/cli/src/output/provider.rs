//! Prints the description of an outside store, for `adopt`, `replication remote list` and `bucket replicate`.

use serde_json::{Map, Value, json};
use vaultaire_runtime::admin::StoreDescription;

pub fn to_json(store: &StoreDescription) -> Value {
    let properties = store.properties.iter();
    let properties: Map<_, _> =
        properties.map(|one| (one.name.clone(), json!(one.value))).collect();

    json!({ "provider": store.provider, "properties": properties, "notes": store.notes })
}

/// One line for each note about a remote, each after a line break.
pub fn notes(remote: &str, store: Option<&StoreDescription>) -> String {
    let notes = store.iter().flat_map(|store| &store.notes);
    notes.map(|note| format!("\n{remote}: {note}")).collect()
}
