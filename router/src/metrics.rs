//! Prometheus metrics of the S3 front: requests, and the time until their response begins.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::StatusCode;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// A slower read counts as this in [`Metrics::reads`], so that it does not outweigh all others.
const READ_MICROS_MAX: u64 = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    operation: &'static str,
    status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OperationLabel {
    operation: &'static str,
}

#[derive(Debug)]
pub struct Metrics {
    requests: Family<RequestLabels, Counter>,
    seconds: Family<OperationLabel, Histogram, fn() -> Histogram>,
    in_flight: Gauge,
    ignored_headers: Counter,
    reads: AtomicU64,
    read_micros: AtomicU64,
}

impl Metrics {
    /// Creates the metrics and adds them to a registry.
    pub fn register(registry: &mut Registry) -> Arc<Self> {
        // From 0.1 ms to 26 s.
        let buckets: fn() -> Histogram = || Histogram::new(exponential_buckets(0.0001, 2.0, 19));
        let metrics = Self {
            requests: Family::default(),
            seconds: Family::new_with_constructor(buckets),
            in_flight: Gauge::default(),
            ignored_headers: Counter::default(),
            reads: AtomicU64::new(0),
            read_micros: AtomicU64::new(0),
        };
        let s3 = registry.sub_registry_with_prefix("vaultaire_s3");
        s3.register(
            "requests",
            "S3 requests completed, by operation and status",
            metrics.requests.clone(),
        );
        s3.register_with_unit(
            "request_duration",
            "Latency from the end of the request headers to the first byte of the response",
            Unit::Seconds,
            metrics.seconds.clone(),
        );
        s3.register("requests_in_flight", "S3 requests in progress", metrics.in_flight.clone());
        s3.register(
            "ignored_headers",
            "Unknown S3 request headers that were ignored",
            metrics.ignored_headers.clone(),
        );
        Arc::new(metrics)
    }

    /// Counts a request until the guard is dropped, with or without a response.
    pub(crate) fn begin(&self) -> InFlightGuard<'_> {
        self.in_flight.inc();
        InFlightGuard(&self.in_flight)
    }

    /// Counts unknown headers of a request.
    pub(crate) fn ignored(&self, headers: u64) {
        self.ignored_headers.inc_by(headers);
    }

    /// Records the response to a request.
    pub(crate) fn answered(&self, operation: &'static str, status: StatusCode, elapsed: Duration) {
        self.requests.get_or_create(&RequestLabels { operation, status: status.as_u16() }).inc();
        self.seconds.get_or_create(&OperationLabel { operation }).observe(elapsed.as_secs_f64());

        if matches!(operation, "GetObject" | "HeadObject") {
            let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
            self.reads.fetch_add(1, Ordering::Relaxed);
            self.read_micros.fetch_add(micros.min(READ_MICROS_MAX), Ordering::Relaxed);
        }
    }

    /// The number of object reads so far, and the sum of their latencies in microseconds.
    pub fn reads(&self) -> (u64, u64) {
        (self.reads.load(Ordering::Relaxed), self.read_micros.load(Ordering::Relaxed))
    }
}

pub(crate) struct InFlightGuard<'a>(&'a Gauge);

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
