//! The cloud backends that are metered, and their prices. A cloud backend is the only one of its tier,
//! and has the tier's name.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_learner::metering::charges::StorePrices;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::prices::{Book, Tier};
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::{BackendId, Consistency};
use vaultaire_storage::backend::BackendKind;

const STALE: Consistency = Consistency::Stale;

const NO_STORE: &str = "the cluster has no cloud backend, and disks are not metered: \
                        `vaultaire costs savings` estimates their cost";
const NO_BOOK: &str = "metering begins when the cluster has a price book: set one with \
                       `vaultaire tier prices NAME|FILE`";
const OLD_NODES: &str = "metering begins when every node runs this release: `vaultaire info` \
                         shows the release of each node";

#[derive(Debug)]
pub struct Stores {
    /// It includes removed backends, whose past costs are still reported.
    pub prices: StorePrices,
    pub book_text: String,
    /// Those that are in use, by name.
    pub backends: BTreeMap<String, BackendId>,
}

enum Lookup {
    Metered(Box<Stores>),
    /// Why, and what to do.
    Unmetered(&'static str),
}

impl Stores {
    /// None: nothing is metered.
    pub async fn read(objects: &InternalBucket) -> Result<Option<Self>, Error> {
        match look_up(objects).await? {
            Lookup::Metered(stores) => Ok(Some(*stores)),
            Lookup::Unmetered(_) => Ok(None),
        }
    }

    pub async fn require(objects: &InternalBucket) -> Result<Self, Error> {
        match look_up(objects).await? {
            Lookup::Metered(stores) => Ok(*stores),
            Lookup::Unmetered(why) => Err(Error::Unmet(why.to_owned())),
        }
    }

    /// None: the tier has no price.
    pub fn class(&self, tier: &str) -> Option<&Tier> {
        self.prices.book.tiers.get(self.prices.class_of(tier)?)
    }
}

async fn look_up(objects: &InternalBucket) -> Result<Lookup, Error> {
    let catalog = objects.proposer.catalog();
    let mut rows = queries::backends(catalog, STALE).await?;
    rows.retain(is_cloud);
    if rows.is_empty() {
        return Ok(Lookup::Unmetered(NO_STORE));
    }

    let (book_text, tiers) = queries::tiers(catalog, STALE).await?;
    if book_text.is_empty() {
        return Ok(Lookup::Unmetered(NO_BOOK));
    }

    // The requests of an older node would be missing. Metering was released together with this command level.
    if queries::cluster_status(catalog, STALE).await?.command_level < MOVE_SOURCES_LEVEL {
        return Ok(Lookup::Unmetered(OLD_NODES));
    }

    let book = Book::parse(&book_text).map_err(|error| {
        Error::Unmet(format!("this release cannot read the cluster's price book: {error}"))
    })?;
    let mut classes = BTreeMap::new();
    let mut backends = BTreeMap::new();
    for row in rows {
        let tier = tiers.iter().find(|tier| tier.name == row.name);
        let class = tier.and_then(|tier| book.tier(&tier.price));
        if class.is_some() || !row.state.is_gone() {
            classes.insert(row.name.clone(), class);
        }
        if !row.state.is_gone() {
            backends.insert(row.name, row.id);
        }
    }

    let prices = StorePrices { book, classes };
    Ok(Lookup::Metered(Box::new(Stores { prices, book_text, backends })))
}

fn is_cloud(row: &BackendRow) -> bool {
    BackendKind::parse(&row.kind).is_some_and(|kind| !kind.is_of_node())
}
