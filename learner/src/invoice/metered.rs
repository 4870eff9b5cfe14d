//! Compares a provider's bill with the metered costs of a cluster. A difference has other causes here than in a
//! simulation, because the quantities are measured.

use std::ops::Range;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::error::Error;
use crate::invoice::causes::Basis;
use crate::invoice::compare::{self, period};
use crate::invoice::{Charge, Comparison, Invoice};
use crate::metering::charges::Kind;
use crate::metering::report::{DayCharge, StoreCosts};
use crate::pricing::ChargeKind;

impl Invoice {
    /// From its first day to the one after its last, counted from 1970.
    pub fn period(&self) -> Range<u64> {
        let first = self.days.first_key_value().map_or(0, |(day, _)| *day);
        let last = self.days.last_key_value().map_or(0, |(day, _)| *day);
        first..last + 1
    }

    /// `book` is the one that `costs` were priced with. Days that were metered only in part are left
    /// out, unless there are no others.
    pub fn compare_metered(&self, book: &Book, costs: &StoreCosts) -> Result<Comparison, Error> {
        let is_billed = |days: &Range<u64>| {
            self.days.iter().any(|(number, day)| day.is_covered && days.contains(number))
        };
        let whole_days = costs.from.max(costs.whole_days_from) / DAY_S..costs.until / DAY_S;
        let all_days = costs.from / DAY_S..costs.until.div_ceil(DAY_S);
        let mut notes = costs.notes.clone();

        let days = if is_billed(&whole_days) {
            whole_days
        } else if is_billed(&all_days) {
            let note =
                "no day of the bill was metered from beginning to end, so expect differences";
            notes.push(note.to_owned());
            all_days
        } else {
            let Range { start, end } = self.period();
            let began = Date::of_day((costs.whole_days_from / DAY_S).saturating_sub(1)).to_string();
            return Err(Error::BillNotMetered { billed: period(start, end - 1), began });
        };

        if book.provider != self.provider.name() {
            notes.push(format!(
                "the bill is from {}, and {} has prices of {}: lines match only where storage \
                 classes have the provider's names",
                self.provider.name(),
                book.name,
                book.provider
            ));
        }

        let charges: Vec<Charge> =
            costs.days.iter().filter_map(|charge| to_charge(book, charge)).collect();
        let mut comparison = compare::compare(self, book, days, &charges, Basis::Metered)?;
        comparison.notes.extend(notes);
        Ok(comparison)
    }
}

fn to_charge(book: &Book, charge: &DayCharge) -> Option<Charge> {
    let kind = match charge.kind {
        Kind::Storage => ChargeKind::Storage,
        Kind::Requests => ChargeKind::Requests,
        Kind::Retrieval => ChargeKind::Retrieval,
        Kind::EarlyDeletion => ChargeKind::EarlyDelete,
        Kind::RestoredCopies => ChargeKind::RestoreCopy,
        Kind::Egress => ChargeKind::Egress,
    };
    Some(Charge {
        day: Date::parse(&charge.day)?.day_number(),
        kind,
        tier: book.tier(&charge.class)?,
        nanousd: charge.amount.into(),
    })
}
