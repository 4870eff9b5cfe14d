//! The combined output of `vaultaire simulate`: the cost advice, the policy comparison and the hosting comparison.

use serde::Serialize;

use crate::advice::Advice;
use crate::hosting::Hosting;
use crate::report::Report;

/// All that `simulate` has found, as one JSON object.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Findings<'a> {
    #[serde(flatten)]
    pub advice: &'a Advice,
    /// None: there is no log, or no policy was asked for.
    #[serde(flatten)]
    pub report: Option<&'a Report>,
    /// None: hosting options were not compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hosting: Option<&'a Hosting>,
}
