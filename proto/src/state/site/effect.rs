//! The result of applying a replicated identity or bucket entry at this site: success, or the problem that prevents
//! it.

use crate::site::problem::Problem;
use crate::site::subject::Subject;

pub(super) type Effect = Result<(), Problem>;

pub(super) fn awaiting(subject: &Subject) -> Problem {
    Problem::Awaits { subject: subject.clone() }
}
