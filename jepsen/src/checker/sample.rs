//! Random histories of one key for the tests of the checkers. A simulated register answers the
//! operations, so every history is correct until a test changes it.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::register::{ABSENT, Constraint, Content, NEVER_NS, Op, OpKind, Register};
use crate::operation::{Call, End, Operation, Request};

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub ops: usize,
    /// How many clients work at the same time. Each runs one operation after the other.
    pub clients: u32,
    pub unknown_percent: u32,
    pub delete_percent: u32,
    pub conditional_percent: u32,
    /// How many of 100 PUTs send the body of the previous one.
    pub repeated_percent: u32,
}

/// An operation without a log position. If it never ends, its outcome is unknown.
pub fn op(start_ns: u64, end_ns: u64, kind: OpKind) -> Op {
    Op { process: 0, start_ns, end_ns, is_unknown: end_ns == NEVER_NS, kind, position: None }
}

pub fn put(number: u32) -> OpKind {
    OpKind::Write { content: Content(number), needs: None }
}

pub fn get(number: u32) -> OpKind {
    OpKind::Read(Constraint::Is(Content(number)))
}

/// A PUT over the content `wanted`, where 0 is none.
pub fn swap(number: u32, wanted: u32) -> OpKind {
    OpKind::Write { content: Content(number), needs: Some(Constraint::Is(Content(wanted))) }
}

/// A call for the key `k`, or a listing of all keys, that takes 5 ns.
pub fn operation(start_ns: u64, request: Request, end: End) -> Operation {
    let key = if request == Request::ListVersions { "" } else { "k" };
    let call = Call { bucket: "b".to_owned(), key: key.to_owned(), request };
    Operation { process: 0, node: 0, start_ns, end_ns: start_ns + 5, call, attempt: None, end }
}

/// The next operation of a client.
#[derive(Clone, Copy)]
enum Intent {
    Put { content: Content, needs: Option<Constraint> },
    Delete,
    Get,
}

/// Generates a correct history. Writes of unknown outcome take effect at once, later or never.
pub fn history(seed: u64, shape: Shape) -> Register {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut register = Register::default();
    let mut effects: Vec<(u64, usize)> = Vec::new();
    let mut intents = Vec::new();
    let mut free_at: Vec<u64> = (0..u64::from(shape.clients)).collect();
    let mut contents: Vec<Content> = Vec::new();
    for at in 0..shape.ops {
        let client = (0..free_at.len()).min_by_key(|client| free_at[*client]).unwrap_or(0);
        let start_ns = free_at[client] + rng.random_range(1..20);
        let effect_ns = start_ns + rng.random_range(1..60);
        let end_ns = effect_ns + rng.random_range(1..60);
        free_at[client] = end_ns;
        let intent = intend(&mut rng, &mut register, &mut contents, shape);
        let is_write = !matches!(intent, Intent::Get);
        let is_unknown = is_write && rng.random_range(0..100) < shape.unknown_percent;
        let effect_ns = match (is_unknown, rng.random_range(0..3)) {
            (false, _) | (true, 0) => Some(effect_ns),
            (true, 1) => Some(effect_ns + rng.random_range(0..500)),
            (true, _) => None,
        };
        effects.extend(effect_ns.map(|effect_ns| (effect_ns, at)));
        let end_ns = if is_unknown { NEVER_NS } else { end_ns };
        let process = u32::try_from(client).unwrap_or(0);
        let kind = OpKind::Read(Constraint::Is(ABSENT));
        register.ops.push(Op { process, start_ns, end_ns, is_unknown, kind, position: None });
        intents.push(intent);
    }
    effects.sort_unstable();
    serve(&mut register, &intents, &effects);
    register
}

fn intend(
    rng: &mut StdRng,
    register: &mut Register,
    contents: &mut Vec<Content>,
    shape: Shape,
) -> Intent {
    let dice = rng.random_range(0..100);
    if dice < shape.delete_percent {
        return Intent::Delete;
    }
    if dice < 50 {
        return Intent::Get;
    }
    let is_repeated = rng.random_range(0..100) < shape.repeated_percent;
    let content = match contents.last() {
        Some(previous) if is_repeated => *previous,
        Some(_) | None => register.content(&contents.len().to_string()),
    };
    let is_conditional = rng.random_range(0..100) < shape.conditional_percent;
    let needs = match (is_conditional, contents.len()) {
        (false, _) => None,
        (true, known) if known == 0 || rng.random_bool(0.5) => Some(Constraint::Is(ABSENT)),
        (true, known) => {
            let newest = known.saturating_sub(3);
            Some(Constraint::Is(contents[rng.random_range(newest..known)]))
        }
    };
    contents.push(content);
    Intent::Put { content, needs }
}

/// Sets the answers that a correct register gives when the operations take effect in this order.
fn serve(register: &mut Register, intents: &[Intent], effects: &[(u64, usize)]) {
    let (mut holds, mut at) = (ABSENT, None);
    for (op, intent) in register.ops.iter_mut().zip(intents) {
        // An operation that never takes effect keeps its request.
        op.kind = match *intent {
            Intent::Put { content, needs } => OpKind::Write { content, needs },
            Intent::Delete => OpKind::Write { content: ABSENT, needs: None },
            Intent::Get => OpKind::Read(Constraint::Is(ABSENT)),
        };
    }
    for (position, (_, op)) in (1_u128..).zip(effects) {
        let recorded = &mut register.ops[*op];
        let is_unknown = recorded.is_unknown;
        match intents[*op] {
            Intent::Put { needs: Some(constraint), .. } if !constraint.holds(holds) => {
                if is_unknown {
                    continue;
                }
                recorded.kind = OpKind::Read(match (constraint, holds) {
                    (_, ABSENT) => Constraint::Is(ABSENT),
                    (
                        Constraint::Is(wanted)
                        | Constraint::Not(wanted)
                        | Constraint::IsOrAbsent(wanted),
                        _,
                    ) => Constraint::Not(wanted),
                });
            }
            Intent::Put { content, .. } => {
                (holds, at) = (content, Some(position));
                recorded.position = at.filter(|_| !is_unknown);
            }
            Intent::Delete => (holds, at) = (ABSENT, None),
            Intent::Get => {
                recorded.kind = OpKind::Read(Constraint::Is(holds));
                recorded.position = at;
            }
        }
    }
}
