//! Draws stacked bar charts for HTML reports. Each bar is scaled relative to the longest bar with the same unit.

use std::fmt::Write as _;

use crate::text::{dollars, escaped, size};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// In nano-dollars.
    Dollars,
    Bytes,
}

impl Unit {
    fn format(self, amount: i128) -> String {
        match self {
            Self::Dollars => dollars(amount),
            Self::Bytes => size(amount),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Row {
    pub name: String,
    /// The text beside the name.
    pub label: String,
    pub unit: Unit,
    /// In the order of the names given to [`stacked`].
    pub parts: Vec<i128>,
}

/// Draws the bars and a legend. Parts that are zero in all rows are left out.
pub fn stacked(names: &[&str], rows: &[Row]) -> String {
    let is_there = |part: usize| rows.iter().any(|row| row.parts[part] > 0);
    let shown: Vec<usize> = (0..names.len()).filter(|part| is_there(*part)).collect();
    let longest = |unit: Unit| {
        let of_unit = rows.iter().filter(|row| row.unit == unit);
        of_unit.map(|row| row.parts.iter().sum::<i128>()).max().unwrap_or(0).max(1)
    };
    let mut text = legend(shown.iter().map(|part| (format!("k{part}"), names[*part])));
    text += "<div class=\"bars\">\n";
    for row in rows {
        let longest = longest(row.unit);
        let _ = write!(
            text,
            "<div class=\"name\"><span>{}</span><span>{}</span></div>\n<svg class=\"bar\">",
            escaped(&row.name),
            row.label
        );
        let mut left = 0.0;
        for part in &shown {
            let amount = row.parts[*part];
            let width = amount as f64 / longest as f64 * 100.0;
            if amount > 0 {
                let _ = write!(
                    text,
                    "<rect class=\"k{part}\" x=\"{left:.3}%\" width=\"{width:.3}%\" height=\"100%\"><title>{}: {}</title></rect>",
                    escaped(names[*part]),
                    row.unit.format(amount)
                );
                left += width;
            }
        }
        text += "</svg>\n";
    }
    text + "</div>\n"
}

/// Explains what the colour of each class means.
pub fn legend<'a>(names: impl Iterator<Item = (String, &'a str)>) -> String {
    let mut text = String::from("<ul class=\"legend\">\n");
    for (class, name) in names {
        let _ = writeln!(text, "<li><i class=\"{class}\"></i>{}</li>", escaped(name));
    }
    text + "</ul>\n"
}
