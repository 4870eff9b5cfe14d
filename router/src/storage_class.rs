//! Maps S3 storage classes to the cluster's tiers.

use std::collections::BTreeMap;

use vaultaire_proto::row::Tier;

/// The names of tiers by storage class, as the configuration has them.
pub type ClassTable = BTreeMap<String, String>;

/// The tier that a client means by a storage class: what the table says, or else a tier's own name, its
/// class at the provider, or what it costs, such as `GLACIER_IR`. The letter case does not matter.
pub fn tier_of(
    class: &str,
    table: &ClassTable,
    tiers: &[String],
    configured: &[Tier],
) -> Option<String> {
    let is_meant = |text: &str| !text.is_empty() && text.eq_ignore_ascii_case(class);
    if let Some((_, tier)) = table.iter().find(|(class, _)| is_meant(class)) {
        return tiers.contains(tier).then(|| tier.clone());
    }
    let named = tiers.iter().find(|name| is_meant(name));
    let by_class = || configured.iter().find(|tier| is_meant(&tier.storage_class));
    let by_price = || configured.iter().find(|tier| is_meant(&tier.price));
    let of_class = || by_class().or_else(by_price).map(|tier| &tier.name);
    named.or_else(|| of_class().filter(|name| tiers.contains(name))).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_is_the_name_or_the_class_or_the_price_of_a_tier() {
        let tier = |name: &str, class: &str, price: &str| Tier {
            name: name.to_owned(),
            storage_class: class.to_owned(),
            price: price.to_owned(),
        };
        let configured = [
            tier("warm", "STANDARD_IA", ""),
            tier("cold", "", "GLACIER_IR"),
            tier("former", "GLACIER", ""),
        ];
        let tiers = ["hot", "warm", "cold"].map(str::to_owned);
        let table = [("ONEZONE_IA", "cold"), ("warm", "hot"), ("DEEP_ARCHIVE", "tape")];
        let table = table.map(|(class, tier)| (class.to_owned(), tier.to_owned())).into();
        for (class, expected) in [
            ("onezone_ia", Some("cold")),
            ("warm", Some("hot")),
            ("DEEP_ARCHIVE", None),
            ("HOT", Some("hot")),
            ("STANDARD_IA", Some("warm")),
            ("glacier_ir", Some("cold")),
            ("GLACIER", None),
            ("", None),
        ] {
            assert_eq!(tier_of(class, &table, &tiers, &configured).as_deref(), expected, "{class}");
        }
    }
}
