//! Reads numbers as programs and spreadsheets write them: `12`, `12.0`, `5E+12`, `1,234,567`. One
//! that can be read in two ways, such as `12,345`, needs the other numbers of its column.

use std::borrow::Cow;

/// What databases and spreadsheets write where there is no number.
const NOTHING: [&str; 8] = ["", "-", "null", "none", "nan", "n/a", "na", "\\n"];

/// What stands between groups of three digits where neither a comma nor a point does.
const GROUP_SEPARATORS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];

/// Why a line with an ambiguous number cannot be read.
pub const AMBIGUOUS: &str = "one of its numbers is ambiguous: write it without separators";

/// Ten to the power of 38 is the largest that fits into 128 bits.
const POWER_MAX: u32 = 38;

/// `digits` times ten to the power of `shift`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decimal {
    digits: u128,
    shift: i32,
}

/// Why a text is no whole number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoNumber {
    /// It has one comma or one point before three digits.
    Ambiguous,
    Other,
}

impl NoNumber {
    /// The reason for messages, which is `other` if the text is not ambiguous.
    pub fn reason(self, other: &'static str) -> &'static str {
        match self {
            Self::Ambiguous => AMBIGUOUS,
            Self::Other => other,
        }
    }
}

/// How one column writes its byte counts. This decides whether `12.000` is twelve or twelve thousand.
/// Other columns prove nothing, because programs choose a format for each.
#[derive(Clone, Copy, Debug, Default)]
pub struct NumberFormat {
    /// The comma or point before the first fraction that was seen.
    decimal_separator: Option<char>,
    /// Whether any number was written without a fraction.
    has_integers: bool,
}

impl NumberFormat {
    /// Learns from a field without reading it.
    pub fn observe(&mut self, text: &str) {
        let text = text.trim();
        if is_ambiguous(text) {
            // A byte count has no fraction, so three digits other than zeros are a group.
            self.has_integers |= !text.ends_with("000");
            return;
        }

        // The separator of `5.1E+12` is independent of how smaller numbers are written.
        let text = joined(text);
        if text.contains(['e', 'E']) || Decimal::parse(&text).is_none() {
            return;
        }

        let has_fraction = parts(&text, false).is_some_and(|(_, fraction)| !fraction.is_empty());
        if has_fraction {
            let separator = text.chars().rfind(|letter| matches!(letter, ',' | '.'));
            self.decimal_separator = self.decimal_separator.or(separator);
        } else {
            self.has_integers = true;
        }
    }

    /// Like [`whole`], but also reads the ambiguous numbers that the fields so far explain.
    pub fn read(&mut self, text: &str) -> Result<Option<u64>, NoNumber> {
        if let Ok(number) = text.parse() {
            self.has_integers = true;
            return Ok(Some(number));
        }

        self.observe(text);
        match whole(text) {
            Err(NoNumber::Ambiguous) => self.resolve(text.trim()).map(Some),
            other => other,
        }
    }

    fn resolve(self, text: &str) -> Result<u64, NoNumber> {
        let (before, after) = text.split_once([',', '.']).ok_or(NoNumber::Other)?;
        let digits = match self.decimal_separator {
            Some(separator) if !text.contains(separator) => format!("{before}{after}"),
            Some(_) if !self.has_integers => before.to_owned(),
            None if self.has_integers => format!("{before}{after}"),
            Some(_) | None => return Err(NoNumber::Ambiguous),
        };
        digits.parse().map_err(|_| NoNumber::Other)
    }
}

/// A number without a fraction, such as a size in bytes. `Ok(None)`: the field is empty.
pub fn whole(text: &str) -> Result<Option<u64>, NoNumber> {
    let text = text.trim();
    if let Ok(number) = text.parse() {
        return Ok(Some(number));
    }
    if NOTHING.iter().any(|nothing| nothing.eq_ignore_ascii_case(text)) {
        return Ok(None);
    }
    match Decimal::parse(&joined(text)).and_then(Decimal::divided) {
        Some((number, 0)) => Ok(Some(number)),
        _ if is_ambiguous(text) => Err(NoNumber::Ambiguous),
        _ => Err(NoNumber::Other),
    }
}

/// Joins groups of digits in `1 234 567,0`.
fn joined(text: &str) -> Cow<'_, str> {
    let (whole, fraction) = text.split_at(text.find([',', '.']).unwrap_or(text.len()));
    let separator = GROUP_SEPARATORS.into_iter().find(|separator| whole.contains(*separator));
    let whole = separator.and_then(|separator| without_groups(whole, separator));
    whole.map_or(Cow::Borrowed(text), |whole| Cow::Owned(whole + fraction))
}

fn is_ambiguous(text: &str) -> bool {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    text.split_once([',', '.']).is_some_and(|(before, after)| {
        let has_groups = (1..=3).contains(&before.len()) && after.len() == 3 && before != "0";
        has_groups && is_digits(before) && is_digits(after)
    })
}

impl Decimal {
    pub fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, Some(exponent.parse::<i32>().ok()?)),
            None => (text, None),
        };
        let (whole, fraction) = parts(mantissa, exponent.is_some())?;
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let digits = whole.bytes().chain(fraction.bytes()).try_fold(0_u128, |number, digit| {
            let digit = digit.is_ascii_digit().then(|| u128::from(digit - b'0'))?;
            number.checked_mul(10)?.checked_add(digit)
        })?;
        let shift = exponent.unwrap_or(0).checked_sub(i32::try_from(fraction.len()).ok()?)?;
        Some(Self { digits, shift })
    }

    /// The number without its fraction.
    pub fn floor(self) -> Option<u64> {
        self.divided().map(|(number, _)| number)
    }

    /// The number without its fraction, and whether there is any: zero if not.
    fn divided(self) -> Option<(u64, u128)> {
        let power = 10_u128.pow(self.shift.unsigned_abs().min(POWER_MAX));
        let (number, rest) = match self.shift {
            0.. => (self.digits.checked_mul(power)?, 0),
            _ => (self.digits / power, self.digits % power),
        };
        u64::try_from(number).ok().map(|number| (number, rest))
    }
}

/// The digits before and after the decimal separator. None: they can be meant in two ways.
fn parts(mantissa: &str, has_exponent: bool) -> Option<(Cow<'_, str>, &str)> {
    let Some(place) = mantissa.rfind([',', '.']) else { return Some((mantissa.into(), "")) };
    let (before, after) = (&mantissa[..place], &mantissa[place + 1..]);
    let (last, other) = if mantissa[place..].starts_with(',') { (',', '.') } else { ('.', ',') };
    match (before.contains(last), before.contains(other)) {
        (true, true) => None,
        (true, false) => Some((without_groups(mantissa, last)?.into(), "")),
        (false, true) => Some((without_groups(before, other)?.into(), after)),
        (false, false) => {
            let is_clear = has_exponent || after.len() != 3 || before.len() > 3 || before == "0";
            is_clear.then_some((before.into(), after))
        }
    }
}

/// Joins groups of three digits, such as `1,234,567`.
fn without_groups(text: &str, separator: char) -> Option<String> {
    let mut groups = text.split(separator);
    let is_first = groups.next().is_some_and(|first| (1..=3).contains(&first.len()));
    (is_first && groups.all(|group| group.len() == 3)).then(|| text.replace(separator, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_however_they_are_written() {
        for (text, number) in [
            ("100000000000", 100_000_000_000),
            (" 7 ", 7),
            ("100000000000.0", 100_000_000_000),
            ("100000000000,00", 100_000_000_000),
            ("3200000.000", 3_200_000),
            ("5E+12", 5_000_000_000_000),
            ("1e11", 100_000_000_000),
            ("1.07374E+11", 107_374_000_000),
            ("1,5E+3", 1_500),
            ("1,234,567", 1_234_567),
            ("1.234.567", 1_234_567),
            ("1,234,567.0", 1_234_567),
            ("1.234,0", 1_234),
            ("1 234 567", 1_234_567),
            ("1\u{a0}234,0", 1_234),
            ("1'234'567", 1_234_567),
            ("0.000", 0),
            ("0E-400", 0),
        ] {
            assert_eq!(whole(text), Ok(Some(number)), "{text}");
        }
        for text in ["", " ", "-", "NULL", "NaN", "\\N"] {
            assert_eq!(whole(text), Ok(None), "{text}");
        }
    }

    #[test]
    fn what_is_no_number_or_two_is_refused() {
        for text in ["12,345", "12.345", "1.000"] {
            assert_eq!(whole(text), Err(NoNumber::Ambiguous), "{text}");
        }
        for text in [
            "1.5",
            "0.123",
            "1 2",
            "1 234 56",
            "1E-1",
            "-5",
            "1E+400",
            "1E+30",
            "1,23,456",
            "1,234.567,8",
            ".",
            ",",
            "E5",
            "5E",
            "0x10",
            "5 GB",
            "#DIV/0!",
            "inf",
            "1,2,3.4.5",
        ] {
            assert_eq!(whole(text), Err(NoNumber::Other), "{text}");
        }
    }

    #[test]
    fn the_other_numbers_of_a_column_explain_an_ambiguous_one() {
        let read = |others: &[&str], text: &str| {
            let mut format = NumberFormat::default();
            others.iter().for_each(|other| format.observe(other));
            format.read(text)
        };

        assert_eq!(read(&[], "3,786"), Ok(Some(3_786)));
        assert_eq!(read(&[], " 3.786 "), Ok(Some(3_786)));
        assert_eq!(read(&["155"], "12.000"), Ok(Some(12_000)));
        assert_eq!(read(&["1,234,567"], "12,000"), Ok(Some(12_000)));
        assert_eq!(read(&["1,234.00"], "12,000"), Ok(Some(12_000)));
        assert_eq!(read(&["3200000.000", "5E+12"], "12.000"), Ok(Some(12)));

        assert_eq!(read(&["", "size", "5,000"], "12,000"), Err(NoNumber::Ambiguous));
        assert_eq!(read(&["0.123"], "3.786"), Err(NoNumber::Ambiguous));
        assert_eq!(read(&["155", "3200000.000"], "12.000"), Err(NoNumber::Ambiguous));
        assert_eq!(read(&["155"], "1.5"), Err(NoNumber::Other));
    }

    #[test]
    fn a_fraction_of_a_second_is_left_out() {
        let floor = |text| Decimal::parse(text).and_then(Decimal::floor);
        assert_eq!(floor("1735689600.987654"), Some(1_735_689_600));
        assert_eq!(floor("1.7356896E9"), Some(1_735_689_600));
        assert_eq!(floor("soon"), None);
    }
}
