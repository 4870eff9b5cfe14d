//! Small reads and writes through an open exchange.

use futures::future::join_all;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::exchange_call::Call;
use vaultaire_storage::backend::StoredBlob;

use super::*;
use crate::peer::exchange::{CALLS_MAX, Exchange, Unanswered};
use crate::peer::pool::ConnectionPurpose;

/// Only ends a test that fails.
const WAIT_MAX: Duration = Duration::from_secs(60);

async fn open(backend: &PeerBackend) -> Arc<Exchange> {
    let opening = async {
        loop {
            if let Some(exchange) = backend.pool.exchange(THERE, ConnectionPurpose::Bulk) {
                return exchange;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(WAIT_MAX, opening).await.unwrap()
}

async fn put(backend: &PeerBackend, name: &str, size_hint: u64) -> Result<StoredBlob, Error> {
    let key = BackendKey::parse(&format!("w/{name}")).unwrap();
    let body = one_chunk_stream(Bytes::from(name.to_owned()));
    backend.put(&key, &BlobAttributes::default(), Some(size_hint), body).await
}

fn slow(slow_for: Duration) -> Faults {
    Faults { slow: 1000, slow_for, ..Faults::NONE }
}

/// A node reads calls in order, so it has then read every earlier call.
async fn round_trip(exchange: &Exchange) -> Result<(), Unanswered> {
    exchange.call(Call::Positions(wire::PositionsRequest {}), WAIT_MAX).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backend_behind_an_exchange_is_a_backend_like_any_other() {
    let world = World::start().await;
    for id in [BACKEND, ON_DISK] {
        let backend = world.seen(id);
        open(&backend).await;
        conformance::assert_conforms(backend, "suite").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn more_calls_than_an_exchange_takes_each_get_their_own_answer() {
    let world = World::with_faults(slow(Duration::from_millis(200))).await;
    let backend = world.seen(BACKEND);
    open(&backend).await;

    let write_and_read = async |number: usize| {
        let name = format!("{number:04}");
        put(&backend, &name, 4).await.unwrap();

        let key = BackendKey::parse(&format!("w/{name}")).unwrap();
        let reader = backend.get(&key, Some(0..4)).await.unwrap();
        assert_eq!(reader.collect(4).await.unwrap(), name);
    };
    join_all((0..2 * CALLS_MAX).map(write_and_read)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_unknown_if_its_node_is_lost() {
    let mut world = World::with_faults(slow(Duration::from_secs(3600))).await;
    let backend = world.seen(BACKEND);
    let exchange = open(&backend).await;

    let lose = async {
        round_trip(&exchange).await.unwrap();
        world.lose();
    };
    let error = futures::join!(put(&backend, "a", 1), lose).0.unwrap_err();
    assert!(matches!(error, Error::OutcomeUnknown { .. }), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_finishes_the_writes_that_it_has_read() {
    let world = World::with_faults(slow(Duration::from_millis(300))).await;
    let backend = world.seen(BACKEND);
    let exchange = open(&backend).await;

    let stop = async {
        round_trip(&exchange).await.unwrap();
        world.stop.cancel();
        round_trip(&exchange).await
    };
    let (written, late) = futures::join!(put(&backend, "a", 1), stop);

    assert_eq!(written.unwrap().size_bytes, 1);
    assert!(matches!(late, Err(Unanswered::NotMade)), "{late:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_removed_loses_its_open_exchange() {
    let world = World::start().await;
    let backend = world.seen(BACKEND);
    open(&backend).await;
    put(&backend, "a", 1).await.unwrap();

    world.row(key::node(HERE), node(HERE, "nowhere:1", NodePhase::Removed)).await;
    let error = put(&backend, "b", 1).await.unwrap_err();
    let Error::Unavailable { source, .. } = &error else { panic!("{error:?}") };
    assert!(source.to_string().contains("was removed"), "{source}");
}
