//! The bounds of a world, which limit everything that could go on forever. A check is exhaustive
//! within its bounds, and says nothing beyond them.

/// A client's request. There is only one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RequestKind {
    Put,
    /// A PUT with `If-None-Match: *`.
    Create,
    Delete,
}

#[derive(Clone, Debug)]
pub struct Bounds {
    pub name: &'static str,
    /// The purpose of this size, in a sentence.
    pub about: &'static str,
    /// The clients' requests. Each may begin at any time and at any gateway. A client's retry is
    /// one more of them, since it gets a request ID of its own.
    pub requests: &'static [RequestKind],
    /// How often a request may be sent under one ID. Only gateways of earlier releases exceed 1.
    pub tries: u8,
    /// How many sendings there may be in total.
    pub attempts: usize,
    /// How often a gateway may repeat a command of unknown outcome.
    pub repeats: u8,
    /// How often the backend's client may resend an upload by itself.
    pub resends: u8,
    /// How many backends there are. Clients' bytes go to the first.
    pub backends: u8,
    /// How many copies workers may begin to add or move.
    pub copies: u8,
    /// How many copies workers may try to drop.
    pub drops: u8,
    /// How many write epochs each gateway may open.
    pub epochs: [u8; 2],
    /// How often each gateway may crash.
    pub crashes: [u8; 2],
    /// How many sweeps an epoch gets on each backend. No upload arrives after the last.
    pub sweeps: u8,
    /// How often time passes. Commands expire after one tick. Their answers expire with them, or
    /// after two ticks if the gateway is of an earlier release.
    pub ticks: u8,
    pub workers: Workers,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Workers {
    /// Each task is a single step, for sizes that check something else.
    AtOnce,
    /// Reading, deleting and committing are separate steps.
    InSteps,
    /// Separate steps on two nodes, and the leadership moves between them.
    OnTwoNodes,
}

impl Bounds {
    /// Whether gateways give a client's retry the ID of its first attempt. Their commands have no
    /// retry scope, and remain in logs and in clusters that are being upgraded.
    pub fn has_earlier_release(&self) -> bool {
        self.tries > 1
    }
}

pub const BASE: Bounds = Bounds {
    name: "",
    about: "",
    requests: &[],
    tries: 1,
    attempts: 4,
    repeats: 0,
    resends: 0,
    backends: 1,
    copies: 0,
    drops: 0,
    epochs: [1, 0],
    crashes: [0, 0],
    sweeps: 1,
    ticks: 0,
    workers: Workers::AtOnce,
};

/// The sizes that the tests check on every run.
pub const SMALL: [Bounds; 7] = [
    Bounds {
        name: "writers",
        about: "two gateways, of which one crashes, and two creates, of which one wins",
        requests: &[RequestKind::Create, RequestKind::Create],
        attempts: 2,
        epochs: [2, 1],
        crashes: [1, 0],
        ..BASE
    },
    Bounds {
        name: "workers",
        about: "collectors and sweepers of a deposed and a new leader, uploads that arrive late",
        requests: &[RequestKind::Put, RequestKind::Put],
        attempts: 2,
        resends: 1,
        sweeps: 2,
        workers: Workers::OnTwoNodes,
        ..BASE
    },
    Bounds {
        name: "retries",
        about: "a create, its client's retry, and a DELETE that may come between them",
        requests: &[RequestKind::Create, RequestKind::Create, RequestKind::Delete],
        attempts: 3,
        ..BASE
    },
    Bounds {
        name: "deletes",
        about: "PUT, DELETE and an earlier release's retries of both, in one epoch",
        requests: &[RequestKind::Put, RequestKind::Delete],
        tries: 2,
        attempts: 3,
        repeats: 1,
        ..BASE
    },
    Bounds {
        name: "time",
        about: "commands that come too late, answers that are forgotten",
        requests: &[RequestKind::Put, RequestKind::Delete],
        attempts: 2,
        repeats: 1,
        ticks: 2,
        ..BASE
    },
    Bounds {
        name: "copies",
        about: "a second copy, or a move, and two workers that each want to let go of one",
        requests: &[RequestKind::Put],
        attempts: 1,
        backends: 2,
        copies: 1,
        drops: 2,
        epochs: [1, 1],
        ..BASE
    },
    Bounds {
        name: "moves",
        about: "an overwrite, and bytes that move meanwhile, each proposed twice",
        requests: &[RequestKind::Put, RequestKind::Put],
        attempts: 2,
        repeats: 1,
        copies: 1,
        ..BASE
    },
];

/// The sizes that take minutes.
pub const FULL: [Bounds; 9] = [
    Bounds {
        name: "writers-full",
        about: "two gateways, two writes of which one is a create, and a DELETE, each proposed twice",
        requests: &[RequestKind::Put, RequestKind::Create, RequestKind::Delete],
        attempts: 3,
        repeats: 1,
        epochs: [1, 1],
        ..BASE
    },
    Bounds {
        name: "crashes-full",
        about: "two gateways, of which one crashes, and an earlier release's retries, each proposed twice",
        requests: &[RequestKind::Put, RequestKind::Create],
        tries: 2,
        attempts: 2,
        repeats: 1,
        epochs: [2, 1],
        crashes: [1, 0],
        ..BASE
    },
    Bounds {
        name: "workers-full",
        about: "an overwrite and a DELETE under the workers of two leaders",
        requests: &[RequestKind::Put, RequestKind::Put, RequestKind::Delete],
        attempts: 3,
        sweeps: 2,
        workers: Workers::OnTwoNodes,
        ..BASE
    },
    Bounds {
        name: "zombies-full",
        about: "uploads that arrive twice and late, in two epochs, under the workers of two leaders",
        requests: &[RequestKind::Put, RequestKind::Delete],
        attempts: 2,
        resends: 1,
        epochs: [2, 0],
        crashes: [1, 0],
        sweeps: 2,
        workers: Workers::OnTwoNodes,
        ..BASE
    },
    Bounds {
        name: "deletes-full",
        about: "PUT, DELETE, and an earlier release's retries of both, with workers in between",
        requests: &[RequestKind::Put, RequestKind::Delete],
        tries: 2,
        attempts: 4,
        repeats: 1,
        workers: Workers::InSteps,
        ..BASE
    },
    Bounds {
        name: "time-full",
        about: "late commands, forgotten answers, and an earlier release's retries",
        requests: &[RequestKind::Put, RequestKind::Delete, RequestKind::Put],
        tries: 2,
        attempts: 3,
        repeats: 1,
        ticks: 2,
        ..BASE
    },
    Bounds {
        name: "copies-full",
        about: "two copies or moves, and two that workers want to let go of",
        requests: &[RequestKind::Put],
        attempts: 1,
        backends: 2,
        copies: 2,
        drops: 2,
        epochs: [1, 1],
        workers: Workers::InSteps,
        ..BASE
    },
    Bounds {
        name: "copies-deleted-full",
        about: "two copies or moves of an object that is deleted, and one that is let go of",
        requests: &[RequestKind::Put, RequestKind::Delete],
        attempts: 2,
        backends: 2,
        copies: 2,
        drops: 1,
        workers: Workers::InSteps,
        ..BASE
    },
    Bounds {
        name: "moves-full",
        about: "moves that arrive twice and late, against an overwrite, under the workers of two leaders",
        requests: &[RequestKind::Put, RequestKind::Put],
        attempts: 2,
        repeats: 1,
        copies: 1,
        workers: Workers::OnTwoNodes,
        ..BASE
    },
];

pub fn named(name: &str) -> Option<Bounds> {
    SMALL.iter().chain(&FULL).find(|bounds| bounds.name == name).cloned()
}
