//! Distinguishes the parts of one billing report, which must be added up, from its versions, which must not. Parts are
//! in one folder and differ in a number at the end of their names; each version has its own folder or ID.

use std::path::{Path, PathBuf};

/// Zero-padded part numbers have at least this many digits, and unpadded ones fewer.
const PADDED_DIGITS_MIN: usize = 4;

/// Returns the portion of a path that all parts of the same report share.
pub fn report_of(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (stem, endings) = name.split_once('.').unwrap_or((&name, ""));
    path.with_file_name(format!("{}*.{endings}", without_number(stem)))
}

fn without_number(stem: &str) -> &str {
    // Azure writes `part_0_0001`, and Spark `part-00000-` with an id.
    if stem.starts_with("part_") || stem.starts_with("part-") {
        return "part";
    }
    let is_digit = |letter: char| letter.is_ascii_digit();
    let before = stem.trim_end_matches(is_digit);
    let number = &stem[before.len()..];
    let is_padded = number.len() >= PADDED_DIGITS_MIN && number.starts_with('0');
    // A number behind another one is the day of a date.
    let is_counted = (1..PADDED_DIGITS_MIN).contains(&number.len())
        && before.strip_suffix('-').is_some_and(|name| {
            !name.rsplit(['-', '_']).next().is_some_and(|word| word.chars().all(is_digit))
        });
    if is_padded || is_counted { before } else { stem }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_told_from_versions() {
        let is_one = |one: &str, other: &str| report_of(one.as_ref()) == report_of(other.as_ref());
        assert!(is_one("a/cur2-1.csv.gz", "a/cur2-12.csv.gz"));
        assert!(is_one("a/cur-00001.snappy.parquet", "a/cur-00002.snappy.parquet"));
        assert!(is_one("a/part_0_0001.csv", "a/part_1_0001.csv"));
        assert!(is_one("bill000000000000.json", "bill000000000001.json"));
        assert!(!is_one("a/cur-1.csv.gz", "b/cur-1.csv.gz"));
        assert!(!is_one("cur-00001.csv", "cur-00001.parquet"));
        assert!(!is_one("cost.csv", "cost (1).csv"));
        assert!(!is_one("cost-2026-01-15.csv", "cost-2026-01-16.csv"));
        assert!(!is_one("cost_20260115.csv", "cost_20260116.csv"));
    }
}
