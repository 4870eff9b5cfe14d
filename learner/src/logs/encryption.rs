//! Sums the listed bytes by their encryption. A cluster caches no object that needs KMS or a customer's key.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EncryptedBytes {
    cacheable: u128,
    uncacheable: u128,
}

impl EncryptedBytes {
    /// `status` is the `EncryptionStatus` of an S3 Inventory.
    pub fn add(&mut self, status: &str, size_bytes: u64) {
        match status {
            "" => {}
            "NOT-SSE" | "SSE-S3" => self.cacheable += u128::from(size_bytes),
            _ => self.uncacheable += u128::from(size_bytes),
        }
    }

    /// None: no inventory has the field.
    pub fn uncacheable_share(self) -> Option<f64> {
        let all = self.cacheable + self.uncacheable;
        (all > 0).then(|| self.uncacheable as f64 / all as f64)
    }
}
