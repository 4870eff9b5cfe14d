//! The line from one cluster to another. Requests overtake each other, get lost, or are carried out after
//! their sender has given up, and answers get lost.

use bytes::Bytes;
use futures::TryStreamExt;
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use vaultaire_proto::region::{PARAMETER, RegionAnswer, RegionCall};
use vaultaire_proto::stored::Stored;
use vaultaire_router::service::S3Service;
use vaultaire_storage::region::{Payload, RegionError};

use crate::dice::Dice;
use crate::s3::{self, Call};

#[derive(Debug)]
pub struct Line {
    dice: Dice,
    /// How many of 1,000 requests are lost, and how many answers.
    losses: Mutex<(u64, u64)>,
}

/// The S3 front end of a cluster, until that cluster ends.
#[derive(Clone)]
pub struct Receiver {
    pub service: S3Service,
    pub over: CancellationToken,
}

#[derive(Clone, Debug)]
pub struct Credentials {
    pub access_key: String,
    pub secret: String,
}

impl Line {
    pub fn new(dice: Dice) -> Self {
        Self { dice, losses: Mutex::default() }
    }

    pub fn set_losses(&self, requests_permille: u64, answers_permille: u64) {
        *self.losses.lock() = (requests_permille, answers_permille);
    }

    pub async fn ask(
        &self,
        receiver: Receiver,
        credentials: Credentials,
        call: RegionCall,
        payload: Option<Payload>,
    ) -> Result<RegionAnswer, RegionError> {
        let message = call.encode();
        let length = (message.len() as u32).to_be_bytes();
        let mut chunks = vec![Bytes::from([&length[..], &message].concat())];
        if let Some(Payload { stream, .. }) = payload {
            chunks.extend(stream.try_collect::<Vec<_>>().await.map_err(RegionError::Unreadable)?);
        }

        let query = format!("{PARAMETER}={}", s3::sha256(&message));
        self.carry(receiver, credentials, query, chunks.concat().into()).await
    }

    async fn carry(
        &self,
        Receiver { service, over }: Receiver,
        Credentials { access_key, secret }: Credentials,
        query: String,
        body: Bytes,
    ) -> Result<RegionAnswer, RegionError> {
        let dice = &self.dice;
        let (requests_permille, answers_permille) = *self.losses.lock();
        let lost = |what: &str| RegionError::Unreachable(what.to_owned());

        if dice.permille(requests_permille) {
            sleep(dice.ms(10, 500)).await;
            return Err(lost("the request is lost"));
        }

        let is_late = dice.permille(answers_permille / 2);
        let there = if is_late { dice.ms(500, 6000) } else { dice.ms(20, 120) };

        // A request goes on without its sender, but not without its receiver.
        let answer = tokio::spawn(over.run_until_cancelled_owned(async move {
            sleep(there).await;
            let call = Call { user: &access_key, method: "POST", path: "/", query: &query, body };
            call.send_with_secret(&service, &secret).await
        }));
        if is_late {
            sleep(dice.ms(10, 500)).await;
            return Err(lost("the request is late"));
        }

        let answer = answer.await.ok().flatten();
        sleep(dice.ms(20, 120)).await;
        let answer = answer.ok_or_else(|| lost("the region is down"))?;
        if dice.permille(answers_permille / 2) {
            return Err(lost("the answer is lost"));
        }

        if answer.status().is_success() {
            return RegionAnswer::decode(answer.body())
                .map_err(|error| RegionError::Garbled(error.to_string()));
        }
        let [code, message] =
            ["Code", "Message"].map(|name| s3::element(answer.body(), name).unwrap_or_default());
        Err(RegionError::Refused { code, message })
    }
}
