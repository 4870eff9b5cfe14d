//! Builds a price book (a table of provider prices) for the cluster's own tiers. Each tier keeps its name, and has the
//! prices of the provider's tier that is assigned to it.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::{BackendRow, CopyPolicy, Tier};

use crate::backends::redundancy::DiskCount;

/// Returns the tiers that have a price. The tier for new objects, `hot`, must be one of them.
pub fn of_cluster(text: &str, tiers: &[Tier], hot: &str) -> Result<Book, Error> {
    if text.is_empty() {
        return Err(Error::Unmet(
            "the cluster has no price book: set one with `vaultaire tier prices NAME|FILE`; \
             `vaultaire costs prices show` lists the built-in ones"
                .to_owned(),
        ));
    }
    let book = Book::parse(text).map_err(|error| {
        Error::Unmet(format!("this release cannot read the cluster's price book: {error}"))
    })?;
    let priced = tiers.iter().filter_map(|tier| {
        let mut priced = book.tiers.get(book.tier(&tier.price)?)?.clone();
        priced.name.clone_from(&tier.name);
        Some(priced)
    });
    let priced: Vec<_> = priced.collect();
    let hot_place = priced.iter().position(|tier| tier.name == hot).ok_or_else(|| {
        Error::Unmet(format!(
            "tier {hot}, where new objects go, has no price: set one with `vaultaire tier price {hot} PRICE`"
        ))
    })?;
    Ok(Book { tiers: priced, hot: hot_place, ..book })
}

/// How many copies an object gets in each tier where that is more than one. As in placement, only
/// disks hold several: a store that every node can reach holds one.
pub fn copies(backends: &[BackendRow], policy: CopyPolicy) -> BTreeMap<String, u32> {
    let mut tiers: BTreeMap<&str, Vec<&BackendRow>> = BTreeMap::new();
    for row in backends.iter().filter(|row| !row.state.is_gone()) {
        tiers.entry(row.tier()).or_default().push(row);
    }

    let copies = tiers
        .into_iter()
        .map(|(tier, rows)| (tier.to_owned(), policy.count.min(DiskCount::of(rows).directories)));
    copies.filter(|(_, copies)| *copies > 1).collect()
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::prices::books;

    use super::*;

    #[test]
    fn tiers_cost_what_was_said_and_keep_their_names() {
        let tier = |name: &str, price: &str| Tier {
            name: name.to_owned(),
            storage_class: String::new(),
            price: price.to_owned(),
        };
        let tiers = [tier("cold", "GLACIER_IR"), tier("hot", "STANDARD"), tier("odd", "")];
        let text = books::text("aws-us-east-1").unwrap();
        let book = of_cluster(text, &tiers, "hot").unwrap();
        let names: Vec<&str> = book.tiers.iter().map(|tier| tier.name.as_str()).collect();
        assert_eq!((names, book.hot), (vec!["cold", "hot"], 1));
        assert!(book.tiers[0].storage < book.tiers[1].storage);
        let message = |outcome: Result<Book, Error>| outcome.unwrap_err().to_string();
        assert!(message(of_cluster("", &tiers, "hot")).contains("vaultaire tier prices"));
        assert!(message(of_cluster(text, &tiers, "odd")).contains("vaultaire tier price odd"));
    }
}
