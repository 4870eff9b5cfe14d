//! The clients. Each sends its requests to random nodes and records the answers. A write of unknown
//! outcome is sometimes repeated as the same command, as nodes do, and still counts as one operation.
//! The retry of an S3 client is a new request: see `forked`, and parts that are sent again.

use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use vaultaire_proto::command::retries::RetryScope;
use vaultaire_proto::command::{
    DeleteMode, DeleteVersion, ETagCondition, PutVersion, Target, shard_of,
};
use vaultaire_proto::object::{Attributes, Blob};
use vaultaire_proto::{
    Catalog, CatalogError, Command, NodeId, ObjectKey, Operation, Preconditions, Rejection,
    Response, UploadId, UserId,
};

use super::bootstrap::{BUCKET, SHARDS, command};
use super::content::{self, SentPart};
use super::dice::Dice;
use super::gateway::WrittenBlob;
use super::history::{Action, Event, History, Outcome, Value};
use super::node::{Nodes, RunningNode};
use super::world::World;
use super::{operator, upload};

/// How many keys are in use at the same time.
const KEYS: u64 = 6;

/// Objects that are left alone for long enough to share packs.
const RESTING: &str = "resting";
const RESTING_KEYS: u64 = 6;

/// After how many operations a key is replaced, since the checker gets slower with each.
const OPERATIONS_PER_KEY: u64 = 48;

/// How often a write pauses between bytes and proposal. Its node may crash meanwhile.
const PAUSED_PERMILLE: u64 = 60;

/// How often a client retries so late that epochs were closed and swept meanwhile.
const OVERSLEPT_PERMILLE: u64 = 150;

/// How often a client repeats a command of unknown outcome at most.
const REPEATS_MAX: u64 = 3;

/// How long a client waits for a node at most, and for each of the many steps of an upload.
const ASKED_MS_MAX: u64 = 15_000;
const STEP_MS_MAX: u64 = 3000;

/// Additional attempts for the steps of an upload, since one lost part loses all of it.
const UPLOAD_PATIENCE: u64 = 3;

/// How often a client resends the bytes of a part of unknown outcome, instead of only the command.
const RESENT_PERMILLE: u64 = 300;

/// The state that all clients share.
pub struct Clients {
    pub world: Arc<World>,
    pub nodes: Nodes,
    pub history: History,
    /// How many of 1,000 values are written as multipart uploads.
    in_parts_permille: u64,
    keys: Mutex<Vec<(u64, u64)>>,
    pub(super) stop: CancellationToken,
}

/// A write that is ready to be proposed, also repeatedly. Its epoch stays open meanwhile.
pub(super) struct PreparedCommand {
    command: Command,
    written: Option<WrittenBlob>,
    /// The id of the upload that it created.
    pub(super) begun: Option<UploadId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientTask {
    Object(Action),
    Begin,
    Part(UploadId, SentPart),
    Complete(UploadId, Action),
    Abort(UploadId),
}

impl ClientTask {
    fn is_upload_step(self) -> bool {
        !matches!(self, Self::Object(_))
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum AttemptResult {
    Outcome(Outcome),
    /// The attempt had no effect.
    Nothing,
}

impl Clients {
    pub fn new(world: Arc<World>, nodes: Nodes, in_parts_permille: u64) -> Arc<Self> {
        Self::with_history(world, nodes, in_parts_permille, History::default(), 0)
    }

    /// Clients of a cluster that has objects already. Keys have generations, of which this is the first.
    pub fn with_history(
        world: Arc<World>,
        nodes: Nodes,
        in_parts_permille: u64,
        history: History,
        generation: u64,
    ) -> Arc<Self> {
        Arc::new(Self {
            in_parts_permille,
            world,
            nodes,
            history,
            keys: Mutex::new(vec![(generation, 0); KEYS as usize]),
            stop: CancellationToken::new(),
        })
    }

    /// Chooses one of the keys in use.
    fn key(&self, dice: &Dice) -> ObjectKey {
        let at = dice.below(KEYS) as usize;
        let (generation, used) = &mut self.keys.lock()[at];
        *used += 1;
        if *used > OPERATIONS_PER_KEY {
            (*generation, *used) = (*generation + 1, 1);
        }
        ObjectKey::parse(&format!("key-{at}-{generation}")).expect("a valid key")
    }

    pub async fn run(self: Arc<Self>, client: u64, dice: Dice) {
        while !self.stop.is_cancelled() {
            sleep(dice.ms(0, 120)).await;
            let key = self.key(&dice);
            let action = self.action(&key, &dice);
            match action.value().is_some_and(content::is_in_parts) {
                true => self.upload(client, &key, action, &dice).await,
                false => _ = self.operate(client, &key, action, &dice).await,
            }
        }
    }

    /// Writes objects, has them packed, and then reads one and deletes one now and then, so that packs shrink.
    pub async fn run_resting(self: Arc<Self>, first_client: u64, dice: Dice) {
        let keys: Vec<_> = (0..RESTING_KEYS)
            .map(|at| ObjectKey::parse(&format!("{RESTING}-{at}")).expect("a valid key"))
            .collect();
        let (clients, dice) = (&self, &dice);
        let writes = (first_client..).zip(&keys).map(|(client, key)| async move {
            while !clients.stop.is_cancelled()
                && !clients
                    .operate(client, key, Action::Put(clients.history.fresh_value()), dice)
                    .await
            {
                sleep(dice.ms(100, 400)).await;
            }
        });
        join_all(writes).await;
        while self
            .stop
            .run_until_cancelled(operator::send_prefix(&self.world, &self.nodes, dice, RESTING))
            .await
            .is_some()
        {
            sleep(dice.ms(1000, 2500)).await;
            for action in [Action::Read, Action::Delete] {
                self.operate(first_client, dice.pick(&keys), action, dice).await;
            }
        }
    }

    fn action(&self, key: &ObjectKey, dice: &Dice) -> Action {
        let value = || match (self.history.fresh_value(), dice.permille(self.in_parts_permille)) {
            (value, true) => content::in_parts(value),
            (value, false) => value,
        };
        match dice.below(100) {
            0..45 => Action::Read,
            45..70 => Action::Put(value()),
            70..80 => Action::Delete,
            80..90 => Action::Create(value()),
            _ => match self.history.seen(key) {
                Some(old) => Action::Swap { old, new: value() },
                None => Action::Create(value()),
            },
        }
    }

    /// Returns whether it has entered the history.
    pub(super) async fn operate(
        &self,
        client: u64,
        key: &ObjectKey,
        action: Action,
        dice: &Dice,
    ) -> bool {
        let began = self.history.now();
        let outcome = match self.attempt(client, key, ClientTask::Object(action), dice).await.0 {
            AttemptResult::Outcome(outcome) => outcome,
            AttemptResult::Nothing => return false,
        };
        self.world.trace.add(format_args!("client {client} {action:?} {key} {outcome:?}"));
        let unknown = outcome == Outcome::Unknown;
        if unknown && action == Action::Read {
            return false;
        }
        let ended = (!unknown).then(|| self.history.now());
        self.history.add(key, Event { client, action, outcome, began, ended });
        true
    }

    /// Tries nodes until one gives a definite result, or the client gives up.
    pub(super) async fn attempt(
        &self,
        client: u64,
        key: &ObjectKey,
        task: ClientTask,
        dice: &Dice,
    ) -> (AttemptResult, Option<PreparedCommand>) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let (mut prepared, mut unknown, mut request) = (None, false, dice.bytes());
        let mut has_abandoned_request = false;
        let mut attempts = 1 + dice.below(REPEATS_MAX + 1);
        if task.is_upload_step() {
            attempts += UPLOAD_PATIENCE;
        }
        let result = loop {
            let node = *dice.pick(&ids);
            self.world.trace.add(format_args!("client {client} {task:?} {key} at {node}"));
            let result = self.ask(node, key, task, request, &mut prepared, dice).await;
            attempts -= 1;
            unknown |= matches!(result, AttemptResult::Outcome(Outcome::Unknown));
            let definite =
                matches!(result, AttemptResult::Outcome(Outcome::Done | Outcome::Refused));
            // A retry is useful if the write may have happened, or belongs to an upload in
            // progress.
            let worthwhile = unknown || task.is_upload_step();
            if attempts == 0 || definite || !worthwhile || self.stop.is_cancelled() {
                break result;
            }
            // The bytes are sent again, in a new request. The former one may still take effect.
            if matches!(task, ClientTask::Part(..)) && (!unknown || dice.permille(RESENT_PERMILLE))
            {
                prepared = None;
                request = u128::from_be_bytes(request).wrapping_add(1).to_be_bytes();
                has_abandoned_request |= unknown;
            }
            let may_oversleep = unknown || !task.is_upload_step();
            let pause = match may_oversleep && dice.permille(OVERSLEPT_PERMILLE) {
                true => dice.ms(3000, 9000),
                false => dice.ms(10, 1500),
            };
            sleep(pause).await;
        };
        // An earlier attempt may still take effect, whatever the last one returned.
        let is_draft = matches!(task, ClientTask::Part(_, part) if part.draft);
        match result {
            AttemptResult::Nothing if unknown => {
                (AttemptResult::Outcome(Outcome::Unknown), prepared)
            }
            // It could replace the final bytes of this part.
            _ if has_abandoned_request && is_draft => {
                (AttemptResult::Outcome(Outcome::Unknown), prepared)
            }
            result => (result, prepared),
        }
    }

    async fn ask(
        &self,
        node: NodeId,
        key: &ObjectKey,
        task: ClientTask,
        request: [u8; 16],
        prepared: &mut Option<PreparedCommand>,
        dice: &Dice,
    ) -> AttemptResult {
        let Some(ready) = self.nodes[&node].ready() else {
            sleep(dice.ms(1, 30)).await;
            return AttemptResult::Nothing;
        };
        let asked = async {
            if task == ClientTask::Object(Action::Read) {
                return self.read(&ready, key).await;
            }
            if prepared.is_none() {
                *prepared = self.prepare(&ready, key, task, request).await;
                let has_bytes = prepared.as_ref().is_some_and(|it| it.written.is_some());
                let late = has_bytes || !task.is_upload_step();
                if late && dice.permille(PAUSED_PERMILLE) {
                    sleep(dice.ms(2000, 8000)).await;
                }
            }
            match prepared {
                Some(prepared) => self.write(&ready, task, prepared).await,
                None => AttemptResult::Nothing,
            }
        };
        let patience = if task.is_upload_step() { STEP_MS_MAX } else { ASKED_MS_MAX };
        let result = tokio::select! {
            biased;
            () = ready.over.cancelled() => None,
            () = self.stop.cancelled() => None,
            result = timeout(dice.ms(200, patience), asked) => result.ok(),
        };
        match result {
            Some(result) => result,
            // Before the proposal, nothing can have happened.
            None if prepared.is_none() => AttemptResult::Nothing,
            None => AttemptResult::Outcome(Outcome::Unknown),
        }
    }

    async fn write(
        &self,
        ready: &RunningNode,
        task: ClientTask,
        prepared: &mut PreparedCommand,
    ) -> AttemptResult {
        let aborts = matches!(task, ClientTask::Abort(_));
        AttemptResult::Outcome(match ready.catalog.commit(prepared.command.clone()).await {
            Ok(Response::Put(put)) => {
                // The next keys of this node tell how far the log was.
                ready.gateway.epochs.acknowledge(prepared.command.group, put.version.log_index());
                Outcome::Done
            }
            Ok(Response::Deleted(_) | Response::PartPut { .. }) => Outcome::Done,
            Ok(Response::UploadCreated { upload }) => {
                prepared.begun = Some(upload);
                Outcome::Done
            }
            Ok(Response::Done) if aborts => Outcome::Done,
            Ok(Response::Rejected(Rejection::NoSuchUpload)) if aborts => Outcome::Refused,
            Ok(Response::Rejected(Rejection::PreconditionFailed | Rejection::NoSuchKey)) => {
                Outcome::Refused
            }
            Ok(Response::Rejected(Rejection::EpochClosed)) => {
                if let Some(written) = &prepared.written {
                    ready.gateway.epochs.forget(&written.lease.key);
                }
                return AttemptResult::Nothing;
            }
            // One of its backends is drained, and this node does not know that yet.
            Ok(Response::Rejected(Rejection::StaleConfig)) => return AttemptResult::Nothing,
            // The command was applied before, and its response has expired after a jump of the clock.
            Ok(Response::Rejected(Rejection::Unknown)) if prepared.written.is_some() => {
                Outcome::Unknown
            }
            Ok(other) => {
                self.world.fail(format!("{task:?} was answered {other:?}"));
                Outcome::Unknown
            }
            Err(
                CatalogError::NoLeader { .. }
                | CatalogError::Busy { .. }
                | CatalogError::Unsupported
                | CatalogError::WrongAnswer { .. },
            ) => return AttemptResult::Nothing,
            Err(CatalogError::OutcomeUnknown { .. } | CatalogError::Stopped) => Outcome::Unknown,
        })
    }

    /// Prepares a write like a node does: the bytes come first.
    async fn prepare(
        &self,
        ready: &RunningNode,
        key: &ObjectKey,
        task: ClientTask,
        request: [u8; 16],
    ) -> Option<PreparedCommand> {
        let shard = shard_of(BUCKET, key, SHARDS);
        let write = async |value, bytes| ready.gateway.write(shard, value, bytes).await;
        let (operation, written) = match task {
            ClientTask::Object(Action::Delete) => {
                let (target, condition) = (target(key), Preconditions::default());
                let delete = DeleteVersion { target, owner: UserId(1), version: None, condition };
                (Operation::DeleteVersion { delete, mode: DeleteMode::Plain }, None)
            }
            ClientTask::Object(action) => {
                let value = action.value()?;
                let written = write(value, content::whole(value)).await?;
                (put(key, action, value, written.blob.clone()), Some(written))
            }
            ClientTask::Begin => (upload::begin(key), None),
            ClientTask::Part(upload, part) => {
                let written = write(part.value, part.bytes()).await?;
                (upload::put_part(key, upload, part, written.blob.clone()), Some(written))
            }
            ClientTask::Complete(upload, action) => (upload::complete(key, upload, action)?, None),
            ClientTask::Abort(upload) => {
                (Operation::AbortUpload { target: target(key), upload }, None)
            }
        };
        let operation = operation.with_retry_scope(RetryScope::Proposal { attempt: None });
        Some(PreparedCommand { command: command(shard, request, operation), written, begun: None })
    }

    /// Stops all clients. Requests in progress are abandoned, and their outcome is unknown.
    pub async fn abandon(&self, working: &mut JoinSet<()>) {
        self.stop.cancel();
        while let Some(ended) = working.join_next().await {
            if let Err(error) = ended {
                self.world.fail(format!("a client failed: {error}"));
            }
        }
    }
}

fn put(key: &ObjectKey, action: Action, value: Value, blob: Blob) -> Operation {
    Operation::PutVersion(PutVersion {
        target: target(key),
        owner: UserId(1),
        etag: content::etag(value),
        checksum: None,
        attributes: Attributes::default(),
        blob,
        condition: condition(action),
        digest: u128::from(value).to_be_bytes(),
    })
}

pub(super) fn condition(action: Action) -> Preconditions {
    match action {
        Action::Put(_) | Action::Delete | Action::Read => Preconditions::default(),
        Action::Create(_) => {
            Preconditions { if_none_match: Some(ETagCondition::Any), ..Preconditions::default() }
        }
        Action::Swap { old, .. } => {
            let if_match = Some(ETagCondition::ETag(content::etag(old)));
            Preconditions { if_match, ..Preconditions::default() }
        }
    }
}

pub(super) fn target(key: &ObjectKey) -> Target {
    Target { bucket: BUCKET, bucket_generation: 1, key: key.clone() }
}
