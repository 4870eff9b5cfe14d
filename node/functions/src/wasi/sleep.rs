//! `poll_oneoff` without waiting. The time limit counts processor time, so a function that really
//! slept could hold its slot for ever. A sleep advances the function's clocks instead.

use std::time::Duration;

use wasmtime::{Caller, Error, Extern, Trap};

use crate::environment::{Clock, Environment};
use crate::wasi::Process;

const SUCCESS: i32 = 0;
const INVALID: i32 = 28;

/// No deadline can interrupt the host, so its work for one call is limited.
const SUBSCRIPTIONS_MAX: u32 = 1024;

// The layout of `subscription` and `event` in WASI preview 1.
const SUBSCRIPTION_BYTES: usize = 48;
const EVENT_BYTES: usize = 32;
const CLOCK_EVENT: u8 = 0;
const REALTIME_CLOCK: u8 = 0;
const ABSOLUTE_TIME: u8 = 1;

struct Subscription {
    user_data: [u8; 8],
    kind: u8,
    /// Zero for the standard streams, which are always ready.
    wait: Duration,
}

pub fn poll_oneoff(
    mut guest: Caller<'_, Process>,
    subscriptions_at: u32,
    events_at: u32,
    count: u32,
    count_at: u32,
) -> Result<i32, Error> {
    if !(1..=SUBSCRIPTIONS_MAX).contains(&count) {
        return Ok(INVALID);
    }

    let memory = guest.get_export("memory").and_then(Extern::into_memory);
    let memory = memory.ok_or(Trap::MemoryOutOfBounds)?;
    let environment = guest.data().environment.clone();

    let mut encoded = vec![[0; SUBSCRIPTION_BYTES]; count as usize];
    memory.read(&guest, subscriptions_at as usize, encoded.as_flattened_mut())?;
    let subscriptions: Vec<Subscription> =
        encoded.iter().map(|bytes| Subscription::decode(bytes, &environment)).collect();

    let shortest = subscriptions.iter().map(|one| one.wait).min().unwrap_or_default();
    environment.skip(shortest);

    let due = subscriptions.iter().filter(|one| one.wait == shortest);
    let events: Vec<[u8; EVENT_BYTES]> = due.map(Subscription::event).collect();
    memory.write(&mut guest, events_at as usize, events.as_flattened())?;
    memory.write(&mut guest, count_at as usize, &(events.len() as u32).to_le_bytes())?;
    Ok(SUCCESS)
}

impl Subscription {
    fn decode(bytes: &[u8; SUBSCRIPTION_BYTES], environment: &Environment) -> Self {
        let (words, _) = bytes.as_chunks::<8>();
        let kind = bytes[8];
        let clock = if bytes[16] == REALTIME_CLOCK { Clock::Wall } else { Clock::Monotonic };
        let timeout = Duration::from_nanos(u64::from_le_bytes(words[3]));
        let is_absolute = bytes[40] & ABSOLUTE_TIME != 0;

        let wait = match kind {
            CLOCK_EVENT if is_absolute => timeout.saturating_sub(environment.time(clock)),
            CLOCK_EVENT => timeout,
            _ => Duration::ZERO,
        };
        Self { user_data: words[0], kind, wait }
    }

    fn event(&self) -> [u8; EVENT_BYTES] {
        let mut event = [0; EVENT_BYTES];
        event[..8].copy_from_slice(&self.user_data);
        event[10] = self.kind;

        // The number of bytes that are ready. As in wasmtime, it means "at least one".
        event[16] = u8::from(self.kind != CLOCK_EVENT);
        event
    }
}
