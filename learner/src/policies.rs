//! The tiering policies that the simulator compares. A policy chooses an object's tier, using only earlier events.

pub mod policy;
pub mod adaptive_ttl;
pub mod break_even;
pub mod idle;
pub mod intelligent_tiering;
pub mod learned;
pub mod own_rule;

use vaultaire_proto::prices::Book;

use crate::error::Error;
use crate::lifecycle;
use crate::logs::ObjectName;
use crate::objects::forecasts::Subject;
use crate::objects::hazards::Forecast;
use crate::objects::history::{TierStep, Window};
use crate::objects::source::ObjectSource;
use crate::policies::policy::{ObjectView, Policy, ReadTotals};
use crate::pricing::{Itinerary, Prices, readable_after};

/// Never moves anything: the baseline for all others.
#[derive(Debug)]
pub struct Stay;

impl Policy for Stay {
    fn name(&self) -> &'static str {
        "stay"
    }

    fn decide(&self, view: ObjectView<'_>) -> usize {
        view.tier
    }
}

/// The data that a policy may learn from. It must use only events before each decision.
#[derive(Clone, Copy)]
pub struct PolicyContext<'a> {
    pub objects: &'a dyn ObjectSource,
    pub book: &'a Book,
    pub window: Window,
    pub allowed: &'a [usize],
}

/// All policies, in display order.
pub const NAMES: [&str; 8] = [
    "stay",
    lifecycle::NAME,
    idle::NAME,
    "intelligent-tiering",
    "adaptive-ttl",
    "break-even",
    learned::NAME,
    learned::GUARDED_NAME,
];

/// All that a report can have, in display order.
pub fn reported() -> impl Iterator<Item = &'static str> {
    NAMES.into_iter().chain([own_rule::NAME])
}

/// What a policy does, in a sentence for people.
pub fn in_words(name: &str) -> &'static str {
    match name {
        "stay" => "No tiering: every object remains in its current tier.",
        lifecycle::NAME => {
            "A typical lifecycle rule: objects move 30 and 90 days after they were written, read or not."
        }
        lifecycle::PRESENT => "The bucket's current lifecycle rules.",
        idle::NAME => "Moves objects to colder tiers 30 and 90 days after the last read.",
        "intelligent-tiering" => {
            "Puts everything that is large enough in the tier that moves objects by itself, such as S3 Intelligent-Tiering."
        }
        "adaptive-ttl" => "Finds the best time limit for each prefix, again every 30 days.",
        "break-even" => {
            "Moves an object once the extra cost of staying equals the cost of moving it there and back."
        }
        learned::NAME => {
            "Predicts the next read of each object, and moves it to where it costs least until then."
        }
        learned::GUARDED_NAME => {
            "The policy of a Vaultaire cluster: the moves of `learned`, limited by the loss budget."
        }
        own_rule::NAME => "The rule given with --policy, without a budget.",
        _ => "",
    }
}

/// Whether a policy takes a cluster to carry it out, and not only the provider.
pub fn needs_vaultaire(name: &str) -> bool {
    reported().any(|known| known == name)
        && !["stay", lifecycle::NAME, "intelligent-tiering"].contains(&name)
}

/// Whether this policy needs forecasts.
pub fn needs_forecasts(name: &str) -> bool {
    name == learned::NAME || name == learned::GUARDED_NAME
}

/// Creates a policy. None for `guarded`, which needs all objects at once, and for lifecycle rules, which the provider
/// applies without decision points.
pub fn by_name(name: &str, world: PolicyContext<'_>) -> Result<Option<Box<dyn Policy>>, Error> {
    let PolicyContext { objects, book, window, allowed } = world;
    Ok(Some(match name {
        "stay" => Box::new(Stay),
        idle::NAME => Box::new(idle::Idle),
        "intelligent-tiering" => Box::new(intelligent_tiering::IntelligentTiering),
        "adaptive-ttl" => Box::new(adaptive_ttl::AdaptiveTtl::new(objects, book, window, allowed)?),
        "break-even" => Box::new(break_even::BreakEven),
        learned::NAME => Box::new(learned::Learned),
        _ => return Ok(None),
    }))
}

/// Applies a policy to one object version. `decided` receives each step and its reasons.
pub fn itinerary(
    policy: &dyn Policy,
    prices: Prices<'_>,
    allowed: &[usize],
    (subject, object): (&Subject, ObjectName<'_>),
    forecasts: &[Option<Forecast>],
    decided: &mut dyn FnMut(ObjectView<'_>, TierStep),
) -> Itinerary {
    let Subject { life, points, .. } = subject;
    let (mut steps, mut renewals) = (Vec::new(), Vec::new());
    let mut forecasts = forecasts.iter().map(Option::as_ref);
    let mut next_forecast = || forecasts.next().flatten();
    let mut view = ObjectView {
        prices,
        allowed,
        object,
        size_bytes: life.size_bytes,
        is_index: subject.is_index,
        at_s: life.from_s,
        is_new: life.is_new,
        tier: life.present.filter(|_| !life.is_new).unwrap_or(prices.book.hot),
        // An object from before has been there since its last access at least.
        entered_s: life.idle_since_s,
        bound_until_s: 0,
        readable_until_s: 0,
        idle_s: 0,
        reads_there: ReadTotals::default(),
        forecast: None,
    };
    if life.is_new {
        view.forecast = next_forecast();
        view.tier = policy.place(view);
        view.bound_until_s = life.from_s + view.card(view.tier).min_duration_s;
        let step = TierStep { at_s: life.from_s, tier: view.tier };
        decided(view, step);
        steps.push(step);
    }
    let mut reads = life.reads.iter();
    let mut known = 0;
    view.is_new = false;
    for point in points {
        view.at_s = point.at_s;
        view.idle_s = point.at_s - point.idle_since_s;
        for read in reads.by_ref().take(point.reads - known) {
            view.reads_there.add(*read);
            if view.card(view.tier).restore.is_some() {
                view.readable_until_s = readable_after(view.readable_until_s, read.at_s);
            }
        }
        known = point.reads;
        view.forecast = next_forecast();
        let wanted = policy.decide(view);
        if wanted != view.tier {
            let step = TierStep { at_s: point.at_s, tier: wanted };
            decided(view, step);
            steps.push(step);
            view.tier = wanted;
            view.entered_s = point.at_s;
            view.bound_until_s = point.at_s + view.card(wanted).min_duration_s;
            view.reads_there = ReadTotals::default();
            view.readable_until_s = 0;
        } else if let Some(renewal) = policy.renewal(view) {
            renewals.push(renewal);
            view.readable_until_s = renewal.until_s;
        }
    }
    Itinerary { steps, renewals }
}
