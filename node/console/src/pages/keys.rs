//! The page that lists the keys with which objects are encrypted. No key material ever reaches a browser.

use maud::html;
use vaultaire_runtime::admin;

use crate::html::parts::{button, form, input, prose, table};
use crate::html::words::time;
use crate::pages::storage;
use crate::problem::PageResult;
use crate::visit::Visit;

const HERE: &str = "/storage/keys";

pub async fn show(visit: &Visit<'_>) -> PageResult {
    let ring = visit.ask(admin::GetKeyRingRequest {}).await?;
    visit.page("Encryption keys", "vaultaire encryption rotate\nvaultaire encryption export FILE", html! {
        (storage::heading(visit))
        h2 { "Cluster keys (SSE-S3)" }
        p { (prose("Encryption uses the newest exported key. To export the keys, run this on a node: `vaultaire encryption export FILE`.")) }
        (table(&["Key", "Created", "Status"], "No cluster keys.", html! {
            @for key in &ring.keys {
                tr { th { "key " (key.number) } td { (time(key.created_ms)) } td { @if key.number > ring.exported { b { "Not exported" } } @else { "Exported" } } }
            }
        }))
        (visit.for_operators(button("/storage/keys/rotate", "Rotate key")))
        h2 { "Named keys (SSE-KMS)" }
        (table(&["Name", "Created", "Key manager"], "No named keys.", html! {
            @for key in ring.named.iter().filter(|key| !key.is_deleted) {
                tr { th { (key.name) } td { (time(key.created_ms)) } td { (key.manager.as_ref().map_or("Built-in", |manager| &manager.url)) } }
            }
        }))
        (visit.for_operators(form(HERE, "Create key", input("Name", "name", ""))))
    })
}

pub async fn rotate(visit: &Visit<'_>) -> PageResult {
    let number = visit.ask(admin::AddRingKeyRequest::default()).await?.number;
    visit.done(HERE, &format!("Key {number} is used once it is exported."))
}

pub async fn create(visit: &Visit<'_>) -> PageResult {
    visit.ask(admin::CreateNamedKeyRequest { name: visit.text("name"), manager: None }).await?;
    visit.done(HERE, "The key is created. Export the keys again, so that it cannot be lost.")
}
