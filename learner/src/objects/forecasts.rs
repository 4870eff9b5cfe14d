//! The interface of a read forecaster. Forecasts do not depend on the tier of an object, so all policies share one
//! forecast for each decision point, a time at which a policy may move the object.

use crate::error::Error;
use crate::logs::ObjectName;
use crate::objects::hazards::Forecast;
use crate::objects::history::{Life, Window};
use crate::objects::points::{self, Point};
use crate::profiles;

/// An object of a log.
#[derive(Debug)]
pub struct Object {
    pub number: u32,
    pub bucket: u32,
    pub key: String,
    /// All of its versions in the log.
    pub lives: Vec<Life>,
    /// Its versions within the billed period.
    pub subjects: Vec<Subject>,
}

/// One version, and the points at which policies decide about it.
#[derive(Debug)]
pub struct Subject {
    /// Its index in the object's `lives`.
    pub place: usize,
    /// The object is an index through which applications find other objects, so it must not be archived.
    pub is_index: bool,
    /// The part of its life within the billed period.
    pub life: Life,
    pub points: Vec<Point>,
}

/// When a forecast is needed, and the number of reads of the whole life before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub at_s: u64,
    pub reads: usize,
}

impl Object {
    pub fn new(name: ObjectName<'_>, lives: Vec<Life>, window: Window) -> Self {
        let ObjectName { number, bucket, key } = name;
        let is_index = profiles::is_index(key);
        let within = lives.iter().enumerate().filter_map(|(place, life)| {
            let life = life.within(window)?;
            Some(Subject { place, is_index, points: points::of(&life), life })
        });
        Self { number, bucket, key: key.to_owned(), subjects: within.collect(), lives }
    }
}

impl Subject {
    /// The version's creation if it is new, and its decision points.
    pub fn moments(&self, whole: &Life) -> Vec<Moment> {
        let before = whole.reads.len() - self.life.reads.len();
        let created = self.life.is_new.then_some(Moment { at_s: self.life.from_s, reads: 0 });
        let points = self.points.iter();
        let points = points.map(|point| Moment { at_s: point.at_s, reads: before + point.reads });
        created.into_iter().chain(points).collect()
    }
}

pub trait Forecaster: Sync {
    /// For each subject of each object, at each of its moments. None: nothing is known yet.
    fn forecasts(&self, objects: &[Object]) -> Result<Vec<Vec<Option<Forecast>>>, Error>;
}
