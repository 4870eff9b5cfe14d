//! Free allowances of an account, per day or month. They apply to the bill of the whole account. Tiering plans ignore
//! them: once they are used up, they do not change the marginal cost of an object.

use std::fmt;

use serde::Deserialize;

use crate::prices::gigabyte::Gigabyte;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    pub amount: FreeAmount,
    pub period: Period,
}

/// What is free, and how much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FreeAmount {
    /// The average over the period.
    Storage { gigabytes: u64 },
    /// Bytes that are sent to readers.
    Egress { gigabytes: u64 },
    /// This many times the average storage of the period.
    EgressTimesStored { times: u64 },
    /// Requests of the class of PUT.
    Puts { requests: u64 },
    /// Requests of the class of GET.
    Gets { requests: u64 },
}

/// How often the allowance is renewed.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum Period {
    Day,
    Month,
}

impl Allowance {
    /// The bytes or requests of one period that must be paid. `stored_bytes` is the average storage
    /// of that period, which some allowances depend on.
    pub fn beyond(&self, gigabyte: Gigabyte, used: u64, stored_bytes: u64) -> u64 {
        let free = match self.amount {
            FreeAmount::Storage { gigabytes } | FreeAmount::Egress { gigabytes } => {
                gigabytes.saturating_mul(gigabyte.bytes())
            }
            FreeAmount::EgressTimesStored { times } => stored_bytes.saturating_mul(times),
            FreeAmount::Puts { requests } | FreeAmount::Gets { requests } => requests,
        };
        used.saturating_sub(free)
    }

    /// Whether it covers bytes that are sent to readers.
    pub fn is_egress(&self) -> bool {
        match self.amount {
            FreeAmount::Egress { .. } | FreeAmount::EgressTimesStored { .. } => true,
            FreeAmount::Storage { .. } | FreeAmount::Puts { .. } | FreeAmount::Gets { .. } => false,
        }
    }
}

impl fmt::Display for Allowance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.amount {
            FreeAmount::Storage { gigabytes } => write!(f, "{gigabytes} GB stored")?,
            FreeAmount::Egress { gigabytes } => write!(f, "{gigabytes} GB sent")?,
            FreeAmount::EgressTimesStored { times } => {
                write!(f, "{times} times what is stored, sent")?
            }
            FreeAmount::Puts { requests } => write!(f, "{requests} requests as PUT")?,
            FreeAmount::Gets { requests } => write!(f, "{requests} requests as GET")?,
        }
        f.write_str(match self.period {
            Period::Day => " each day",
            Period::Month => " each month",
        })
    }
}
