//! Measures how long something has not been used. Each user holds a guard.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// Held while something is in use.
pub type UseGuard = Arc<()>;

#[derive(Debug)]
pub struct IdleTimer {
    users: UseGuard,
    since: Instant,
}

impl Default for IdleTimer {
    fn default() -> Self {
        Self { users: UseGuard::default(), since: Instant::now() }
    }
}

impl IdleTimer {
    pub fn start_use(&self) -> UseGuard {
        Arc::clone(&self.users)
    }

    /// Whether nothing has used it for `max`. Uses count only if a call of this has seen them.
    pub fn is_expired(&mut self, max: Duration) -> bool {
        if Arc::strong_count(&self.users) > 1 {
            self.since = Instant::now();
        }
        self.since.elapsed() >= max
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn it_counts_from_the_last_use() {
        let (mut idle, max) = (IdleTimer::default(), Duration::from_secs(10));
        let used = idle.start_use();
        sleep(Duration::from_secs(60)).await;
        assert!(!idle.is_expired(max));
        drop(used);
        sleep(Duration::from_secs(9)).await;
        assert!(!idle.is_expired(max));
        sleep(Duration::from_secs(1)).await;
        assert!(idle.is_expired(max));
    }
}
