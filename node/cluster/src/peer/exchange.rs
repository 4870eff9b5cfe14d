//! The client side of an exchange: one long-lived gRPC stream that multiplexes small, frequent calls to a node.
//!
//! A call uses the stream only while the stream is open. Otherwise the caller makes an ordinary call,
//! which also reports why a node is unreachable or refuses this one. Earlier releases have no exchange.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::exchange_answer::Answer;
use vaultaire_proto::wire::v1::exchange_call::Call;
use vaultaire_proto::wire::v1::exchange_client::ExchangeClient;

use super::MESSAGE_BYTES_MAX;
use crate::status;

/// The most calls that may await an answer. Further ones are made as ordinary calls.
pub const CALLS_MAX: usize = 256;

const OPEN_MAX: Duration = Duration::from_secs(5);
const OPENED_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Why a call has no answer.
#[derive(Debug)]
pub enum Unanswered {
    /// The call had no effect, and can be made as an ordinary one.
    NotMade,
    /// The call has failed like an ordinary one with this status.
    Failed(Status),
}

type ExchangeResult = Result<Answer, Unanswered>;

pub struct Exchange {
    channel: Channel,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// `None`: no stream is open or being opened.
    calls: Option<mpsc::Sender<wire::ExchangeCall>>,
    is_open: bool,
    attempted_at: Option<Instant>,
    next_id: u64,
    waiting: BTreeMap<u64, oneshot::Sender<ExchangeResult>>,
}

/// Forgets a call when its caller stops waiting.
struct Waiting<'a> {
    state: &'a Mutex<State>,
    id: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.state.lock().waiting.remove(&self.id);
    }
}

impl Drop for Exchange {
    /// The end of the calls ends the stream, and with it the task that reads the answers.
    fn drop(&mut self) {
        self.state.lock().calls = None;
    }
}

impl Exchange {
    pub fn new(channel: Channel) -> Self {
        Self { channel, state: Arc::default() }
    }

    /// Whether the stream is open. If not, this opens it in the background, with the metadata of `request`.
    pub fn ensure_open(&self, request: impl FnOnce() -> Request<()>) -> bool {
        let mut state = self.state.lock();
        let is_too_soon = || state.attempted_at.is_some_and(|at| at.elapsed() < OPENED_AGAIN_AFTER);
        if state.calls.is_some() || is_too_soon() {
            return state.is_open;
        }

        let (calls, queued) = mpsc::channel(CALLS_MAX);
        state.calls = Some(calls);
        state.attempted_at = Some(Instant::now());

        let request = request().map(|()| ReceiverStream::new(queued));
        tokio::spawn(run(self.channel.clone(), request, Arc::clone(&self.state)));
        false
    }

    pub async fn call(&self, call: Call, deadline: Duration) -> ExchangeResult {
        let (reply, answer) = oneshot::channel();
        let id = self.state.lock().send(call, reply).ok_or(Unanswered::NotMade)?;
        let _waiting = Waiting { state: &self.state, id };

        match timeout(deadline, answer).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(failed("the connection broke")),
            Err(_) => Err(failed("the node did not answer in time")),
        }
    }
}

impl State {
    fn send(&mut self, call: Call, reply: oneshot::Sender<ExchangeResult>) -> Option<u64> {
        if !self.is_open || self.waiting.len() >= CALLS_MAX {
            return None;
        }

        let id = self.next_id;
        self.calls.as_ref()?.try_send(wire::ExchangeCall { id, call: Some(call) }).ok()?;
        self.next_id += 1;
        self.waiting.insert(id, reply);
        Some(id)
    }
}

/// Opens a stream, and hands out its answers until it ends.
async fn run(
    channel: Channel,
    request: Request<ReceiverStream<wire::ExchangeCall>>,
    state: Arc<Mutex<State>>,
) {
    let is_closed_by_peer = read_answers(channel, request, &state).await.is_some();

    let unanswered = {
        let mut state = state.lock();
        state.is_open = false;
        state.calls = None;
        std::mem::take(&mut state.waiting)
    };

    // After any other end, the calls may have taken effect. Dropping their replies reports that.
    if is_closed_by_peer {
        for reply in unanswered.into_values() {
            drop(reply.send(Err(Unanswered::NotMade)));
        }
    }
}

/// `None`: the stream has broken, or could not be opened.
async fn read_answers(
    channel: Channel,
    request: Request<ReceiverStream<wire::ExchangeCall>>,
    state: &Mutex<State>,
) -> Option<()> {
    let mut client = ExchangeClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let mut answers = timeout(OPEN_MAX, client.calls(request)).await.ok()?.ok()?.into_inner();
    state.lock().is_open = true;

    loop {
        let wire::ExchangeAnswer { id, answer } = answers.message().await.ok()??;
        let outcome = match answer {
            Some(Answer::Closed(_)) => return Some(()),
            Some(Answer::Declined(_)) => Err(Unanswered::NotMade),
            Some(Answer::Failure(failure)) => Err(Unanswered::Failed(status::of_failure(failure))),
            Some(answer) => Ok(answer),
            None => Err(failed("the answer is of an unknown kind")),
        };

        let reply = state.lock().waiting.remove(&id);
        if let Some(reply) = reply {
            drop(reply.send(outcome));
        }
    }
}

fn failed(why: &str) -> Unanswered {
    Unanswered::Failed(status::exchange_failed(why))
}
