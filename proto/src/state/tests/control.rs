//! A control group for tests of single commands.

use crate::command::{Command, Operation};
use crate::id::{GroupId, NodeId, RequestId};
use crate::response::Response;
use crate::state::apply;
use crate::state::context::LogPosition;
use crate::state::tests::founding;
use crate::tables::MemTables;
use crate::time::TimeMs;

#[derive(Clone)]
pub struct Control {
    pub tables: MemTables,
    pub now: u64,
    index: u64,
}

impl Control {
    /// The control group of a cluster with one node.
    pub fn new() -> Self {
        let mut control = Self { tables: MemTables::default(), now: 1, index: 0 };
        assert_eq!(control.run(founding()), Response::Done);
        assert_eq!(control.register(1, 1), Response::Done);
        control
    }

    /// Applies a command with a new request id.
    pub fn run(&mut self, operation: Operation) -> Response {
        self.run_as(RequestId(u128::from(self.index + 1).to_be_bytes()), operation)
    }

    pub fn run_as(&mut self, request: RequestId, operation: Operation) -> Response {
        self.index += 1;
        let command =
            Command { group: GroupId::CONTROL, request, not_after: TimeMs(u64::MAX), operation };
        let position = LogPosition { index: self.index, sub: 0, stamped_at: TimeMs(self.now) };
        apply(&mut self.tables, GroupId::CONTROL, position, &command)
    }

    pub fn register(&mut self, node: u64, incarnation: u64) -> Response {
        self.run(Operation::RegisterNode {
            node: NodeId(node),
            incarnation,
            name: format!("n{node}"),
            address: format!("host-{node}:9003"),
            zone: String::new(),
            region: String::new(),
        })
    }
}
