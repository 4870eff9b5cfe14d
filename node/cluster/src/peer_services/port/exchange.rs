//! The server side of an exchange: one long-lived gRPC stream that multiplexes a peer's small calls. Each call
//! runs in its own task, so a slow disk delays no other call.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::exchange_answer::{Answer, Closed, Declined, Failure};
use vaultaire_proto::wire::v1::exchange_call::Call;
use vaultaire_proto::wire::v1::exchange_server::Exchange;

use super::PeerHandler;
use crate::blobs::server::OwnBackends;
use crate::peer::exchange::CALLS_MAX;
use crate::peer::guard::{Caller, Guard};
use crate::status::{self, Reply};

/// Includes calls that their caller has given up. Further ones are declined.
const RUNNING_MAX: usize = 2 * CALLS_MAX;

/// No caller waits longer.
const CALL_MAX: Duration = Duration::from_secs(30);

type Answers = BoxStream<'static, Result<wire::ExchangeAnswer, Status>>;

#[derive(Clone, Debug)]
pub struct ExchangeHandler {
    pub calls: Arc<PeerHandler>,
    pub blobs: Arc<OwnBackends>,
    pub guard: Guard,
}

#[async_trait]
impl Exchange for ExchangeHandler {
    type CallsStream = Answers;

    async fn calls(&self, request: Request<Streaming<wire::ExchangeCall>>) -> Reply<Answers> {
        let caller = Caller::of(&request);
        let (sender, answers) = mpsc::channel(CALLS_MAX);
        tokio::spawn(Arc::new(self.clone()).read_calls(caller, request.into_inner(), sender));

        // The channel ends once every call that was read has its answer.
        let closed = wire::ExchangeAnswer { id: 0, answer: Some(Answer::Closed(Closed {})) };
        let answers = ReceiverStream::new(answers).chain(stream::iter([closed]));
        Ok(Response::new(answers.map(Ok).boxed()))
    }
}

impl ExchangeHandler {
    async fn read_calls(
        self: Arc<Self>,
        caller: Caller,
        calls: Streaming<wire::ExchangeCall>,
        answers: mpsc::Sender<wire::ExchangeAnswer>,
    ) {
        let running = Arc::new(Semaphore::new(RUNNING_MAX));
        let mut calls = Box::pin(calls.take_until(self.calls.stop.clone().cancelled_owned()));

        while let Some(Ok(wire::ExchangeCall { id, call })) = calls.next().await {
            // The caller then repeats the call as an ordinary one, and learns why it is refused.
            if !self.guard.still_admits(caller) {
                return;
            }

            let answer = match (call, Arc::clone(&running).try_acquire_owned()) {
                (Some(Call::Positions(_)), _) => {
                    Answer::Positions(self.calls.directory.positions())
                }
                (Some(call), Ok(place)) => {
                    let handler = Arc::clone(&self);
                    let answers = answers.clone();
                    tokio::spawn(async move {
                        let answer = Some(handler.answer_in_time(call).await);
                        drop(answers.send(wire::ExchangeAnswer { id, answer }).await);
                        drop(place);
                    });
                    continue;
                }
                (None, _) | (Some(_), Err(_)) => Answer::Declined(Declined {}),
            };

            if answers.send(wire::ExchangeAnswer { id, answer: Some(answer) }).await.is_err() {
                return;
            }
        }
    }

    async fn answer_in_time(&self, call: Call) -> Answer {
        let outcome = timeout(CALL_MAX, self.answer(call)).await;

        outcome.unwrap_or_else(|_| Err(status::call_timed_out())).unwrap_or_else(|status| {
            Answer::Failure(Failure {
                code: status.code().into(),
                message: status.message().to_owned(),
                details: status.details().to_vec(),
            })
        })
    }

    async fn answer(&self, call: Call) -> Result<Answer, Status> {
        Ok(match call {
            Call::Positions(_) => Answer::Positions(self.calls.directory.positions()),
            Call::Propose(request) => Answer::Proposed(self.calls.take_proposals(request).await?),
            Call::Put(request) => Answer::Stored(self.blobs.put_small(request).await?),
            Call::Get(request) => match self.blobs.get_small(request).await? {
                Some(blob) => Answer::Blob(blob),
                None => Answer::Declined(Declined {}),
            },
        })
    }
}
