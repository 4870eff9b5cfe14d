//! The object names that the load generator and the bulk loader share.

/// Spread over the key space, as content hashes are.
pub fn scattered_name(prefix: &str, number: usize) -> String {
    let hash = mix(number as u64);
    format!("{prefix}{:02x}/{:08x}-{number}.bin", hash % 256, hash >> 32)
}

/// SplitMix64, which needs no state: a request follows from its number alone.
pub fn mix(number: u64) -> u64 {
    let mut bits = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}
