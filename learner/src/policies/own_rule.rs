//! Runs a user's custom tiering policy. It is a program that reads a line of JSON for each decision, and writes a tier
//! name or an empty line for each. Its input omits the object's current tier, so no answer depends on an earlier one,
//! and one run can make thousands of decisions.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;

use serde::Serialize;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, MONTH_TICKS};

use crate::error::Error;
use crate::objects::forecasts::Object;
use crate::policies::learned;
use crate::policies::policy::{ObjectView, Policy};

pub const NAME: &str = "own-rule";

/// How much of an invalid answer an error message quotes.
const SHOWN_CHARS_MAX: usize = 60;

pub trait RuleProgram: Debug + Send + Sync {
    /// Returns its output, or why there is none.
    fn run(&self, input: &[u8]) -> Result<Vec<u8>, String>;
}

/// The input line for one decision. Programs without a JSON library rely on the order of the fields.
#[derive(Serialize)]
struct Question<'a> {
    size_bytes: u64,
    age_days: u64,
    idle_days: u64,
    /// The object's monthly cost in each tier that it may use.
    month_nano_usd: &'a BTreeMap<&'a str, i128>,
    /// The tier for new objects.
    hot_tier: &'a str,
    bucket: &'a str,
    key: &'a str,
}

/// The tiers that a rule has named, by object and time.
#[derive(Debug, Default)]
pub struct RuleAnswers(HashMap<(u32, u64), usize>);

impl RuleAnswers {
    /// Asks about every decision point of these objects.
    pub fn ask<'a>(
        program: &dyn RuleProgram,
        (book, allowed): (&Book, &[usize]),
        buckets: &[String],
        objects: impl IntoIterator<Item = &'a Object>,
    ) -> Result<Self, Error> {
        let (mut input, mut asked) = (Vec::new(), Vec::new());
        for Object { number, bucket, key, subjects, .. } in objects {
            for subject in subjects {
                let (bucket, size_bytes) = (&buckets[*bucket as usize], subject.life.size_bytes);
                let month_nano_usd = &months(book, allowed, size_bytes);
                for point in &subject.points {
                    let [age_days, idle_days] = [subject.life.created_s, point.idle_since_s]
                        .map(|since_s| point.at_s.saturating_sub(since_s) / DAY_S);
                    let question = Question {
                        size_bytes,
                        age_days,
                        idle_days,
                        month_nano_usd,
                        hot_tier: &book.hot_tier().name,
                        bucket,
                        key,
                    };
                    serde_json::to_writer(&mut input, &question)
                        .expect("numbers and texts fit into JSON");
                    input.push(b'\n');
                    asked.push((*number, point.at_s));
                }
            }
        }
        let tiers =
            program.run(&input).and_then(|output| tiers(&output, asked.len(), (book, allowed)));
        let answers = asked.into_iter().zip(tiers.map_err(|why| Error::OwnRule { why })?);
        Ok(Self(answers.filter_map(|(question, tier)| Some((question, tier?))).collect()))
    }
}

impl Policy for RuleAnswers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn decide(&self, view: ObjectView<'_>) -> usize {
        let named = self.0.get(&(view.object.number, view.at_s)).copied();
        named.filter(|tier| learned::allowed(view).contains(tier)).unwrap_or(view.tier)
    }
}

fn months<'a>(book: &'a Book, allowed: &[usize], size_bytes: u64) -> BTreeMap<&'a str, i128> {
    let cards = book.cards(size_bytes);
    let month = |tier: usize| {
        book.rounded((cards[tier].storage() + cards[tier].monitoring).times(MONTH_TICKS.into()))
    };
    allowed
        .iter()
        .map(|tier| {
            (book.tiers[*tier].name.as_str(), month(*tier).map_or(i128::MAX, |amount| amount.0))
        })
        .collect()
}

/// Parses the answers. Their number must be exact, or they would be applied to the wrong objects.
fn tiers(
    output: &[u8],
    asked: usize,
    (book, allowed): (&Book, &[usize]),
) -> Result<Vec<Option<usize>>, String> {
    let text = String::from_utf8_lossy(output);
    let answered = text.lines().count();
    if answered != asked {
        return Err(format!(
            "it wrote {answered} line(s) for {asked}; an empty line leaves an object where it is"
        ));
    }
    let tier = |name: &str| match book.tier(name).filter(|tier| allowed.contains(tier)) {
        None if !name.is_empty() => {
            let known: Vec<&str> =
                allowed.iter().map(|tier| book.tiers[*tier].name.as_str()).collect();
            Err(format!(
                "it names {:?}, and objects may only be in {}",
                String::from_iter(name.chars().take(SHOWN_CHARS_MAX)),
                known.join(", ")
            ))
        }
        found => Ok(found),
    };
    text.lines().map(str::trim).map(tier).collect()
}
