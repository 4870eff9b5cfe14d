//! The trait that tiering policies implement, and the view of an object from which they decide.

use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::logs::{Names, ObjectName, Renewal};
use crate::objects::hazards::Forecast;
use crate::objects::history::{Read, TierStep};
use crate::planner::record::Record;
use crate::pricing::{Mover, Prices};

/// The state of an object at a decision.
#[derive(Clone, Copy, Debug)]
pub struct ObjectView<'a> {
    pub prices: Prices<'a>,
    /// The tiers that the object may use, including the hot one.
    pub allowed: &'a [usize],
    pub object: ObjectName<'a>,
    pub size_bytes: u64,
    /// The object is an index through which applications find other objects, so it must not be archived.
    pub is_index: bool,
    pub at_s: u64,
    /// The object is being created.
    pub is_new: bool,
    /// Its tier, and when it moved there.
    pub tier: usize,
    pub entered_s: u64,
    /// The end of the minimum storage duration in this tier.
    pub bound_until_s: u64,
    /// When the copy expires that was restored for a read.
    pub readable_until_s: u64,
    pub idle_s: u64,
    /// Its reads since then.
    pub reads_there: ReadTotals,
    /// None: there is no forecaster, or it knows nothing yet.
    pub forecast: Option<&'a Forecast>,
}

/// Totals of some reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadTotals {
    pub count: u64,
    pub requests: u64,
    pub sent_bytes: u64,
}

impl ReadTotals {
    pub fn add(&mut self, read: Read) {
        self.count += 1;
        self.requests += u64::from(read.requests);
        self.sent_bytes = self.sent_bytes.saturating_add(read.bytes);
    }
}

impl ObjectView<'_> {
    pub fn card(&self, tier: usize) -> &ObjectPrices {
        &self.prices.cards[tier]
    }

    /// The lowest storage price per tick that the object can reach in its present tier. It matters
    /// for tiers that move their objects by themselves.
    pub fn least_storage(&self) -> ExactAmount {
        let phases = self.card(self.tier).phases.iter().map(|phase| phase.storage);
        phases.min().unwrap_or_default()
    }
}

pub trait Policy: Sync {
    fn name(&self) -> &'static str;
    /// The tier that a new object is put into. Most policies leave it in the hot one.
    fn place(&self, view: ObjectView<'_>) -> usize {
        view.tier
    }
    /// The tier that an existing object should be in from now on.
    fn decide(&self, view: ObjectView<'_>) -> usize;
    /// Whether to extend the restored copy of an object that stays in its archive. None: it may expire.
    fn renewal(&self, _view: ObjectView<'_>) -> Option<Renewal> {
        None
    }
    /// Who moves the objects of a bucket that follows the policy.
    fn mover(&self) -> Mover {
        Mover::Worker
    }
    /// Everything that a planned decision was based on. None: the policy does not plan.
    fn record(&self, _view: ObjectView<'_>, _step: TierStep, _names: &Names) -> Option<Record> {
        None
    }
}
