//! Estimates how much `vaultaire verify` reads from cloud backends, and what their providers charge for that.

use vaultaire_cluster::error::Error;
use vaultaire_learner::stake::rounded;
use vaultaire_proto::prices::Book;
use vaultaire_proto::tier_prices::PriceClass;
use vaultaire_proto::transfer::Volume;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::output::{bare, bytes, dollars};

/// The cost of reading all data in one cloud backend.
#[derive(Debug, PartialEq, Eq, serde::Serialize)]
pub struct StoreRead {
    backend: String,
    blobs: u64,
    size_bytes: u64,
    /// Requests and retrieval. `None`: its tier has no price.
    nano_usd: Option<i64>,
    /// The most that egress adds if the node runs outside that cloud.
    egress_nano_usd: Option<i64>,
}

/// The stores that a check of this backend, or of all, reads. Nothing is read in archives.
pub async fn reads(target: &Target, only: Option<&str>) -> Result<Vec<StoreRead>, Error> {
    let client = target.connect().await?;
    let listed = client.call(admin::ListBackendsRequest::default()).await;
    let mut stores = listed?.backends;
    stores.retain(|one| {
        one.node.is_none() && one.live_blobs > 0 && only.is_none_or(|only| only == bare(&one.name))
    });
    if stores.is_empty() {
        return Ok(Vec::new());
    }
    let tiers = client.call(admin::ListTiersRequest {}).await?.tiers;
    let book = client.call(admin::GetPriceBookRequest {}).await?;
    let book = Book::parse(&book.text).ok();
    let reads = stores.iter().filter_map(|store| {
        let tier = tiers.iter().find(|tier| bare(&tier.name) == bare(&store.name));
        StoreRead::of(store, tier.map_or("", |tier| &tier.price), book.as_ref())
    });
    Ok(reads.collect())
}

impl StoreRead {
    /// `None`: the store is priced as an archive.
    fn of(store: &admin::Backend, price: &str, book: Option<&Book>) -> Option<Self> {
        let (blobs, size_bytes) = (store.live_blobs, store.live_bytes);
        let backend = bare(&store.name).to_owned();
        let mut read = Self { backend, blobs, size_bytes, nano_usd: None, egress_nano_usd: None };
        let Some(class) = PriceClass::find(book, price) else { return Some(read) };
        let book = &class.book;
        let tier = class.tier();

        let fees = book.copy_fees(tier, Volume::of_totals(blobs, size_bytes));
        read.nano_usd = rounded(book, fees.read()).ok();
        read.egress_nano_usd = rounded(book, book.egress_max(size_bytes)).ok();
        tier.restore.is_none().then_some(read)
    }

    pub fn text(&self) -> String {
        let price = match self.nano_usd.zip(self.egress_nano_usd) {
            Some((reading, egress)) => format!(
                "that costs {}, and up to {} more if this node runs outside of that cloud",
                dollars(reading),
                dollars(egress)
            ),
            None => "the provider may charge for this; set the price with `vaultaire tier price` to get an estimate".to_owned(),
        };
        format!(
            "{} in {} blob(s) are read from {}: {price}",
            bytes(self.size_bytes),
            self.blobs,
            self.backend
        )
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::prices::books;

    use super::*;

    #[test]
    fn requests_retrieval_and_egress_are_priced_and_archives_are_not_read() {
        let book = books::named("aws-us-east-1").unwrap();
        let name = "backends/cold".to_owned();
        let store = admin::Backend {
            name,
            live_blobs: 1_000_000,
            live_bytes: 1000 << 30,
            ..Default::default()
        };
        // A thousand GETs cost $0.001 there, a gigabyte $0.01 to retrieve and $0.09 to send.
        let text = StoreRead::of(&store, "STANDARD_IA", Some(&book)).unwrap().text();
        assert!(text.contains("costs $11.00, and up to $90.00 more"), "{text}");
        let own = StoreRead::of(&store, "aws-us-east-1/STANDARD_IA", None).unwrap();
        assert_eq!(own.text(), text);
        assert_eq!(StoreRead::of(&store, "", Some(&book)).unwrap().nano_usd, None);
        assert_eq!(StoreRead::of(&store, "DEEP_ARCHIVE", Some(&book)), None);
    }
}
