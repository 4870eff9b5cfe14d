//! The health of a cluster is one list of problems. `vaultaire info`, the console, the metric
//! `vaultaire_problem` and the alerts all show that list.
//!
//! Each node reports the problems that it can see: its workers keep theirs on a [`Board`]. `cluster`
//! combines the reports, and finds the problems that are consequences of others.

pub mod code;
pub mod cluster;
pub mod repair;
pub mod backup_schedules;

use std::collections::BTreeMap;
use std::fmt::Debug;

use parking_lot::Mutex;
use vaultaire_proto::NodeId;
use vaultaire_proto::wire::v1 as wire;

use self::code::{Code, Severity};
use crate::admin;

/// The subject of a problem that concerns no single node, backend or other resource.
pub const CLUSTER: &str = "cluster";

const PROBLEMS_PER_CODE_MAX: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub code: Code,
    /// The same on every node, such as `node 2` or `hot@2`.
    pub subject: String,
    /// Includes the next step.
    pub message: String,
    /// The node that has reported it, or that does not respond.
    pub node: Option<NodeId>,
    /// Another current problem that explains this one.
    pub cause: Option<Code>,
}

pub fn node_subject(node: NodeId) -> String {
    format!("node {node}")
}

impl Problem {
    pub fn new(code: Code, subject: &str, message: impl Into<String>) -> Self {
        Self { code, subject: subject.to_owned(), message: message.into(), node: None, cause: None }
    }

    /// For a message without a next step of its own.
    pub fn with_next_step(code: Code, subject: &str, message: &str) -> Self {
        Self::new(code, subject, format!("{message}. {}", code.next_step()))
    }

    /// `None` for a count of zero.
    pub fn counted(code: Code, subject: &str, count: u64, things: &str) -> Option<Self> {
        (count > 0).then(|| Self::with_next_step(code, subject, &format!("{count} {things}")))
    }

    pub fn is_warning(&self) -> bool {
        self.code.severity() == Severity::Warning
    }

    /// The message with the node that it is from.
    pub fn line(&self) -> String {
        self.node
            .map_or_else(|| self.message.clone(), |node| format!("node {node}: {}", self.message))
    }

    pub fn to_wire(&self) -> wire::HealthProblem {
        let Self { subject, message, .. } = self.clone();
        wire::HealthProblem { code: self.code.name().to_owned(), subject, message }
    }

    pub fn from_wire(node: NodeId, problem: &wire::HealthProblem) -> Self {
        Self {
            node: Some(node),
            ..Self::new(Code::parse(&problem.code), &problem.subject, &problem.message)
        }
    }

    pub fn to_admin(&self) -> admin::HealthProblem {
        admin::HealthProblem {
            code: self.code.name().to_owned(),
            severity: self.code.severity().name().to_owned(),
            subject: self.subject.clone(),
            message: self.message.clone(),
            next_step: self.code.next_step().to_owned(),
            node: self.node.map(|node| node.0),
            cause: self.cause.map(|cause| cause.name().to_owned()),
        }
    }

    pub fn from_admin(problem: &admin::HealthProblem) -> Self {
        Self {
            node: problem.node.map(NodeId),
            cause: problem.cause.as_deref().map(Code::parse),
            ..Self::new(Code::parse(&problem.code), &problem.subject, &problem.message)
        }
    }
}

/// The cluster's problems, for the parts of a node that act on them.
pub trait ClusterHealth: Debug + Send + Sync {
    /// The result of the last check. `None` while the node starts, and after a failed check.
    fn problems(&self) -> Option<Vec<Problem>>;

    /// Whether the problems include all unreadable objects. After a disk fails, that takes a repair scan.
    fn is_complete(&self) -> bool {
        self.problems().is_some()
    }
}

/// The current problems of a node's workers.
#[derive(Debug, Default)]
pub struct Board(Mutex<BTreeMap<&'static str, Vec<Problem>>>);

impl Board {
    /// Replaces all problems of one worker.
    pub fn set(&self, worker: &'static str, problems: impl IntoIterator<Item = Problem>) {
        let mut counts = BTreeMap::<Code, usize>::new();
        let is_within_limit = |problem: &Problem| {
            let count = counts.entry(problem.code).or_default();
            *count += 1;
            *count <= PROBLEMS_PER_CODE_MAX
        };

        let problems = problems.into_iter().filter(is_within_limit).collect();
        self.0.lock().insert(worker, problems);
    }

    pub fn all(&self) -> Vec<Problem> {
        self.0.lock().values().flatten().cloned().collect()
    }
}
