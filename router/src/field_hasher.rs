//! A digest of several fields.

use sha2::{Digest, Sha256};

/// Hashes a list of fields so that different lists never hash the same bytes.
#[derive(Default)]
pub struct FieldHasher(Sha256);

impl FieldHasher {
    /// Adds bytes, preceded by their length.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.update(bytes);
    }

    pub fn text(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    pub fn number(&mut self, number: u64) {
        self.0.update(number.to_be_bytes());
    }

    /// The first half of the hash.
    pub fn digest(self) -> [u8; 16] {
        let hash = self.0.finalize();
        let mut digest = [0; 16];
        digest.iter_mut().zip(hash).for_each(|(to, from)| *to = from);
        digest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_do_not_run_together() {
        let digest = |one: &str, two: &str| {
            let mut fields = FieldHasher::default();
            fields.text(one);
            fields.text(two);
            fields.digest()
        };
        assert_ne!(digest("ab", "c"), digest("a", "bc"));
    }
}
