//! Explains a difference between a provider's bill and the computed costs: its likely cause, and the next step. The
//! quantities in the bill distinguish a different price from different usage.

use vaultaire_proto::prices::{Book, Tier};

use crate::invoice::items::Measure;
use crate::invoice::sums::Amount;
use crate::pricing::ChargeKind;
use crate::text::grouped;

/// Amounts count as equal if they differ by at most a cent, or by at most a small fraction.
const CENT_NANOUSD: i128 = 10_000_000;
const EQUAL_PARTS: i128 = 50;

const OTHER_PRICE: &str = "a discount, a free allowance or another region, so change --prices";

/// The origin of the amounts that the bill is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    Simulated,
    Metered,
}

/// The billed and the computed side of one line.
#[derive(Debug, Default)]
pub struct Sides {
    pub billed: Amount,
    pub computed_nanousd: i128,
    /// The part of the bill for whose quantity the book has a price.
    measured: Amount,
    /// What that quantity costs by the book.
    listed_nanousd: f64,
}

impl Sides {
    /// `tier` is None if the book does not have the class.
    pub fn add_billed(&mut self, tier: Option<&Tier>, measure: Measure, amount: Amount) {
        self.billed.add(amount);
        let price = tier.and_then(|tier| match measure {
            Measure::GigabyteMonths => Some(tier.storage),
            Measure::GigabytesRead => Some(tier.retrieval),
            Measure::Writes => Some(tier.requests.put),
            Measure::Reads => Some(tier.requests.get),
            Measure::Moves => Some(tier.transition),
            Measure::Other => None,
        });
        if let Some(price) = price {
            self.measured.add(amount);
            self.listed_nanousd += price.0 as f64 * amount.quantity;
        }
    }

    /// The billed amount at the price book's prices, as far as the bill states quantities.
    fn repriced_nanousd(&self) -> i128 {
        self.billed.nanousd() - self.measured.nanousd() + self.listed_nanousd.round() as i128
    }

    /// Whether all of the bill has a quantity and a price in the book.
    fn is_measured(&self) -> bool {
        self.listed_nanousd > 0.0 && is_equal(self.measured.nanousd(), self.billed.nanousd())
    }
}

pub fn is_equal(one: i128, other: i128) -> bool {
    (one - other).abs() <= CENT_NANOUSD.max(one.abs().max(other.abs()) / EQUAL_PARTS)
}

/// None: the sides are equal.
pub fn why(book: &Book, kind: ChargeKind, class: Option<&str>, sides: &Sides) -> Option<String> {
    let (billed, computed) = (sides.billed.nanousd(), sides.computed_nanousd);
    if is_equal(billed, computed) {
        return None;
    }
    if let Some(class) = class.filter(|name| book.tier(name).is_none()) {
        return Some(format!(
            "the price book {} has no class {class}: add it to a book of your own for --prices",
            book.name
        ));
    }
    let repriced = sides.repriced_nanousd();
    let is_hot = class.is_none_or(|name| name == book.hot_tier().name);
    let amount = match computed {
        0 if kind == ChargeKind::Egress => {
            "sending is not priced: give --egress-to internet".to_owned()
        }
        0 if kind == ChargeKind::Monitoring || !is_hot => not_shown(kind).to_owned(),
        _ if repriced > computed => format!("{}{}", quantities(kind, sides), more(kind)),
        _ => format!("{}{}", quantities(kind, sides), less(kind)),
    };
    Some(match (is_equal(repriced, billed), is_equal(repriced, computed)) {
        (false, true) => format!("{}: {OTHER_PRICE}", price(book, kind, sides)),
        (false, false) => {
            format!("{amount}; also {}, so change --prices", price(book, kind, sides))
        }
        (true, _) => amount,
    })
}

/// The same for metered costs.
pub fn why_metered(
    book: &Book,
    kind: ChargeKind,
    class: Option<&str>,
    sides: &Sides,
) -> Option<String> {
    let billed = sides.billed.nanousd();
    let metered = sides.computed_nanousd;
    if is_equal(billed, metered) {
        return None;
    }

    let repriced = sides.repriced_nanousd();
    let mut causes = Vec::new();
    if !is_equal(repriced, billed) {
        let price = price(book, kind, sides);
        causes.push(format!("{price}: set your own prices with `vaultaire tier prices`"));
    }
    if !is_equal(repriced, metered) || causes.is_empty() {
        let is_unused = metered == 0 && class.is_some() && kind == ChargeKind::Storage;
        let cause = if is_unused {
            "nothing was metered in this class: check the classes in `vaultaire tier list`, and \
             leave out other buckets with --bill-bucket"
        } else if repriced > metered {
            more_than_metered(kind)
        } else {
            "less is billed than was metered, likely because of a free allowance, or because a \
             tier is on another bill: choose tiers with --bill-tier"
        };
        causes.push(format!("{}{cause}", quantities(kind, sides)));
    }
    Some(causes.join("; also "))
}

fn more_than_metered(kind: ChargeKind) -> &'static str {
    match kind {
        ChargeKind::Storage => {
            "the store holds more than the cluster's objects, such as backups, orphaned blobs or \
             versions that the bucket keeps: run `vaultaire verify`"
        }
        ChargeKind::Requests | ChargeKind::Retrieval | ChargeKind::RestoreCopy => {
            "other clients used the bucket, or a node crashed before it stored its usage: check \
             the provider's access log"
        }
        ChargeKind::Transitions => {
            "the cluster orders no transitions: remove the lifecycle rules of the backend's bucket"
        }
        ChargeKind::EarlyDelete => {
            "backups, orphaned blobs or objects from before metering began were deleted early, \
             which is not metered"
        }
        ChargeKind::Monitoring => "monitoring fees are not metered",
        ChargeKind::Egress => {
            "more was sent than was metered, or at a higher price: set the price book's egress \
             price for `nodes`"
        }
    }
}

fn price(book: &Book, kind: ChargeKind, sides: &Sides) -> String {
    let billed = sides.measured.nanousd() as f64;
    let (unit, count) = match kind {
        ChargeKind::Storage => ("a GB-month", 1.0),
        ChargeKind::Retrieval => ("a GB", 1.0),
        ChargeKind::Requests
        | ChargeKind::Transitions
        | ChargeKind::EarlyDelete
        | ChargeKind::Monitoring
        | ChargeKind::RestoreCopy
        | ChargeKind::Egress => ("for 1,000", 1_000.0),
    };
    let each = |nanousd: f64| {
        let dollars = format!("{:.6}", nanousd / 1e9 / sides.measured.quantity * count);
        format!("${}", dollars.trim_end_matches('0').trim_end_matches('.'))
    };
    let (billed, listed) = (each(billed), each(sides.listed_nanousd));
    format!("the bill charges {billed} {unit} where {} has {listed}", book.name)
}

/// The beginning of a sentence, if the bill states how much is stored.
fn quantities(kind: ChargeKind, sides: &Sides) -> String {
    if kind != ChargeKind::Storage || !sides.is_measured() {
        return String::new();
    }
    let billed = sides.measured.quantity;
    let computed = billed * sides.computed_nanousd as f64 / sides.listed_nanousd;
    let shown = |count: f64| match count < 100.0 {
        true => format!("{count:.1}"),
        false => grouped(count.round() as i128),
    };
    format!("with {} GB-months against {}, ", shown(billed), shown(computed))
}

fn not_shown(kind: ChargeKind) -> &'static str {
    match kind {
        ChargeKind::Storage | ChargeKind::Monitoring => {
            "the inputs show nothing in this class: give an inventory with storage classes, or the bucket's rules with --lifecycle"
        }
        ChargeKind::Transitions => {
            "the inputs show no object that moves there: give the bucket's rules with --lifecycle"
        }
        ChargeKind::Requests
        | ChargeKind::Retrieval
        | ChargeKind::EarlyDelete
        | ChargeKind::RestoreCopy
        | ChargeKind::Egress => {
            "the inputs show no such use of this class: give a log of these days, and --lifecycle or an inventory with storage classes"
        }
    }
}

fn more(kind: ChargeKind) -> &'static str {
    match kind {
        ChargeKind::Storage => {
            "more is stored than the inputs show, likely objects that no log names, noncurrent \
             versions or unfinished uploads: give an inventory with all versions"
        }
        ChargeKind::Requests => {
            "more requests were paid than the inputs show, likely lists, HEADs or parts of uploads: give the whole log of these days"
        }
        ChargeKind::Retrieval => {
            "more was read, or restored faster, than the inputs show: give the whole log of these days"
        }
        ChargeKind::Transitions => {
            "more objects moved than the inputs show, perhaps noncurrent versions: give all rules \
             with --lifecycle and an inventory with all versions"
        }
        ChargeKind::EarlyDelete => {
            "more was deleted, replaced or moved before its minimum storage duration than the \
             inputs show: give the rules with --lifecycle"
        }
        ChargeKind::Monitoring => {
            "more objects are monitored than the inputs show: give an inventory with all versions"
        }
        ChargeKind::RestoreCopy => {
            "restored copies were kept longer than the day that is assumed: ask for fewer days when you restore"
        }
        ChargeKind::Egress => {
            "more was sent than the log shows, or to a more expensive destination: check \
             --egress-to, and give the whole log of these days"
        }
    }
}

fn less(kind: ChargeKind) -> &'static str {
    match kind {
        ChargeKind::Storage | ChargeKind::Monitoring => {
            "less is billed than the inputs show, likely as objects were deleted or are in another class: give the rules with --lifecycle, or an inventory of these days"
        }
        ChargeKind::Requests | ChargeKind::Retrieval | ChargeKind::RestoreCopy => {
            "less is billed than the log shows, likely as the objects were in another class: give the rules with --lifecycle, or an inventory of these days"
        }
        ChargeKind::Transitions | ChargeKind::EarlyDelete => {
            "fewer objects moved or left early than calculated: check that --lifecycle has the rules that were in force on these days"
        }
        ChargeKind::Egress => {
            "less is billed than calculated, likely as readers are in the same region or behind a CDN, or within the free allowance: change --egress-to"
        }
    }
}
