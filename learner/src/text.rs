//! Formats text, money, sizes and percentages for HTML reports.

/// Names come from the log, so they may contain HTML.
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped += "&amp;",
            '<' => escaped += "&lt;",
            '>' => escaped += "&gt;",
            '"' => escaped += "&quot;",
            other => escaped.push(other),
        }
    }
    escaped
}

pub fn dollars(nanos: i128) -> String {
    let cents = (nanos.abs() + 5_000_000) / 10_000_000;
    let sign = if nanos < 0 && cents > 0 { "-" } else { "" };
    format!("{sign}${}.{:02}", grouped(cents / 100), cents % 100)
}

/// Shows fractions of a cent too, as most objects cost no more.
pub fn money(nanos: i128) -> String {
    match nanos.abs() {
        50_000..10_000_000 => {
            let sign = if nanos < 0 { "-" } else { "" };
            format!("{sign}${:.4}", nanos.abs() as f64 / 1e9)
        }
        _ => dollars(nanos),
    }
}

/// Leaves out the cents of amounts from a thousand dollars on.
pub fn rounded(nanos: i128) -> String {
    match nanos {
        1_000_000_000_000.. => format!("${}", grouped((nanos + 500_000_000) / 1_000_000_000)),
        _ => money(nanos),
    }
}

/// In powers of 1,024, as in price books.
pub fn size(bytes: i128) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    let steps = (1..=units.len()).take_while(|step| bytes >= 1 << (10 * step)).count();
    match steps {
        0 => format!("{bytes} B"),
        _ => format!("{:.1} {}", bytes as f64 / 1024_f64.powi(steps as i32), units[steps - 1]),
    }
}

/// As a percentage.
pub fn share(part: i128, whole: i128) -> String {
    if whole == 0 { "-".to_owned() } else { format!("{:.1} %", part as f64 / whole as f64 * 100.0) }
}

pub fn days(count: u64) -> String {
    if count == 1 { "1 day".to_owned() } else { format!("{count} days") }
}

/// With a comma after each thousand.
pub fn grouped(number: i128) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}
