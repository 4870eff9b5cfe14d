//! Limits the memory that all uploads to cloud backends use: a part is received only after its bytes were
//! reserved. This cannot deadlock: no upload waits for a reservation while it holds an incomplete part, and
//! a complete part is sent and releases its reservation independently of others. Each store may use only a
//! share of the total, because its parts stay in memory for as long as it does not respond.

use std::sync::{Arc, OnceLock};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::Error;

/// The most bytes that all uploads of this process hold between receiving and sending them.
const BYTES_MAX: u64 = 192 * 1024 * 1024;

/// The share of that total that the uploads to one store may hold.
const BYTES_MAX_OF_ONE: u64 = 128 * 1024 * 1024;

/// The unit of reservations: small enough for small bodies, and large enough for the counter.
const UNIT_BYTES: u64 = 64 * 1024;

/// A limit on buffered bytes. Requests for them are served in order.
#[derive(Debug)]
pub struct Budget {
    units: Arc<Semaphore>,
    units_max: u32,
    /// The process-wide budget, from which every reservation is also taken.
    shared: Option<Arc<Budget>>,
}

/// A reservation for one part, released when dropped.
#[derive(Debug)]
pub struct Reservation {
    _own: OwnedSemaphorePermit,
    _shared: Option<OwnedSemaphorePermit>,
}

impl Budget {
    /// The budget of one backend, within that of all backends of the process.
    pub fn of_backend() -> Arc<Self> {
        static SHARED: OnceLock<Arc<Budget>> = OnceLock::new();
        let shared = Arc::clone(SHARED.get_or_init(|| Arc::new(Self::of(BYTES_MAX))));
        Arc::new(Self { shared: Some(shared), ..Self::of(BYTES_MAX_OF_ONE) })
    }

    pub fn of(bytes_max: u64) -> Self {
        let units_max = u32::try_from(bytes_max.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
        let units = Arc::new(Semaphore::new(usize::try_from(units_max).unwrap_or(usize::MAX)));
        Self { units, units_max, shared: None }
    }

    /// Waits for room. A part that exceeds the budget, as in bodies above 1.8 TB, takes all of it.
    pub async fn reserve(&self, bytes: u64) -> Result<Reservation, Error> {
        let own = self.acquire(bytes).await?;
        let shared = match &self.shared {
            Some(shared) => Some(shared.acquire(bytes).await?),
            None => None,
        };
        Ok(Reservation { _own: own, _shared: shared })
    }

    async fn acquire(&self, bytes: u64) -> Result<OwnedSemaphorePermit, Error> {
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
        let units = units.clamp(1, self.units_max);
        let acquired = Arc::clone(&self.units).acquire_many_owned(units).await;
        acquired.map_err(|_closed| Error::Stopped { operation: "put" })
    }
}
