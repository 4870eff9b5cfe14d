//! Limits the rate at which data streams between regions.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_storage::backend::ByteStream;

/// The rate that means no limit.
pub const UNLIMITED: u64 = u64::MAX;
/// Hundreds of transfers may share a low limit, and each times out after a minute without data. So they take turns in
/// short time slices, whatever the size of a chunk.
const SLICES_PER_SECOND: u64 = 256;

pub fn paced(bytes: ByteStream, limit: Arc<Throttle>) -> ByteStream {
    let start = (bytes, Bytes::new(), limit);
    Box::pin(stream::try_unfold(start, |(mut bytes, mut rest, limit)| async move {
        if rest.is_empty() {
            let Some(chunk) = bytes.next().await else { return Ok(None) };
            rest = chunk?;
        }
        let rate = limit.per_second();
        let slice_bytes = usize::try_from(rate.div_ceil(SLICES_PER_SECOND)).unwrap_or(usize::MAX);
        let slice = rest.split_to(slice_bytes.min(rest.len()));
        if rate != UNLIMITED {
            limit.take(slice.len() as u64).await;
        }
        Ok(Some((slice, (bytes, rest, limit))))
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use futures::future::join_all;
    use tokio::time::Instant;
    use vaultaire_storage::backend::{collect, one_chunk_stream};

    use super::*;

    fn payload(size_bytes: usize, limit: &Arc<Throttle>) -> ByteStream {
        paced(one_chunk_stream(vec![7; size_bytes].into()), Arc::clone(limit))
    }

    #[tokio::test(start_paused = true)]
    async fn transfers_share_the_limit_and_none_falls_silent() {
        let (limit, start) = (Arc::new(Throttle::new(256_000)), Instant::now());
        let transfers = (0..100).map(async |_| {
            let (mut bytes, mut heard, mut size_bytes) = (payload(256_000, &limit), start, 0);
            while let Some(slice) = bytes.next().await {
                assert!(heard.elapsed() < Duration::from_secs(1));
                (heard, size_bytes) = (Instant::now(), size_bytes + slice.unwrap().len());
            }
            size_bytes
        });
        assert_eq!(join_all(transfers).await, [256_000; 100]);
        assert!((99_000..=100_000).contains(&start.elapsed().as_millis()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_follows_a_new_limit_at_once() {
        let (limit, start) = (Arc::new(Throttle::new(256)), Instant::now());
        let mut bytes = payload(1000, &limit);
        assert_eq!(bytes.next().await.unwrap().unwrap().len(), 1);
        limit.set_per_second(UNLIMITED);
        assert_eq!(collect(bytes).await.unwrap().len(), 999);
        assert_eq!(start.elapsed(), Duration::ZERO);
    }
}
