//! The test suite that every backend must pass: what the rest of Vaultaire relies on, checked
//! through the trait alone. Promises of one backend only, such as cleaning up after a crash, are in
//! its own tests.

mod reads;
mod trial;
mod writes;

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::backend::Backend;
use trial::{BrokenPromise, Trial};

type Check = for<'a> fn(&'a Trial) -> BoxFuture<'a, Result<(), BrokenPromise>>;

const CHECKS: [(&str, Check); 14] = [
    ("what was put can be read", |trial| Box::pin(reads::round_trips(trial))),
    ("an empty blob is a blob", |trial| Box::pin(reads::empty_blob(trial))),
    ("ranges are cut to the blob", |trial| Box::pin(reads::ranges(trial))),
    ("a missing blob is not found, by every operation", |trial| Box::pin(reads::missing(trial))),
    ("a listing is ordered and paged", |trial| Box::pin(reads::listing(trial))),
    ("a listing keeps to its prefix", |trial| Box::pin(reads::listing_prefixes(trial))),
    ("a key is written once", |trial| Box::pin(writes::write_once(trial))),
    ("of concurrent writers one wins", |trial| Box::pin(writes::concurrent_writers(trial))),
    ("a body of another length leaves nothing", |trial| Box::pin(writes::wrong_length(trial))),
    ("a broken body leaves nothing", |trial| Box::pin(writes::broken_body(trial))),
    ("a dropped put leaves nothing", |trial| Box::pin(writes::dropped_put(trial))),
    ("a delete can be repeated", |trial| Box::pin(writes::delete_repeats(trial))),
    ("a copy is a blob of its own", |trial| Box::pin(writes::copies(trial))),
    ("the backend says it is well", |trial| Box::pin(writes::check(trial))),
];

/// Runs every check below its own part of `prefix`, which nothing else may use, and panics with a
/// list of the failed ones.
pub async fn assert_conforms(backend: Arc<dyn Backend>, prefix: &str) {
    let mut failed = Vec::new();
    for (number, (name, check)) in CHECKS.into_iter().enumerate() {
        let trial = Trial { backend: backend.clone(), prefix: format!("{prefix}/{number}") };
        if let Err(BrokenPromise(what)) = check(&trial).await {
            failed.push(format!("{name}: {what}"));
        }
    }
    let name = backend.name();
    assert!(
        failed.is_empty(),
        "backend {name} failed these conformance checks:\n{}",
        failed.join("\n")
    );
}
