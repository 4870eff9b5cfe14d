//! The file format of a price book: TOML, with each price as a decimal number of dollars in quotes,
//! as providers print it. Unknown fields are errors, so that a mistyped price is not taken for a
//! missing one.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml::Table;

use crate::money::NanoUsd;
use crate::prices::calendar::{Date, Month};
use crate::prices::egress::EgressStep;
use crate::prices::error::BookError;
use crate::prices::free::{Allowance, FreeAmount, Period};
use crate::prices::gigabyte::Gigabyte;
use crate::prices::{AutoTiering, Book, NativeStep, Requests, Restore, RestoreSpeed, Tier};

const FORMAT: u32 = 1;

/// The highest price accepted. Nobody sells storage for more, so a higher one must be a typing
/// error. This also bounds sums.
const PRICE_MAX: NanoUsd = NanoUsd(1_000_000_000_000);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct BookFile {
    format: u32,
    name: String,
    provider: String,
    region: String,
    date: String,
    sources: Vec<String>,
    gigabyte: Gigabyte,
    month: Month,
    hot: String,
    /// Each is decoded on its own, so that errors can name it.
    tier: Vec<Table>,
    #[serde(default)]
    egress: Vec<EgressFile>,
    #[serde(default)]
    free: Vec<FreeFile>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TierFile {
    name: String,
    storage_gb_month: String,
    put_1000: String,
    copy_1000: Option<String>,
    part_1000: Option<String>,
    list_1000: Option<String>,
    get_1000: String,
    retrieval_gb: String,
    transition_1000: String,
    #[serde(rename = "stay_days_min")]
    min_duration_days: u32,
    billed_bytes_min: u64,
    #[serde(default)]
    overhead_bytes: u64,
    #[serde(default)]
    overhead_hot_bytes: u64,
    native: Option<NativeFile>,
    restore: Option<RestoreFile>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NativeFile {
    monitoring_1000_month: String,
    bytes_min: u64,
    steps: Vec<StepFile>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct StepFile {
    idle_days: u32,
    storage_gb_month: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RestoreFile {
    /// The chosen speed. None: the one whose prices are given here.
    #[serde(rename = "use")]
    used: Option<String>,
    #[serde(default = "standard")]
    name: String,
    request_1000: String,
    retrieval_gb: String,
    hours: u32,
    #[serde(default)]
    other: Vec<SpeedFile>,
}

fn standard() -> String {
    "standard".to_owned()
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SpeedFile {
    name: String,
    request_1000: String,
    retrieval_gb: String,
    hours: u32,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EgressFile {
    to: String,
    gb: String,
    #[serde(default)]
    steps: Vec<EgressStepFile>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EgressStepFile {
    above_gb: u64,
    gb: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct FreeFile {
    what: FreeKind,
    gb: Option<u64>,
    times_stored: Option<u64>,
    requests: Option<u64>,
    each: Option<Period>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum FreeKind {
    Storage,
    Egress,
    Put,
    Get,
}

/// Converts the table of a whole book. `read` checks whether it makes sense.
pub fn book(table: Table) -> Result<Book, BookError> {
    let file: BookFile = from_table(table).map_err(BookError::Format)?;
    if file.format != FORMAT {
        return Err(value("format", &file.format.to_string(), "this version reads 1"));
    }
    let date = Date::parse(&file.date)
        .ok_or_else(|| value("date", &file.date, "a day is written 2026-11-29"))?;
    let tiers = file.tier.into_iter().enumerate().map(|(place, table)| {
        let name = table.get("name").and_then(|name| name.as_str()).map(str::to_owned);
        let place = name.unwrap_or_else(|| format!("tier {}", place + 1));
        let read = from_table(table).map_err(|problem| BookError::Tier { place, problem })?;
        tier(&read)
    });
    let tiers = tiers.collect::<Result<Vec<_>, _>>()?;
    let of_hot = tiers.iter().position(|tier| tier.name == file.hot);
    let hot = of_hot.ok_or_else(|| BookError::Unknown {
        place: "hot".to_owned(),
        found: file.hot.clone(),
        wanted: "it names one of the tiers",
        known: tiers.iter().map(|tier| tier.name.as_str()).collect::<Vec<_>>().join(", "),
    })?;
    let egress = file.egress.iter().map(|way| {
        let place = format!("egress {}", way.to);
        Ok((way.to.clone(), price(&place, "gb", &way.gb)?))
    });
    Ok(Book {
        name: file.name,
        provider: file.provider,
        region: file.region,
        date,
        sources: file.sources,
        gigabyte: file.gigabyte,
        month: file.month,
        hot,
        egress: egress.collect::<Result<Vec<_>, BookError>>()?,
        egress_steps: egress_steps(&file.egress)?,
        free: file.free.iter().map(allowance).collect::<Result<_, _>>()?,
        tiers,
    })
}

fn from_table<T: DeserializeOwned>(table: Table) -> Result<T, String> {
    table.try_into().map_err(|error: toml::de::Error| error.message().trim().to_owned())
}

fn tier(file: &TierFile) -> Result<Tier, BookError> {
    let name = file.name.as_str();
    let each = |field, text: &str| per_request(name, field, text);
    let or_put =
        |field, text: &Option<String>| each(field, text.as_ref().unwrap_or(&file.put_1000));
    let speeds = file.restore.as_ref().map(|restore| speeds(name, restore)).transpose()?;
    let speeds = speeds.unwrap_or_default();
    Ok(Tier {
        name: file.name.clone(),
        storage: price(name, "storage_gb_month", &file.storage_gb_month)?,
        requests: Requests {
            put: each("put_1000", &file.put_1000)?,
            copy: or_put("copy_1000", &file.copy_1000)?,
            part: or_put("part_1000", &file.part_1000)?,
            list: or_put("list_1000", &file.list_1000)?,
            get: each("get_1000", &file.get_1000)?,
        },
        retrieval: price(name, "retrieval_gb", &file.retrieval_gb)?,
        transition: each("transition_1000", &file.transition_1000)?,
        min_duration_days: file.min_duration_days,
        billed_bytes_min: file.billed_bytes_min,
        overhead_bytes: file.overhead_bytes,
        overhead_hot_bytes: file.overhead_hot_bytes,
        native: file.native.as_ref().map(|file| native(name, file)).transpose()?,
        restore: speeds.first().map(|speed| speed.restore),
        speeds,
        takes_packs: false,
        is_excluded: false,
        takes_uploads: false,
    })
}

fn native(tier: &str, file: &NativeFile) -> Result<AutoTiering, BookError> {
    let steps = file.steps.iter().map(|step| {
        let storage = price(tier, "native.steps.storage_gb_month", &step.storage_gb_month)?;
        Ok(NativeStep { idle_days: step.idle_days, storage })
    });
    let field = "native.monitoring_1000_month";
    Ok(AutoTiering {
        monitoring: per_request(tier, field, &file.monitoring_1000_month)?,
        bytes_min: file.bytes_min,
        steps: steps.collect::<Result<_, BookError>>()?,
    })
}

/// All speeds, the chosen one first.
fn speeds(tier: &str, file: &RestoreFile) -> Result<Vec<RestoreSpeed>, BookError> {
    let speed = |name: &str, request: &str, retrieval: &str, hours| {
        let request = per_request(tier, &format!("restore.request_1000 ({name})"), request)?;
        let retrieval = price(tier, &format!("restore.retrieval_gb ({name})"), retrieval)?;
        Ok(RestoreSpeed { name: name.to_owned(), restore: Restore { request, retrieval, hours } })
    };
    let own = speed(&file.name, &file.request_1000, &file.retrieval_gb, file.hours);
    let others = file
        .other
        .iter()
        .map(|other| speed(&other.name, &other.request_1000, &other.retrieval_gb, other.hours));
    let mut all = [own].into_iter().chain(others).collect::<Result<Vec<_>, BookError>>()?;
    let wanted = file.used.as_ref().unwrap_or(&file.name);
    let used = all.iter().position(|speed| speed.name == *wanted);
    let used = used.ok_or_else(|| BookError::Unknown {
        place: format!("{tier}: restore.use"),
        found: wanted.clone(),
        wanted: "it names one of the speeds",
        known: all.iter().map(|speed| speed.name.as_str()).collect::<Vec<_>>().join(", "),
    })?;
    all[..=used].rotate_right(1);
    Ok(all)
}

fn egress_steps(files: &[EgressFile]) -> Result<BTreeMap<String, Vec<EgressStep>>, BookError> {
    let mut by_destination: BTreeMap<String, Vec<EgressStep>> = BTreeMap::new();

    for file in files {
        let place = format!("egress {}", file.to);
        for step in &file.steps {
            let price = price(&place, "steps.gb", &step.gb)?;
            let steps = by_destination.entry(file.to.clone()).or_default();
            steps.push(EgressStep { above_gigabytes: step.above_gb, price });
        }
    }
    Ok(by_destination)
}

fn allowance(file: &FreeFile) -> Result<Allowance, BookError> {
    let amount = match (file.what, file.gb, file.times_stored, file.requests) {
        (FreeKind::Storage, Some(gigabytes), None, None) => FreeAmount::Storage { gigabytes },
        (FreeKind::Egress, Some(gigabytes), None, None) => FreeAmount::Egress { gigabytes },
        (FreeKind::Egress, None, Some(times), None) => FreeAmount::EgressTimesStored { times },
        (FreeKind::Put, None, None, Some(requests)) => FreeAmount::Puts { requests },
        (FreeKind::Get, None, None, Some(requests)) => FreeAmount::Gets { requests },
        (FreeKind::Storage | FreeKind::Egress | FreeKind::Put | FreeKind::Get, _, _, _) => {
            return Err(BookError::Implausible {
                place: format!("free {:?}", file.what).to_lowercase(),
                why: "storage has `gb`, egress `gb` or `times_stored`, put and get have `requests`",
            });
        }
    };
    Ok(Allowance { amount, period: file.each.unwrap_or(Period::Month) })
}

fn value(place: &str, found: &str, wanted: &'static str) -> BookError {
    BookError::Value { place: place.to_owned(), found: found.to_owned(), wanted }
}

fn price(tier: &str, field: &str, text: &str) -> Result<NanoUsd, BookError> {
    let place = format!("{tier}: {field}");
    let wanted = "a price is dollars, such as \"0.0125\": not negative, nine places at most";
    let price = NanoUsd::from_dollars(text).ok_or_else(|| value(&place, text, wanted))?;
    match price > PRICE_MAX {
        true => Err(value(&place, text, "that is implausibly high: 1000 dollars at most")),
        false => Ok(price),
    }
}

/// Reads a price per 1,000 requests as one per request.
fn per_request(tier: &str, field: &str, text: &str) -> Result<NanoUsd, BookError> {
    let of_1000 = price(tier, field, text)?;
    match of_1000.0 % 1000 {
        0 => Ok(NanoUsd(of_1000.0 / 1000)),
        _ => {
            let place = format!("{tier}: {field}");
            Err(value(&place, text, "one request has to cost a whole number of nano-dollars"))
        }
    }
}
