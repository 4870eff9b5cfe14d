//! The names of keys, and the order in which requests visit them.

use clap::ValueEnum;
use vaultaire_benches::names::{mix, scattered_name};

/// How many keys share a folder, which a listing with a delimiter shows as one prefix.
const KEYS_PER_FOLDER: usize = 1_000;

/// A prime, so that multiplying by it permutes the keys. Popular objects are then not neighbours.
const STRIDE: u128 = 2_654_435_761;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Order {
    Sequential,
    Uniform,
    /// The popularity of a key is inversely proportional to its rank.
    Zipf,
}

#[derive(Clone, Debug, clap::Args)]
pub struct Keys {
    /// The number of distinct keys.
    #[arg(long = "keys", default_value_t = 10_000)]
    pub count: usize,
    /// The number of the first key.
    #[arg(long, default_value_t = 0)]
    first: usize,
    /// The prefix of all keys.
    #[arg(long, default_value = "load/")]
    pub prefix: String,
    /// Spread the names over the key space, as content hashes are.
    #[arg(long)]
    scattered: bool,
    #[arg(long, default_value = "sequential")]
    pub order: Order,
    /// Selects another random sequence.
    #[arg(long, default_value_t = 0)]
    pub seed: u64,
}

impl Keys {
    /// The key of the request with this number.
    pub fn of_request(&self, request: usize) -> String {
        self.name(&self.prefix, self.first + self.place(request))
    }

    pub fn name(&self, prefix: &str, number: usize) -> String {
        if !self.scattered {
            let folder = number / KEYS_PER_FOLDER;
            return format!("{prefix}{folder:04}/{:06}", number % KEYS_PER_FOLDER);
        }

        scattered_name(prefix, number)
    }

    fn place(&self, request: usize) -> usize {
        let random = mix(mix(self.seed) ^ request as u64);

        match self.order {
            Order::Sequential => request % self.count,
            Order::Uniform => random as usize % self.count,
            Order::Zipf => {
                let fraction = (random >> 11) as f64 / (1_u64 << 53) as f64;
                let rank = (self.count as f64 + 1.0).powf(fraction) as u128;
                (rank * STRIDE % self.count as u128) as usize
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share of 100,000 requests that goes to the 100 most requested of 10,000 keys.
    fn share_of_popular_keys(order: Order) -> f64 {
        let prefix = String::new();
        let keys = Keys { count: 10_000, first: 0, prefix, scattered: true, order, seed: 1 };

        let mut requests = vec![0_u32; keys.count];
        for request in 0..100_000 {
            requests[keys.place(request)] += 1;
        }

        requests.sort_unstable();
        f64::from(requests.iter().rev().take(100).sum::<u32>()) / 100_000.0
    }

    #[test]
    fn zipf_sends_half_of_the_requests_to_the_square_root_of_the_keys() {
        assert!((0.48..0.52).contains(&share_of_popular_keys(Order::Zipf)));
        assert!(share_of_popular_keys(Order::Uniform) < 0.025);
    }
}
