//! The registers of all keys. Operations are recorded as they end, and two checkers judge each key
//! at the end.

use std::collections::BTreeMap;

use super::linearizable::{self, CONFIGURATIONS_MAX, Verdict};
use super::register::{ABSENT, Constraint, Content, NEVER_NS, Op, OpKind, Register, full_name};
use super::retries::Retries;
use super::{Violation, ViolationKind, explain, versions};
use crate::operation::{Answer, Bytes, Condition, End, Operation, ReadResult, Request};

#[derive(Debug, Default)]
pub struct Registers {
    pub keys: BTreeMap<String, Register>,
    /// The entity tag of each body that was sent.
    bodies: BTreeMap<u64, String>,
    /// For each completed upload and its body, the index among its key's operations.
    completes: BTreeMap<(String, u64), usize>,
    retries: Retries,
    violations: Vec<Violation>,
}

#[derive(Debug, Default)]
pub struct RegisterReport {
    pub violations: Vec<Violation>,
    /// Keys whose search gave up, with the reason.
    pub undecided: Vec<String>,
    pub keys: usize,
    pub ops: usize,
}

impl Registers {
    /// Registers a body before it is sent.
    pub fn declare(&mut self, bucket: &str, key: &str, number: u64, etag: &str) {
        let register = self.keys.entry(full_name(bucket, key)).or_default();
        let content = register.content(etag);
        register.set_name(content, format!("value {number}"));
        self.bodies.insert(number, etag.to_owned());
    }

    pub fn record(&mut self, operation: &Operation) {
        let name = full_name(&operation.call.bucket, &operation.call.key);
        if let End::Ok(answer) = &operation.end {
            self.violations.extend(self.check_bytes(&name, &operation.call.request, answer));
        }
        let register = self.keys.entry(name).or_default();
        let Some((kind, position)) = interpret(register, operation) else { return };
        let is_unknown = matches!(operation.end, End::Info(_));
        let Operation { process, start_ns, end_ns, .. } = *operation;
        let op = Op { process, start_ns, end_ns, is_unknown, kind, position };
        if let Request::Complete { upload, body, .. } = &operation.call.request
            && op.written().is_some()
        {
            // A repeated Complete is the same write, since an upload is completed once.
            let once = (upload.clone(), body.number);
            match self.completes.get(&once) {
                Some(at) => {
                    let first = &mut register.ops[*at];
                    first.start_ns = first.start_ns.min(start_ns);
                    first.end_ns = match (first.is_unknown, is_unknown) {
                        (true, true) => first.end_ns.max(end_ns),
                        (true, false) => end_ns,
                        (false, true) => first.end_ns,
                        (false, false) => first.end_ns.min(end_ns),
                    };
                    first.is_unknown &= is_unknown;
                    first.position = first.position.or(position);
                    return;
                }
                None => {
                    self.completes.insert(once, register.ops.len());
                }
            }
        }
        self.retries.record(operation, register.ops.len());
        register.ops.push(op);
    }

    /// Checks that the bytes and the entity tag belong to the same body.
    fn check_bytes(&self, name: &str, request: &Request, answer: &Answer) -> Option<Violation> {
        let wrong = |detail| Some(Violation::new(ViolationKind::WrongBytes, name, detail));
        match answer {
            Answer::Found(ReadResult { etag, bytes: Bytes::Body(number), .. })
                if self.bodies.get(number) != Some(etag) =>
            {
                wrong(format!("the bytes of value {number} came with etag {etag}"))
            }
            Answer::Found(ReadResult {
                etag,
                bytes: Bytes::Foreign { size_bytes, sha256 },
                ..
            }) => {
                let what = format!("{size_bytes} bytes with SHA-256 {sha256} and etag {etag}");
                wrong(format!("nobody sent what was read: {what}"))
            }
            Answer::Done(written) => {
                let (told, sent) = (written.etag.as_ref()?, request.body()?);
                if *told == sent.etag {
                    return None;
                }
                let number = sent.number;
                wrong(format!("value {number} of etag {} was acknowledged as {told}", sent.etag))
            }
            _ => None,
        }
    }

    /// Sets until when operations of unknown outcome may take effect, after all were recorded. An
    /// operation does not outlive the process that got it, so it has taken effect or never will
    /// when the next of these `starts` begins. An acknowledged retry ends it too. Without either,
    /// it may take effect at any time.
    pub fn set_deadlines(&mut self, starts: &[u64]) {
        for (name, register) in &mut self.keys {
            let ops = register.ops.iter_mut().enumerate();
            for (index, op) in ops.filter(|(_, op)| op.is_unknown) {
                let restart_ns = starts.iter().copied().find(|start_ns| *start_ns > op.end_ns);
                let retry_ns = self.retries.deadline_ns(name, index);
                op.end_ns = restart_ns.into_iter().chain(retry_ns).min().unwrap_or(NEVER_NS);
            }
        }
    }

    /// Checks every key by the log positions that the server reports, and by the search without
    /// them.
    pub fn check(self, configurations_max: usize) -> RegisterReport {
        let mut judged =
            RegisterReport { violations: self.violations, ..RegisterReport::default() };
        for (name, register) in self.keys.iter().filter(|(_, register)| !register.ops.is_empty()) {
            judged.keys += 1;
            judged.ops += register.ops.len();
            let found = versions::check(name, register);
            let is_right = found.is_empty();
            judged.violations.extend(found);
            match linearizable::check(&register.ops, configurations_max.min(CONFIGURATIONS_MAX)) {
                Verdict::Linearizable => {}
                Verdict::Violation => {
                    let (kind, detail) =
                        (ViolationKind::NotLinearizable, explain::counterexample(register));
                    judged.violations.push(Violation::new(kind, name, detail));
                }
                Verdict::Unknown(reason) if is_right => {
                    judged.undecided.push(format!("{name}: {reason:?}"));
                }
                Verdict::Unknown(_) => {}
            }
        }
        judged
    }
}

/// The effect of an operation on its key, or what it revealed, and the reported log position.
fn interpret(register: &mut Register, operation: &Operation) -> Option<(OpKind, Option<u128>)> {
    let request = &operation.call.request;
    match &operation.end {
        End::Ok(Answer::Done(written)) => {
            Some((write(register, request)?, position(written.position.as_deref())))
        }
        End::Ok(Answer::Found(seen)) => {
            let constraint = Constraint::Is(register.content(&seen.etag));
            Some((OpKind::Read(constraint), position(seen.position.as_deref())))
        }
        End::Ok(Answer::Missing) => Some((OpKind::Read(Constraint::Is(ABSENT)), None)),
        End::Ok(Answer::Listed { .. } | Answer::Started { .. } | Answer::Versions(_)) => None,
        End::Fail { status: 412, .. } => {
            Some((OpKind::Read(Constraint::Not(required_content(register, request)?)), None))
        }
        // S3's answer to a condition on an entity tag when the key does not exist.
        End::Fail { status: 404, code } if code == "NoSuchKey" => {
            required_content(register, request)
                .map(|_| (OpKind::Read(Constraint::Is(ABSENT)), None))
        }
        End::Fail { .. } => None,
        End::Info(_) => Some((write(register, request)?, None)),
    }
}

fn write(register: &mut Register, request: &Request) -> Option<OpKind> {
    let needs = required_content(register, request).map(match request {
        Request::Delete { .. } => Constraint::IsOrAbsent,
        _ => Constraint::Is,
    });
    let content = match request {
        Request::Put { body, .. } | Request::Complete { body, .. } => register.content(&body.etag),
        Request::Delete { .. } => ABSENT,
        _ => return None,
    };
    Some(OpKind::Write { content, needs })
}

/// The content that a conditional write required.
fn required_content(register: &mut Register, request: &Request) -> Option<Content> {
    match request {
        Request::Put { condition: Condition::Absent, .. } => Some(ABSENT),
        Request::Put { condition: Condition::Etag(etag), .. }
        | Request::Delete { etag: Some(etag) } => Some(register.content(etag)),
        _ => None,
    }
}

fn position(text: Option<&str>) -> Option<u128> {
    u128::from_str_radix(text?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::sample;
    use crate::operation::{Body, WriteResult};

    #[test]
    fn a_request_does_not_outlive_the_process_that_got_it() {
        let judge = |starts: &[u64]| {
            let mut registers = Registers::default();
            let body = Body { number: 1, etag: "x".to_owned() };
            let put = Request::Put { body, condition: Condition::None };
            for (start_ns, request, end) in [
                (10, Request::Delete { etag: None }, End::Info(String::new())),
                (100, put, End::Ok(Answer::Done(WriteResult::default()))),
                (200, Request::Get, End::Ok(Answer::Missing)),
            ] {
                registers.record(&sample::operation(start_ns, request, end));
            }
            registers.set_deadlines(starts);
            registers.check(CONFIGURATIONS_MAX).violations.len()
        };
        assert_eq!(judge(&[]), 0, "the delete may have come late");
        assert_eq!(judge(&[150]), 0);
        assert!(judge(&[50, 150]) > 0, "the object was lost");
    }
}
