//! The providers that offer lifecycle rules (Amazon, Azure and Google), and their limits on those rules.

use vaultaire_proto::prices::{Book, Tier};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Provider {
    Amazon,
    Azure,
    Google,
}

/// The size from which Amazon moves objects, unless a rule says for which sizes it is.
const AMAZON_BYTES_MIN: u64 = 128 << 10;

/// Amazon moves no object to an infrequent-access class before this age.
const AMAZON_WARM_DAYS_MIN: u32 = 30;

/// The most prefixes of one of Azure's rules.
pub const AZURE_PREFIXES_MAX: usize = 10;

/// The most prefixes in all of a bucket's rules at Google.
pub const GOOGLE_PREFIXES_MAX: usize = 50;

/// Azure archives a blob no sooner after its last change of tier. Otherwise one that was restored in
/// place would go back the next day.
pub const AZURE_RESTORED_DAYS: u32 = 7;

impl Provider {
    /// The provider of a price book. None: it offers no lifecycle rules.
    pub fn of(book: &Book) -> Option<Self> {
        [Self::Amazon, Self::Azure, Self::Google]
            .into_iter()
            .find(|one| one.name() == book.provider)
    }

    /// As price books name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amazon => "Amazon S3",
            Self::Azure => "Azure Blob Storage",
            Self::Google => "Google Cloud Storage",
        }
    }

    /// Smaller objects stay where they are.
    pub fn bytes_min(self) -> u64 {
        match self {
            Self::Amazon => AMAZON_BYTES_MIN,
            Self::Azure | Self::Google => 0,
        }
    }

    /// The age from which objects may move to the most expensive of the colder tiers.
    pub fn warm_days_min(self) -> u32 {
        match self {
            Self::Amazon => AMAZON_WARM_DAYS_MIN,
            Self::Azure | Self::Google => 0,
        }
    }

    /// Whether a rule can move objects to a tier. Except at Amazon, automatic tiering is a setting of the bucket or
    /// the account, and not a rule's destination.
    pub fn moves_to(self, tier: &Tier) -> bool {
        match self {
            Self::Amazon => true,
            Self::Azure | Self::Google => tier.native.is_none(),
        }
    }

    /// The most rules of a file. Azure has one file for all containers of an account.
    pub fn rules_max(self) -> usize {
        match self {
            Self::Amazon => 1_000,
            Self::Azure | Self::Google => 100,
        }
    }
}
