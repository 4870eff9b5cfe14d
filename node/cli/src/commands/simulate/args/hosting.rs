//! The options that change the comparison of hosting options.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::value_parser;
use vaultaire_learner::hosting::assumptions::Assumptions;
use vaultaire_learner::hosting::providers::INTERNET;
use vaultaire_proto::money::NanoUsd;

use crate::commands::simulate::args::dollars;

const HOSTING: &str = "Hosting comparison options";

/// A billion dollars. Sums of larger prices could overflow.
const PRICE_MAX: NanoUsd = NanoUsd(1_000_000_000_000_000_000);

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct HostingArgs {
    /// Write the configuration and commands of the recommended hosting option to this new directory.
    #[arg(help_heading = HOSTING, long, value_name = "DIR")]
    pub setup: Option<PathBuf>,
    /// The hosting option for --setup, as named in the table [default: the recommended one].
    #[arg(help_heading = HOSTING, long, value_name = "OPTION", requires = "setup")]
    pub choose: Option<String>,
    /// Also compare this price book, in place of the built-in one of its provider (repeatable).
    #[arg(help_heading = HOSTING, long, value_name = "BOOK")]
    pub compare_prices: Vec<String>,
    /// The share of bytes that clients outside the current provider's network read and write. Private
    /// addresses in the log count as inside [default: 0, or 100 with --egress-to internet].
    #[arg(help_heading = HOSTING, long, value_name = "PERCENT", value_parser = value_parser!(u8).range(..=100))]
    outside_percent: Option<u8>,
    /// The number of servers in a cluster [default: 3].
    #[arg(help_heading = HOSTING, long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1000))]
    servers: Option<u32>,
    /// The monthly cost of one server, without disks for objects [default: 50usd].
    #[arg(help_heading = HOSTING, long, value_name = "DOLLARS", value_parser = price)]
    server_cost: Option<NanoUsd>,
    /// The monthly cost of one copy of a GB on own disks, with free space [default: 0.0032usd, which is
    /// 2.40usd per raw TB at 75 percent full].
    #[arg(help_heading = HOSTING, long, value_name = "DOLLARS", value_parser = price)]
    disk_cost: Option<NanoUsd>,
    /// The cost of a GB that own servers send [default: 0usd].
    #[arg(help_heading = HOSTING, long, value_name = "DOLLARS", value_parser = price)]
    bandwidth_cost: Option<NanoUsd>,
    /// The replication factor on own disks. One copy is never recommended [default: 2].
    #[arg(help_heading = HOSTING, long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=5))]
    copies: Option<u32>,
    /// How long a cluster's backups retain deleted data; 0 means no scheduled backups [default: 7].
    #[arg(help_heading = HOSTING, long, value_name = "DAYS", value_parser = value_parser!(u32).range(..=3650))]
    backup_days: Option<u32>,
    /// The cache size of all servers together, such as 500GB [default: the cheapest of 1, 3, 10, 30
    /// and 100 percent of the data].
    #[arg(help_heading = HOSTING, long, value_name = "SIZE")]
    cache_size: Option<ByteSize>,
    /// Rank the options by their cost over this many months, with exit fees [default: 36].
    #[arg(help_heading = HOSTING, long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1200))]
    months: Option<u32>,
    /// The smallest monthly saving that justifies a move, a cluster or the rule lifecycle-30-90 [default: 20usd].
    #[arg(help_heading = HOSTING, long, value_name = "DOLLARS", value_parser = price)]
    min_saving: Option<NanoUsd>,
}

impl HostingArgs {
    pub fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// `egress_to` is the destination of `--egress-to` with its price.
    pub fn assumptions(&self, egress_to: Option<(&str, NanoUsd)>) -> Assumptions {
        let defaults = Assumptions::default();
        let nanousd =
            |given: Option<NanoUsd>, default: i128| given.map_or(default, |price| price.0);
        let (outside_percent, inside_egress_gb_nanousd) = match egress_to {
            Some((INTERNET, _)) => (100, 0),
            Some((_, price)) => (0, price.0),
            None => (defaults.outside_percent, defaults.inside_egress_gb_nanousd),
        };

        Assumptions {
            outside_percent: self.outside_percent.unwrap_or(outside_percent),
            inside_egress_gb_nanousd,
            servers: self.servers.unwrap_or(defaults.servers),
            server_month_nanousd: nanousd(self.server_cost, defaults.server_month_nanousd),
            disk_gb_month_nanousd: nanousd(self.disk_cost, defaults.disk_gb_month_nanousd),
            bandwidth_gb_nanousd: nanousd(self.bandwidth_cost, defaults.bandwidth_gb_nanousd),
            copies: self.copies.unwrap_or(defaults.copies),
            backup_days: self.backup_days.unwrap_or(defaults.backup_days),
            cache_bytes: self.cache_size.map(|size| size.as_u64()),
            months: self.months.unwrap_or(defaults.months),
            saving_min_nanousd: nanousd(self.min_saving, defaults.saving_min_nanousd),
        }
    }
}

fn price(text: &str) -> Result<NanoUsd, String> {
    let price = dollars(text)?;
    if price > PRICE_MAX {
        return Err("expected at most a billion dollars".to_owned());
    }
    Ok(price)
}
