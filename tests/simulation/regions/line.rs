//! The line from one region to the other. Requests overtake each other, get lost, or are carried out after
//! their sender has given up, and answers get lost.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use parking_lot::Mutex;
use tokio::time::sleep;
use vaultaire_proto::Catalog;
use vaultaire_proto::convert::Stored;
use vaultaire_proto::region::{PARAMETER, RegionAnswer, RegionCall, RegionRequest};
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::region::{Payload, Region, RegionError};

use super::site::SENDER;
use super::{NAMES, World};
use crate::dice::Dice;
use crate::s3::{self, Call};

#[derive(Debug)]
pub struct Line {
    dice: Dice,
    /// How many of 1,000 requests are lost, and how many answers.
    losses: Mutex<(u64, u64)>,
}

impl Line {
    pub fn new(dice: Dice) -> Self {
        Self { dice, losses: Mutex::default() }
    }

    pub fn set_losses(&self, requests_permille: u64, answers_permille: u64) {
        *self.losses.lock() = (requests_permille, answers_permille);
    }
}

/// The other region, as this one sees it.
pub struct Far {
    pub world: Arc<World>,
    pub from: usize,
}

impl std::fmt::Debug for Far {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "the line from {}", NAMES[self.from])
    }
}

impl Far {
    async fn carry(&self, query: String, body: Bytes) -> Result<RegionAnswer, RegionError> {
        let Line { dice, losses } = &self.world.lines[self.from];
        let (requests_permille, answers_permille) = *losses.lock();
        let lost = |what: &str| RegionError::Unreachable(what.to_owned());
        if dice.permille(requests_permille) {
            sleep(dice.ms(10, 500)).await;
            return Err(lost("the request is lost"));
        }
        let is_late = dice.permille(answers_permille / 2);
        let there = if is_late { dice.ms(500, 6000) } else { dice.ms(20, 120) };
        // A request goes on without its sender, but not without its receiver.
        let life = self.world.sites[1 - self.from].life();
        let service = life.service.clone();
        let answer = life.spawn(async move {
            sleep(there).await;
            Call { user: SENDER, method: "POST", path: "/", query: &query, body }
                .send(&service)
                .await
        });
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

#[async_trait]
impl Region for Far {
    async fn ask(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<RegionAnswer, RegionError> {
        let subject = subject(&request);
        let from = self.world.sites[self.from].life().rows.cluster().cluster;
        let message = RegionCall { from, request }.encode();
        let mut chunks =
            vec![Bytes::from([&(message.len() as u32).to_be_bytes()[..], &message].concat())];
        if let Some(Payload { stream, .. }) = payload {
            chunks.extend(stream.try_collect::<Vec<_>>().await.map_err(RegionError::Unreadable)?);
        }
        let answer = self
            .carry(format!("{PARAMETER}={}", s3::sha256(&message)), chunks.concat().into())
            .await;
        self.world.trace.add(format_args!("{} sends {subject}: {answer:?}", NAMES[self.from]));
        answer
    }

    async fn fetch(&self, _: RegionRequest) -> Result<ByteStream, RegionError> {
        unreachable!("a sender fetches nothing")
    }
}

fn subject(request: &RegionRequest) -> String {
    match request {
        RegionRequest::Offer { replicas, .. } => format!("an offer of {}", replicas.len()),
        RegionRequest::Put { replica, .. } => replica.entry.id().to_string(),
        RegionRequest::Begin { replica, .. } => format!("the start of {}", replica.entry.id()),
        RegionRequest::PutPart { version, .. } => format!("a part of {version}"),
        RegionRequest::Complete { replica, .. } => format!("the end of {}", replica.entry.id()),
        other => format!("{other:?}"),
    }
}
