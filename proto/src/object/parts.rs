//! Selects the parts of a multipart object that a read needs.

use std::ops::Range;

use super::Part;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartSelection {
    /// The parts that have bytes in this range of the object. `end` is exclusive.
    Bytes {
        start: u64,
        end: u64,
    },
    Number {
        number: u16,
    },
}

/// Consecutive parts of a version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartRange {
    /// Where the first part begins in the object.
    pub offset: u64,
    pub parts: Vec<Part>,
}

/// Locates the rows of a manifest. Each list has one value for each row, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManifestIndex {
    /// The offset in the object at which the row's last part ends.
    pub end_offsets: Vec<u64>,
    pub last_numbers: Vec<u32>,
}

impl PartSelection {
    pub fn of_range(range: &Range<u64>) -> Self {
        Self::Bytes { start: range.start, end: range.end }
    }

    fn includes(self, part: &Part, bytes: &Range<u64>) -> bool {
        match self {
            Self::Bytes { start, end } => bytes.start < end && start < bytes.end,
            Self::Number { number } => part.number == number,
        }
    }
}

impl PartRange {
    /// Keeps only the selected parts.
    pub fn select(self, selection: PartSelection) -> Self {
        let mut selected = Self::default();
        let mut start = self.offset;

        for part in self.parts {
            let bytes = start..start.saturating_add(part.blob.content_bytes());
            start = bytes.end;
            if !selection.includes(&part, &bytes) {
                continue;
            }

            if selected.parts.is_empty() {
                selected.offset = bytes.start;
            }
            selected.parts.push(part);
        }
        selected
    }
}

impl ManifestIndex {
    /// Appends the entry of the next row.
    pub fn push(&mut self, row: &[Part]) {
        let start = self.offset_of(self.end_offsets.len());
        let end = row.iter().map(|part| part.blob.content_bytes()).fold(start, u64::saturating_add);

        self.end_offsets.push(end);
        self.last_numbers.push(row.last().map_or(0, |part| part.number.into()));
    }

    /// Where the first part of a row begins in the object.
    pub fn offset_of(&self, row: usize) -> u64 {
        let before = row.checked_sub(1).and_then(|before| self.end_offsets.get(before));
        before.copied().unwrap_or_default()
    }

    /// The numbers of the rows that contain the selected parts.
    pub fn rows_of(&self, selection: PartSelection) -> Range<usize> {
        let (first, last) = match selection {
            PartSelection::Bytes { start, end } => (
                self.end_offsets.partition_point(|row_end| *row_end <= start),
                self.end_offsets.partition_point(|row_end| *row_end < end),
            ),
            PartSelection::Number { number } => {
                let row = self.last_numbers.partition_point(|last| *last < u32::from(number));
                (row, row)
            }
        };
        first..last.saturating_add(1).min(self.end_offsets.len())
    }
}
