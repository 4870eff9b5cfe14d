//! Generates synthetic access logs of known kinds of workload from a seed. Policies are tuned on one part and evaluated
//! on a held-out part, so the same options give the same bytes on every machine, whatever is held out.
//!
//! ```text
//! options     what to generate                         purpose     a stream of random numbers for each
//! prefixes    options -> the prefixes of a log, and which of them are held out
//! classes     a prefix of a workload -> a draft        draft       object versions and their reads
//! scenarios   a draft -> a changed draft               events      drafts -> one log in time order
//! random      reproducible random numbers              calendar    weekdays, months, office hours
//! ```
//!
//! Failed requests, LIST and HEAD are not generated: only storage and reads matter for costs.

pub mod calendar;
pub mod classes;
pub mod draft;
pub mod events;
pub mod options;
pub mod prefixes;
mod purpose;
pub mod random;
pub mod scenarios;
#[cfg(test)]
pub mod tests;

use std::collections::BTreeMap;
use std::io::Write;

use serde::Serialize;

use crate::error::Error;
use crate::traces::calendar::Calendar;
use crate::traces::classes::Class;
use crate::traces::draft::Draft;
use crate::traces::events::{ClassSummary, Events, Progress};
use crate::traces::options::Options;
use crate::traces::prefixes::Prefix;
use crate::traces::random::RandomStream;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Objects that appear in the log.
    pub objects: u64,
    /// The number of lines.
    pub events: u64,
    /// By the name of the class.
    pub classes: BTreeMap<&'static str, ClassSummary>,
}

/// Generates a log in the format that `logs::csv` reads.
pub fn generate(
    options: &Options,
    out: impl Write,
    mut progress: impl FnMut(Progress),
) -> Result<Summary, Error> {
    let prefixes = options.prefixes()?;
    let calendar = Calendar::new(options.start_s, options.days);
    let mut events = Events::default();
    for (done, prefix) in prefixes.iter().enumerate() {
        progress(Progress::Prefixes { done: done as u64, of: prefixes.len() as u64 });
        let stream = |purpose: u64| {
            let path = [prefix.class as u64, u64::from(prefix.number), purpose];
            RandomStream::of(options.seed, &path)
        };
        let workload = prefix.class.draw(calendar, &mut stream(purpose::CHARACTER));
        let mut draft = Draft::new(calendar);
        workload.fill(&mut draft, prefix.objects, &mut stream(purpose::LOG));
        draft.finish();
        scenarios::apply(options, prefix, &mut draft, &mut stream(purpose::SCENARIO));
        events.add(*prefix, workload, &draft);
    }
    let counted = events.write(options.start_s, out, progress)?;
    Ok(summary(&prefixes, &counted))
}

fn summary(prefixes: &[Prefix], counted: &[ClassSummary]) -> Summary {
    let mut whole = Summary::default();
    for (prefix, counted) in prefixes.iter().zip(counted) {
        let class = whole.classes.entry(Class::name(prefix.class)).or_default();
        class.objects += counted.objects;
        class.events += counted.events;
        class.puts += counted.puts;
        class.gets += counted.gets;
        class.deletes += counted.deletes;
        class.bytes += counted.bytes;
        whole.objects += counted.objects;
        whole.events += counted.events;
    }
    whole
}
