//! Limits the number of connections. When one more comes, the connection that has been idle for longest
//! makes room: clients keep far more of them than they use, and open another when they need it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::limits;

/// A connection that was used more recently stays, since its next request may be on its way.
const IDLE_MIN: Duration = Duration::from_secs(1);

/// How long a connection has to close before the next one is asked. It may be sending an answer.
const CLOSES_WITHIN: Duration = Duration::from_millis(10);

/// The open connections of a listener.
#[derive(Debug)]
pub struct OpenConnections {
    room: Arc<Semaphore>,
    open: Mutex<BTreeMap<u64, Arc<Activity>>>,
    admitted: AtomicU64,
    has_served_proxy: Arc<AtomicBool>,
    since: Instant,
}

/// When a connection was used last, and whether it is to close.
#[derive(Debug)]
pub struct Activity {
    since: Instant,
    /// The start of its last request, or of the connection, in milliseconds after `since`.
    last_ms: AtomicU64,
    was_used: AtomicBool,
    is_of_proxy: AtomicBool,
    /// Shared by the connections of a listener.
    has_served_proxy: Arc<AtomicBool>,
    /// Closes the connection at once if it is idle, and else after its answer.
    pub closing: CancellationToken,
}

/// The right of one connection to be open.
#[derive(Debug)]
pub struct Admission {
    pub activity: Arc<Activity>,
    number: u64,
    connections: Arc<OpenConnections>,
    _permit: OwnedSemaphorePermit,
}

impl OpenConnections {
    pub fn new(connections_max: usize) -> Arc<Self> {
        Arc::new(Self {
            room: Arc::new(Semaphore::new(connections_max)),
            open: Mutex::default(),
            admitted: AtomicU64::new(0),
            has_served_proxy: Arc::default(),
            since: Instant::now(),
        })
    }

    /// Waits until there is room for one more connection.
    pub async fn admit(self: &Arc<Self>) -> Admission {
        let permit = loop {
            if self.room.available_permits() == 0 {
                self.close_longest_idle();
            }
            let room = Arc::clone(&self.room).acquire_owned();
            if let Ok(Ok(permit)) = timeout(CLOSES_WITHIN, room).await {
                break permit;
            }
        };
        let activity = Arc::new(Activity {
            since: self.since,
            last_ms: AtomicU64::new(limits::ms(self.since.elapsed())),
            was_used: AtomicBool::new(false),
            is_of_proxy: AtomicBool::new(false),
            has_served_proxy: Arc::clone(&self.has_served_proxy),
            closing: CancellationToken::new(),
        });
        let number = self.admitted.fetch_add(1, Ordering::Relaxed);
        self.open.lock().insert(number, Arc::clone(&activity));
        Admission { activity, number, connections: Arc::clone(self), _permit: permit }
    }

    pub fn has_served_proxy(&self) -> bool {
        self.has_served_proxy.load(Ordering::Relaxed)
    }

    /// Closes all connections, each after its answer, and waits for that.
    pub async fn close_all(&self) {
        self.open.lock().values().for_each(|activity| activity.closing.cancel());
        while !self.open.lock().is_empty() {
            // The permit is not given back, so that each round waits for another connection.
            if let Ok(permit) = self.room.acquire().await {
                permit.forget();
            }
        }
    }

    /// Connections that never brought a request go first, so that they displace no real client.
    fn close_longest_idle(&self) {
        let open = self.open.lock();
        let staying = open.values().filter(|activity| !activity.closing.is_cancelled());
        let Some(longest) = staying.min_by_key(|activity| activity.last_use()) else { return };
        let (_, last_ms) = longest.last_use();
        if self.since.elapsed() >= Duration::from_millis(last_ms) + IDLE_MIN {
            longest.closing.cancel();
        }
    }
}

impl Activity {
    pub fn note_request(&self) {
        self.last_ms.store(limits::ms(self.since.elapsed()), Ordering::Relaxed);
        self.was_used.store(true, Ordering::Relaxed);
    }

    pub fn note_proxy(&self) {
        self.is_of_proxy.store(true, Ordering::Relaxed);
        self.has_served_proxy.store(true, Ordering::Relaxed);
    }

    pub fn is_of_proxy(&self) -> bool {
        self.is_of_proxy.load(Ordering::Relaxed)
    }

    fn last_use(&self) -> (bool, u64) {
        (self.was_used.load(Ordering::Relaxed), self.last_ms.load(Ordering::Relaxed))
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.connections.open.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// Admits one more connection in place of the one that is asked to close, and returns which that was.
    async fn displace(connections: &Arc<OpenConnections>, open: &mut [Option<Admission>]) -> usize {
        let closes = async {
            loop {
                let is_closing = |one: &Option<Admission>| {
                    one.as_ref().is_some_and(|one| one.activity.closing.is_cancelled())
                };
                if let Some(at) = open.iter().position(is_closing) {
                    open[at] = None;
                    return at;
                }
                sleep(CLOSES_WITHIN / 10).await;
            }
        };
        let (admitted, at) = tokio::join!(connections.admit(), closes);
        admitted.activity.note_request();
        open[at] = Some(admitted);
        at
    }

    #[tokio::test(start_paused = true)]
    async fn unused_connections_make_room_first_and_none_that_was_just_used() {
        let connections = OpenConnections::new(3);
        let mut open = Vec::new();
        for _ in 0..3 {
            open.push(Some(connections.admit().await));
        }
        for used in [1, 0] {
            sleep(IDLE_MIN / 10).await;
            open[used].as_ref().unwrap().activity.note_request();
        }
        let began = Instant::now();
        assert_eq!(displace(&connections, &mut open).await, 2);
        assert!(began.elapsed() >= IDLE_MIN * 8 / 10);
        assert_eq!(displace(&connections, &mut open).await, 1);
        assert_eq!(displace(&connections, &mut open).await, 0);
    }
}
