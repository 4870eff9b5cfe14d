//! Values that clients write as multipart uploads. Parts may be sent twice, in any order and
//! through different nodes. Completing the upload is the operation on the key.

use std::time::Duration;

use tokio::time::sleep;
use vaultaire_proto::catalog::{ListItem, ListUploads, ListedUpload};
use vaultaire_proto::command::{CompleteUpload, CreateUpload, ListedPart, PutPart, shard_of};
use vaultaire_proto::object::{Attributes, Blob};
use vaultaire_proto::{
    Answer, Catalog, Consistency, ObjectKey, Operation, Query, Rejection, Response, UploadId,
    UserId,
};

use super::bootstrap::{BUCKET, SHARDS, command};
use super::client::{AttemptResult, ClientTask, Clients, condition, target};
use super::content::{self, SentPart};
use super::dice::Dice;
use super::history::{Action, Event, Outcome, Value};
use super::node::RunningNode;

/// How often a part is sent twice with the same number but other bytes.
const DRAFTED_PERMILLE: u64 = 350;

/// How often to send an additional part that the upload does not list.
const UNLISTED_PERMILLE: u64 = 150;

/// How often a client abandons its upload, and how often it aborts it.
const LEFT_PERMILLE: u64 = 80;
const ABORTED_PERMILLE: u64 = 80;

/// How often a completed upload is completed or aborted again.
const AGAIN_PERMILLE: u64 = 250;

/// How often a client aborts a failed upload instead of leaving it behind.
const TIDY_PERMILLE: u64 = 700;

/// More uploads than a run begins.
const UPLOADS_MAX: usize = 10_000;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// An upload in progress, and the client that carries it out.
struct Upload<'a> {
    clients: &'a Clients,
    client: u64,
    key: &'a ObjectKey,
    id: UploadId,
    action: Action,
    value: Value,
    dice: &'a Dice,
}

impl Upload<'_> {
    async fn run(&self) {
        if !self.send_parts().await {
            return self.abandon().await;
        }
        if self.dice.permille(LEFT_PERMILLE) {
            return;
        }
        if self.dice.permille(ABORTED_PERMILLE) {
            self.attempt(ClientTask::Abort(self.id)).await;
            return;
        }
        match self.complete(self.action).await {
            Outcome::Done => self.ask_again().await,
            // What is refused leaves the upload as it was.
            Outcome::Refused if self.dice.permille(500) => {
                self.complete(Action::Put(self.value)).await;
            }
            Outcome::Refused => self.abandon().await,
            Outcome::Unknown | Outcome::Found(_) => {}
        }
    }

    async fn attempt(&self, task: ClientTask) -> AttemptResult {
        let (result, _) = self.clients.attempt(self.client, self.key, task, self.dice).await;
        result
    }

    /// Sends all parts. Returns whether all of them certainly exist, and no others can follow.
    async fn send_parts(&self) -> bool {
        let mut sent = Vec::new();
        for part in content::parts(self.value) {
            if self.dice.permille(DRAFTED_PERMILLE) {
                sent.push(part.draft());
            }
            sent.push(part);
            if self.dice.permille(UNLISTED_PERMILLE) {
                sent.push(part.beyond());
            }
        }
        if self.dice.permille(300) {
            // The sort is stable, so a part still comes after the other bytes with its number.
            sent.sort_by_key(|part| std::cmp::Reverse(part.number));
        }
        for part in sent {
            match self.attempt(ClientTask::Part(self.id, part)).await {
                AttemptResult::Outcome(Outcome::Done) => {}
                AttemptResult::Nothing if part.draft => {}
                AttemptResult::Outcome(_) | AttemptResult::Nothing => return false,
            }
        }
        true
    }

    async fn abandon(&self) {
        if self.dice.permille(TIDY_PERMILLE) {
            self.attempt(ClientTask::Abort(self.id)).await;
        }
    }

    /// Completes the upload. An unknown outcome is revealed by an abort, as nobody else ends it.
    async fn complete(&self, action: Action) -> Outcome {
        let Self { clients, client, key, .. } = *self;
        let began = clients.history.now();
        let outcome = match self.attempt(ClientTask::Complete(self.id, action)).await {
            AttemptResult::Nothing => return Outcome::Unknown,
            AttemptResult::Outcome(Outcome::Unknown) if self.dice.permille(TIDY_PERMILLE) => {
                match self.attempt(ClientTask::Abort(self.id)).await {
                    // The Complete had no effect, and will have none.
                    AttemptResult::Outcome(Outcome::Done) => return Outcome::Unknown,
                    AttemptResult::Outcome(Outcome::Refused) => Outcome::Done,
                    AttemptResult::Outcome(_) | AttemptResult::Nothing => Outcome::Unknown,
                }
            }
            AttemptResult::Outcome(outcome) => outcome,
        };
        clients.world.trace.add(format_args!("client {client} {action:?} {key} {outcome:?}"));
        let ended = (outcome != Outcome::Unknown).then(|| clients.history.now());
        clients.history.add(key, Event { client, action, outcome, began, ended });
        outcome
    }

    /// Repeats requests on a completed upload. A second Complete must succeed without changing
    /// anything, and an abort must find no upload.
    async fn ask_again(&self) {
        let (id, world) = (self.id, &self.clients.world);
        if self.dice.permille(AGAIN_PERMILLE) {
            let result = self.attempt(ClientTask::Complete(id, self.action)).await;
            if matches!(result, AttemptResult::Outcome(Outcome::Refused)) {
                world.fail(format!("{id:?} is complete and was refused the second time"));
            }
        }
        if self.dice.permille(AGAIN_PERMILLE) {
            let result = self.attempt(ClientTask::Abort(id)).await;
            if matches!(result, AttemptResult::Outcome(Outcome::Done)) {
                world.fail(format!("{id:?} is complete and was aborted"));
            }
        }
    }
}

impl Clients {
    pub(super) async fn upload(&self, client: u64, key: &ObjectKey, action: Action, dice: &Dice) {
        let (_, prepared) = self.attempt(client, key, ClientTask::Begin, dice).await;
        // Without an id, the upload may still have begun.
        if let Some(id) = prepared.and_then(|prepared| prepared.begun) {
            let value = action.value().expect("what is written in parts has a value");
            Upload { clients: self, client, key, id, action, value, dice }.run().await;
        }
    }

    /// Aborts some of the abandoned uploads. The others are left for the final checks.
    pub async fn abort_some(&self, dice: &Dice) {
        let left = loop {
            let ready = self.nodes.values().find_map(|node| node.ready());
            match uploads(ready.as_deref()).await {
                Some(left) => break left,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        for ListedUpload { key, id, .. } in left {
            if dice.permille(500) {
                self.abort_surely(&key, id, dice).await;
            }
        }
    }

    async fn abort_surely(&self, key: &ObjectKey, upload: UploadId, dice: &Dice) {
        let operation = Operation::AbortUpload { target: target(key), upload };
        let command = command(shard_of(BUCKET, key, SHARDS), dice.bytes(), operation);
        loop {
            if let Some(ready) = self.nodes.values().find_map(|node| node.ready())
                && let Ok(response) = ready.catalog.commit(command.clone()).await
            {
                // An earlier abort by the client may have come first.
                let ended = [Response::Done, Response::Rejected(Rejection::NoSuchUpload)];
                if !ended.contains(&response) {
                    self.world.fail(format!("the abort of {upload:?} was answered {response:?}"));
                }
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

pub async fn uploads(ready: Option<&RunningNode>) -> Option<Vec<ListedUpload>> {
    let list = ListUploads {
        bucket: BUCKET,
        prefix: String::new(),
        delimiter: String::new(),
        key_marker: String::new(),
        upload_marker: None,
        limit: UPLOADS_MAX,
    };
    let listed = ready?.catalog.query(Query::ListUploads(list), Consistency::Linearizable).await;
    let Ok(Answer::ListUploads(page)) = listed else { return None };
    let entry = |item| match item {
        ListItem::Entry(entry) => Some(entry),
        ListItem::Prefix(_) => None,
    };
    Some(page.items.into_iter().filter_map(entry).collect())
}

pub fn begin(key: &ObjectKey) -> Operation {
    Operation::CreateUpload(CreateUpload {
        target: target(key),
        owner: UserId(1),
        attributes: Attributes::default(),
        checksum: None,
        policy_facts: String::new(),
    })
}

/// The operation that records a part whose bytes are on the backends.
pub fn put_part(key: &ObjectKey, upload: UploadId, part: SentPart, blob: Blob) -> Operation {
    let (target, md5) = (target(key), part.md5());
    let number = part.number;
    Operation::PutPart(PutPart {
        target,
        upload,
        number,
        md5,
        checksum: None,
        blob,
        digest: md5,
        ignores_quota: false,
    })
}

pub fn complete(key: &ObjectKey, upload: UploadId, action: Action) -> Option<Operation> {
    let listed =
        |part: SentPart| ListedPart { number: part.number, md5: part.md5(), checksum: None };
    Some(Operation::CompleteUpload(CompleteUpload {
        target: target(key),
        upload,
        parts: content::parts(action.value()?).into_iter().map(listed).collect(),
        condition: condition(action),
        checksum: None,
        size_bytes: None,
    }))
}
