//! What makes and heals the faults of one group, and what it gets from a run.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::Fault;
use crate::error::Error;
use crate::history::{Line, Phase, Recorder};

pub trait FaultInjector {
    /// Injects a fault and records its begin. Returns false if that is impossible at the moment.
    async fn inject(&mut self, fault: &Fault, ctx: &RunContext<'_>) -> Result<bool, Error>;
    async fn heal(&mut self, fault: &Fault) -> Result<(), Error>;
}

/// What the injectors of a run share.
#[derive(Clone, Copy, Debug)]
pub struct RunContext<'a> {
    pub recorder: &'a Recorder,
    pub time: Duration,
    /// How often nodes have to be started again, if need be after this time.
    pub restarts_min: u64,
    /// Set when some part of the run has failed and the others should end.
    pub stop: &'a AtomicBool,
}

impl RunContext<'_> {
    pub fn begin(&self, fault: &Fault) -> Result<(), Error> {
        eprintln!("{:7.1} s: {:?} {}", self.seconds(), fault.nemesis, fault.node);
        self.note(fault, Phase::Begin)
    }

    pub fn end(&self, fault: &Fault) -> Result<(), Error> {
        eprintln!("{:7.1} s: {:?} is over", self.seconds(), fault.nemesis);
        self.note(fault, Phase::End)
    }

    fn seconds(&self) -> f64 {
        Duration::from_nanos(self.recorder.now_ns()).as_secs_f64()
    }

    fn note(&self, fault: &Fault, phase: Phase) -> Result<(), Error> {
        let (at_ns, kind) = (self.recorder.now_ns(), fault.nemesis.name().to_owned());
        let node = fault.nemesis.hits_one_storage_node().then_some(fault.node);
        self.recorder.write(&Line::Nemesis { at_ns, kind, node, phase })
    }
}
