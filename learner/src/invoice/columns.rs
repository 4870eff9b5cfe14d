//! Maps the columns of each provider's billing export to common fields, and parses its times and numbers.

use std::ops::Range;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::logs::TIME_MAX_S;
use crate::logs::tables::Header;
use crate::logs::times::{self, TimeColumn};
use crate::provider::Provider;

/// No row is for more than a year.
const ROW_DAYS_MAX: u64 = 366;

/// Larger costs and quantities indicate a damaged file, and would make sums overflow.
const NUMBER_MAX: f64 = 1e15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Service,
    /// The part of Azure's storage: blobs, files or disks.
    Product,
    /// What was used: AWS's usage type, Azure's meter, Google's SKU.
    Usage,
    Operation,
    /// Usage, tax, a credit.
    Type,
    Account,
    Resource,
    /// The billing month. Late rows are for usage in an earlier month.
    Period,
    Start,
    End,
    Quantity,
    Unit,
    Cost,
    Credits,
    Currency,
}

pub const FIELDS: usize = Field::Currency as usize + 1;

const NEEDED: [Field; 4] = [Field::Service, Field::Usage, Field::Start, Field::Cost];

/// The names of each field, the best first. Case and punctuation do not count.
pub type Names = &'static [(Field, &'static [&'static str])];

/// "AWS Data Exports User Guide", "Data dictionary". Version 2.0 has the same names in another spelling.
const AMAZON: Names = &[
    (Field::Service, &["lineItem/ProductCode"]),
    (Field::Usage, &["lineItem/UsageType"]),
    (Field::Operation, &["lineItem/Operation"]),
    (Field::Type, &["lineItem/LineItemType"]),
    (Field::Account, &["lineItem/UsageAccountId"]),
    (Field::Resource, &["lineItem/ResourceId"]),
    (Field::Period, &["bill/BillingPeriodStartDate"]),
    (Field::Start, &["lineItem/UsageStartDate"]),
    (Field::End, &["lineItem/UsageEndDate"]),
    (Field::Quantity, &["lineItem/UsageAmount"]),
    (Field::Cost, &["lineItem/UnblendedCost"]),
    (Field::Currency, &["lineItem/CurrencyCode"]),
];

/// The names differ by the kind of contract, and again in exports as FOCUS.
const AZURE: Names = &[
    (Field::Service, &["MeterCategory", "x_SkuMeterCategory"]),
    (Field::Product, &["MeterSubCategory", "x_SkuMeterSubcategory"]),
    (Field::Usage, &["MeterName", "x_SkuMeterName", "SkuMeter", "Meter"]),
    (Field::Type, &["ChargeType", "ChargeCategory"]),
    (Field::Account, &["SubscriptionId", "SubscriptionGuid", "SubAccountId"]),
    (Field::Resource, &["ResourceId", "InstanceId", "InstanceName"]),
    (Field::Period, &["BillingPeriodStartDate", "BillingPeriodStart"]),
    (Field::Start, &["Date", "UsageDateTime", "UsageDate", "ChargePeriodStart"]),
    (Field::End, &["ChargePeriodEnd"]),
    (Field::Quantity, &["Quantity", "UsageQuantity"]),
    (Field::Unit, &["UnitOfMeasure"]),
    (Field::Cost, &["CostInBillingCurrency", "Cost", "PreTaxCost", "BilledCost"]),
    (Field::Currency, &["BillingCurrency", "BillingCurrencyCode", "Currency"]),
];

/// The export to BigQuery. A query for CSV has to flatten it, and may shorten the names.
pub const GOOGLE: Names = &[
    (Field::Service, &["service.description", "service"]),
    (Field::Usage, &["sku.description", "sku"]),
    (Field::Type, &["cost_type"]),
    (Field::Account, &["project.id", "project"]),
    (Field::Resource, &["resource.name", "resource.global_name", "resource"]),
    (Field::Period, &["invoice.month"]),
    (Field::Start, &["usage_start_time"]),
    (Field::End, &["usage_end_time"]),
    (Field::Quantity, &["usage.amount_in_pricing_units", "amount_in_pricing_units"]),
    (Field::Unit, &["usage.pricing_unit", "pricing_unit"]),
    (Field::Cost, &["cost"]),
    (Field::Credits, &["credits"]),
    (Field::Currency, &["currency"]),
];

/// A column that only the bills of one provider have, in each spelling and in small letters.
pub const MARKS: [(&str, Provider); 8] = [
    ("lineitem/usagestartdate", Provider::Amazon),
    ("line_item_usage_start_date", Provider::Amazon),
    ("metercategory", Provider::Azure),
    ("meter category", Provider::Azure),
    ("x_skumetercategory", Provider::Azure),
    ("usage_start_time", Provider::Google),
    ("sku_description", Provider::Google),
    ("sku.description", Provider::Google),
];

/// The column index of each field in one table.
pub struct Columns {
    pub provider: Provider,
    pub places: [Option<usize>; FIELDS],
}

/// The texts of one row. Those that the bill does not have are empty.
pub struct Row<'a> {
    pub provider: Provider,
    pub texts: [&'a str; FIELDS],
    /// A spreadsheet that separates by semicolons may write `0,023`.
    pub separator: u8,
}

impl Columns {
    /// None: the table is no bill.
    pub fn of(header: &Header, path: &str) -> Result<Option<Self>, Error> {
        let Some(&(_, provider)) = MARKS.iter().find(|(mark, _)| header.column(mark).is_some())
        else {
            return Ok(None);
        };
        let all = match provider {
            Provider::Amazon => AMAZON,
            Provider::Azure => AZURE,
            Provider::Google => GOOGLE,
        };
        let mut places = [None; FIELDS];
        for (field, names) in all {
            places[*field as usize] = names.iter().find_map(|name| header.column(name));
            if NEEDED.contains(field) && places[*field as usize].is_none() {
                return Err(Error::BillColumn { path: path.to_owned(), column: names[0] });
            }
        }
        Ok(Some(Self { provider, places }))
    }
}

impl Row<'_> {
    pub fn text(&self, field: Field) -> &str {
        self.texts[field as usize].trim()
    }

    /// An empty field is zero.
    pub fn number(&self, field: Field) -> Option<f64> {
        let text = self.text(field);
        let with_comma =
            || (self.separator != b',').then(|| text.replace(',', ".").parse().ok())?;
        let number =
            if text.is_empty() { Some(0.0) } else { text.parse().ok().or_else(with_comma) };
        number.filter(|number: &f64| number.abs() <= NUMBER_MAX)
    }

    /// The seconds that the row is for. One without an end is for its day.
    pub fn time(&self) -> Option<Range<u64>> {
        let from_s = self.second(Field::Start)?;
        let until_s = match self.text(Field::End) {
            "" => (from_s / DAY_S + 1) * DAY_S,
            _ => self.second(Field::End)?,
        };
        let is_possible = until_s.checked_sub(from_s)? <= ROW_DAYS_MAX * DAY_S;
        is_possible.then(|| from_s..until_s.max(from_s + 1))
    }

    /// Beside the usual forms, Azure writes `01/31/2026` and `20260131`, and Google `202601`.
    pub fn second(&self, field: Field) -> Option<u64> {
        let text = self.text(field);
        let of_date = |year: &str, month: &str, day: &str| {
            times::of_iso_8601(&format!("{year}-{month:0>2}-{day:0>2}"))
        };
        let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
        let at_s = match text.len() {
            6 if is_digits => of_date(&text[..4], &text[4..], "1"),
            8 if is_digits => of_date(&text[..4], &text[4..6], &text[6..]),
            _ => TimeColumn::default().read(text).ok().or_else(|| {
                let mut parts = text.split(['/', ' ']).filter(|_| self.provider == Provider::Azure);
                let (month, day) = (parts.next()?, parts.next()?);
                of_date(parts.next()?, month, day)
            }),
        };
        at_s.filter(|at_s| *at_s <= TIME_MAX_S)
    }
}
