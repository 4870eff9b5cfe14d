//! The result of putting an entry into effect at this site.

use crate::site::problem::Problem;
use crate::site::subject::Subject;

pub(super) type Effect = Result<(), Problem>;

pub(super) fn awaiting(subject: &Subject) -> Problem {
    Problem::Awaits { subject: subject.clone() }
}
