//! Parses times: those of provider logs, and those that people, databases and spreadsheets write.

use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::logs::TIME_MAX_S;
use crate::logs::numbers::Decimal;

const MONTHS: [&[u8]; 12] = [
    b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec",
];

/// Seconds, and what is counted since 1970 instead: thousandths, millionths and billionths.
const UNITS_PER_S: [u64; 4] = [1, 1_000, 1_000_000, 1_000_000_000];

/// Reads the times of one table. Numbers are taken to be in the unit of the first one, as a column
/// has only one.
#[derive(Debug, Default)]
pub struct TimeColumn {
    per_s: Option<u64>,
}

impl TimeColumn {
    /// Seconds since 1970, or why the text is no time.
    pub fn read(&mut self, text: &str) -> Result<u64, &'static str> {
        let text = text.trim();
        // Dates are tried first: they are quickly distinguished from numbers, and inventories have millions.
        if let Some(at_s) = of_iso_8601(text) {
            return Ok(at_s);
        }
        let number = text.parse().ok().or_else(|| Decimal::parse(text).and_then(Decimal::floor));
        if let Some(number) = number {
            let fits = |per_s: &u64| number / per_s <= TIME_MAX_S;
            let fitting = || UNITS_PER_S.into_iter().find(fits).unwrap_or(1);
            return Ok(number / *self.per_s.get_or_insert_with(fitting));
        }
        of_http(text.as_bytes())
            .ok_or("its time is neither Unix seconds nor a timestamp such as 2026-01-31T09:30:00Z")
    }
}

/// Parses `06/Feb/2019:00:00:38 +0000` into seconds since 1970.
pub fn of_a_server_log(text: &[u8]) -> Option<u64> {
    let (clock, zone) = (text.get(..20)?, text.get(20..)?);
    let month = MONTHS.iter().position(|name| *name == &clock[3..6])?;
    let separators = [clock[2], clock[6], clock[11], clock[14], clock[17]];
    if separators != *b"//:::" || zone.len() != 6 || zone[0] != b' ' {
        return None;
    }
    let day = day(number(&clock[7..11])?, u32::try_from(month + 1).ok()?, number(&clock[..2])?)?;
    let of_day = seconds([&clock[12..14], &clock[15..17], &clock[18..20]])?;
    in_utc(day * DAY_S + of_day, &zone[1..])
}

/// Parses `Wed, 06 Feb 2019 00:00:38 GMT`, as Azure's API writes times, into seconds since 1970.
fn of_http(text: &[u8]) -> Option<u64> {
    let (clock, zone) = text.get(3..)?.strip_prefix(b", ")?.split_at_checked(20)?;
    let month = MONTHS.iter().position(|name| *name == &clock[3..6])?;
    if [clock[2], clock[6], clock[11], clock[14], clock[17]] != *b"   ::" {
        return None;
    }
    let day = day(number(&clock[7..11])?, u32::try_from(month + 1).ok()?, number(&clock[..2])?)?;
    let of_day = seconds([&clock[12..14], &clock[15..17], &clock[18..20]])?;
    in_utc(day * DAY_S + of_day, zone.trim_ascii())
}

/// Parses a date, perhaps with a time and a zone, into seconds since 1970: `2019-02-01`,
/// `2019-02-01T03:18:19.123Z`, `2019/02/01 03:18 UTC`, `2019-02-01 04:18:19+01:00`. A time without a zone is in UTC, as
/// databases write it.
pub fn of_iso_8601(text: &str) -> Option<u64> {
    let (date, rest) = text.as_bytes().split_at_checked(10)?;
    if !matches!([date[4], date[7]], [b'-', b'-'] | [b'/', b'/']) {
        return None;
    }
    let day = day(number(&date[..4])?, number(&date[5..7])?, number(&date[8..])?)?;
    let [b'T' | b't' | b' ', clock @ ..] = rest else {
        return rest.is_empty().then_some(day * DAY_S);
    };
    let end = clock.iter().position(|byte| !matches!(byte, b'0'..=b'9' | b':' | b'.' | b','));
    let (clock, zone) = clock.split_at(end.unwrap_or(clock.len()));
    let mut parts = clock.split(|byte| matches!(byte, b'.' | b','));
    let of_day = match parts.next()? {
        [hour @ .., b':', minute_1, minute_2] if hour.len() == 2 => {
            seconds([hour, &[*minute_1, *minute_2], b"00"])?
        }
        [h1, h2, b':', m1, m2, b':', s1, s2] => seconds([&[*h1, *h2], &[*m1, *m2], &[*s1, *s2]])?,
        _ => return None,
    };
    // A fraction of a second is left out.
    let is_fraction =
        parts.next().is_none_or(|digits| !digits.is_empty() && !digits.contains(&b':'));
    if !is_fraction || parts.next().is_some() {
        return None;
    }
    in_utc(day * DAY_S + of_day, zone.trim_ascii())
}

/// `zone` is empty, `Z`, `UTC`, `+01:00`, `+0100` or `+01`.
fn in_utc(at_s: u64, zone: &[u8]) -> Option<u64> {
    let (sign, hours, minutes) = match zone {
        b"" | b"Z" | b"z" | b"UTC" | b"GMT" => return Some(at_s),
        [sign, h1, h2] => (sign, [*h1, *h2], *b"00"),
        [sign, h1, h2, m1, m2] | [sign, h1, h2, b':', m1, m2] => (sign, [*h1, *h2], [*m1, *m2]),
        _ => return None,
    };
    let away = seconds([&hours, &minutes, b"00"])?;
    match sign {
        b'+' => at_s.checked_sub(away),
        b'-' => Some(at_s + away),
        _ => None,
    }
}

/// None: the day does not exist or is before 1970.
fn day(year: u32, month: u32, day: u32) -> Option<u64> {
    let date = Date { year, month: u8::try_from(month).ok()?, day: u8::try_from(day).ok()? };
    let in_year = (1..=12).contains(&date.month) && (1970..=9_999).contains(&date.year);
    let number = in_year.then(|| date.day_number()).filter(|_| date.day > 0)?;
    // A day beyond the end of its month comes back as another date.
    (Date::of_day(number) == date).then_some(number)
}

/// The second of the day. A leap second counts as the one before it.
fn seconds([hours, minutes, seconds]: [&[u8]; 3]) -> Option<u64> {
    let [hours, minutes, seconds] = [number(hours)?, number(minutes)?, number(seconds)?];
    let exists = hours < 24 && minutes < 60 && seconds <= 60;
    exists.then(|| u64::from(hours * 3_600 + minutes * 60 + seconds.min(59)))
}

fn number(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0_u32, |number, digit| {
        let digit = digit.is_ascii_digit().then(|| u32::from(digit - b'0'))?;
        number.checked_mul(10)?.checked_add(digit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_server_logs_are_read_with_their_zone() {
        assert_eq!(of_a_server_log(b"06/Feb/2019:00:00:38 +0000"), Some(1_549_411_238));
        assert_eq!(of_a_server_log(b"06/Feb/2019:01:30:38 +0130"), Some(1_549_411_238));
        assert_eq!(of_a_server_log(b"05/Feb/2019:16:00:38 -0800"), Some(1_549_411_238));
        assert_eq!(of_a_server_log(b"29/Feb/2024:23:59:60 +0000"), Some(1_709_251_199));
        for no_time in [
            &b"29/Feb/2023:00:00:00 +0000"[..],
            b"00/Feb/2023:00:00:00 +0000",
            b"01/feb/2023:00:00:00 +0000",
            b"01/Feb/2023:24:00:00 +0000",
            b"01/Feb/2023:00:00:00 0000",
            b"01/Feb/2023:00:00:00",
            b"01/Feb/1969:00:00:00 +0000",
            b"01/Jan/1970:00:00:00 +0100",
            b"",
        ] {
            assert_eq!(of_a_server_log(no_time), None);
        }
    }

    #[test]
    fn dates_are_read_however_they_are_written() {
        for text in [
            "2019-02-01T03:18:19Z",
            "2019-02-01T03:18:19.000Z",
            "2019-02-01 03:18:19",
            "2019-02-01 03:18:19.123456 UTC",
            "2019/02/01 03:18:19",
            "2019-02-01T04:18:19+01:00",
            "2019-02-01 04:18:19 +0100",
            "2019-01-31T22:18:19-05",
        ] {
            assert_eq!(of_iso_8601(text), Some(1_548_991_099), "{text}");
        }
        assert_eq!(of_iso_8601("2019-02-01T03:18"), Some(1_548_991_080));
        assert_eq!(of_iso_8601("2019-02-01"), Some(1_548_979_200));
        for no_time in [
            "2019-02-30T00:00:00Z",
            "2019-02-01T03:18:19.Z",
            "2019-02-01T03:18:19.1.2Z",
            "2019-02-01T03:18:19X",
            "2019-02-01T03:18:19+1:00",
            "2019-02-01T",
            "2019-02/01",
            "01/02/2019 03:18",
            "31.01.2019",
            "2019-2-1",
            "süß-ungelesen",
        ] {
            assert_eq!(of_iso_8601(no_time), None, "{no_time}");
        }
    }

    #[test]
    fn the_first_number_of_a_column_tells_its_unit() {
        let read = |texts: &[&str]| {
            let mut times = TimeColumn::default();
            texts.iter().map(|text| times.read(text).ok()).collect::<Vec<_>>()
        };
        let at_s = Some(1_767_225_600);
        assert_eq!(read(&["1767225600", "1767225600.5", "1.7672256E9"]), [at_s; 3]);
        assert_eq!(read(&["1767225600000", "1767225600999"]), [at_s; 2]);
        assert_eq!(read(&["1767225600000000"]), [at_s]);
        assert_eq!(read(&["2026-01-01", "1767225600000000000"]), [at_s; 2]);
        // This one is too late for a log, and the log refuses it.
        assert_eq!(read(&["1767225600", "1767225600000"]), [at_s, Some(1_767_225_600_000)]);
        assert_eq!(read(&["soon", "", "12,345"]), [None; 3]);
    }
}
