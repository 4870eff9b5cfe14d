//! Scales the case counts of randomised tests, so that one test serves editing, CI and soak runs.

/// The percentage of cases to run. The default is 100.
const VARIABLE: &str = "VAULTAIRE_CASES_PERCENT";

/// The number of cases to run in a test that has `full` cases. Never zero.
pub fn count(full: u64) -> u64 {
    scale(full, percent())
}

/// Whether enough cases run to assert that the test reached its rare situations.
pub fn is_full() -> bool {
    percent() >= 100
}

fn percent() -> u64 {
    let Some(value) = std::env::var_os(VARIABLE) else {
        return 100;
    };

    let number = value.to_str().and_then(|text| text.parse().ok());
    number.unwrap_or_else(|| panic!("{VARIABLE} must be a whole number, not {value:?}"))
}

fn scale(full: u64, percent: u64) -> u64 {
    full.saturating_mul(percent).div_ceil(100).max(1)
}

#[cfg(test)]
mod tests {
    use super::scale;

    #[test]
    fn counts_are_rounded_up_and_never_zero() {
        assert_eq!(scale(25_000, 100), 25_000);
        assert_eq!(scale(25_000, 1), 250);
        assert_eq!(scale(150, 1), 2);
        assert_eq!(scale(12, 0), 1);
        assert_eq!(scale(200, 500), 1_000);
    }
}
