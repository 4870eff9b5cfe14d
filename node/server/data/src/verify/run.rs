//! Runs one verification, and passes its events to the caller. A long one becomes a stored operation (a catalog row
//! with a checkpoint), and then continues even if its caller disconnects.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::row::stored_operation::{StoredOperationChange, StoredOperationKind};
use vaultaire_runtime::admin::verify_response::Event as Answer;
use vaultaire_runtime::admin::{
    VerifyCheckpoint, VerifyFinding, VerifyProgress, VerifyRequest, VerifyResponse, VerifySummary,
};
use vaultaire_runtime::grpc::method::encode;

use crate::stored_operations;
use crate::verify::messages::{self, DisplayNames};
use crate::verify::{Event, Options, Verifier, VerifyContext};

/// The pause before a checkpoint is saved. A shorter check adds nothing to the log.
const SAVE_PAUSE: Duration = Duration::from_secs(5);

/// The pause is longer for large checkpoints, so that they add no more than this to the log.
const SAVED_BYTES_PER_SECOND: u64 = 1024;

/// The size limit for stored findings. Later ones are only counted.
const FINDINGS_BYTES_MAX: usize = 64 * 1024;

pub type Caller = mpsc::Sender<Result<VerifyResponse, Error>>;

pub struct Run {
    ctx: Arc<VerifyContext>,
    options: Options,
    names: DisplayNames,
    /// Its findings are those before its position.
    checkpoint: VerifyCheckpoint,
    later_findings: Vec<VerifyFinding>,
    findings_bytes: usize,
    /// None: the check is not stored yet.
    id: Option<u32>,
    may_be_stored: bool,
    cancelled: CancellationToken,
    began: Instant,
    /// How long the check had run before the checkpoint from which this run resumed.
    earlier_ms: u64,
}

impl Run {
    pub async fn new(ctx: Arc<VerifyContext>, request: VerifyRequest) -> Result<Self, Error> {
        let generation = ctx.proposer.catalog().cluster().generation;
        let checkpoint =
            VerifyCheckpoint { request: Some(request), generation, ..VerifyCheckpoint::default() };

        Self::from_checkpoint(ctx, None, checkpoint).await
    }

    pub async fn from_checkpoint(
        ctx: Arc<VerifyContext>,
        id: Option<u32>,
        checkpoint: VerifyCheckpoint,
    ) -> Result<Self, Error> {
        let request = checkpoint.request.clone().unwrap_or_default();
        let options = messages::options(&ctx, &request).await?;

        // A disk may have come back on another node a moment ago.
        ctx.backend_sync.catch_up(&ctx.proposer).await?;
        let names = messages::display_names(&ctx).await?;

        // These searches keep more state than a checkpoint has.
        let is_search = request.unswept || request.relinks || request.restore_archived;
        let may_be_stored = request.outlasts_call
            && !is_search
            && stored_operations::are_supported(&ctx.proposer, Consistency::Stale).await?;

        Ok(Self {
            ctx,
            options,
            names,
            later_findings: Vec::new(),
            findings_bytes: checkpoint.findings.iter().map(|finding| encode(finding).len()).sum(),
            id,
            may_be_stored,
            cancelled: CancellationToken::new(),
            began: Instant::now(),
            earlier_ms: checkpoint.summary.unwrap_or_default().duration_ms,
            checkpoint,
        })
    }

    pub async fn serve(mut self, caller: Caller) -> Result<(), Error> {
        let outcome = self.check(Some(&caller)).await;

        if let Some(id) = self.id {
            end(&self.ctx, id, &outcome).await;
        }
        outcome
    }

    pub async fn resume(mut self, cancelled: CancellationToken) -> Result<(), Error> {
        self.cancelled = cancelled;
        self.check(None).await
    }

    async fn check(&mut self, caller: Option<&Caller>) -> Result<(), Error> {
        let (sender, mut events) = mpsc::channel(1);
        let verifier =
            Verifier::of_admin(&self.ctx, self.options, sender).continuing(&self.checkpoint)?;
        let cancelled = self.cancelled.clone();

        let checking = async {
            Box::pin(verifier.run()).await?;
            // The check has finished, but its last events are still to be handled.
            std::future::pending::<Result<Infallible, Error>>().await
        };
        tokio::select! {
            Err(error) = checking => Err(error),
            outcome = self.handle_all(&mut events, caller) => outcome,
            () = cancelled.cancelled() => Err(cancellation()),
        }
    }

    async fn handle_all(
        &mut self,
        events: &mut mpsc::Receiver<Result<Event, Error>>,
        caller: Option<&Caller>,
    ) -> Result<(), Error> {
        let mut save_at = Instant::now() + SAVE_PAUSE;

        loop {
            if Instant::now() >= save_at {
                let size_bytes = self.save(caller).await?;
                save_at = Instant::now()
                    + SAVE_PAUSE
                    + Duration::from_secs(size_bytes / SAVED_BYTES_PER_SECOND);
            }

            let Ok(event) = timeout_at(save_at, events.recv()).await else { continue };
            // The error of the check ends this future.
            let Some(event) = event else { return std::future::pending().await };

            match event? {
                Event::Progress(progress) => self.send_progress(caller, progress).await?,
                Event::Checkpoint(reached) => self.advance(*reached),
                Event::Finding(finding) => {
                    let finding = messages::finding_to_proto(finding, &self.names);
                    self.keep(&finding);
                    self.send(caller, Answer::Finding(finding)).await?;
                }
                Event::Summary(summary) => return self.complete(caller, summary).await,
            }
        }
    }

    fn keep(&mut self, finding: &VerifyFinding) {
        self.findings_bytes = self.findings_bytes.saturating_add(encode(finding).len());

        if self.findings_bytes <= FINDINGS_BYTES_MAX {
            self.later_findings.push(finding.clone());
        }
    }

    fn advance(&mut self, reached: VerifyCheckpoint) {
        let position = |one: &VerifyCheckpoint| {
            (one.progress.unwrap_or_default().phase, one.place, one.last_blob.clone())
        };
        if position(&reached) != position(&self.checkpoint) {
            self.checkpoint.attempts = 0;
        }

        self.checkpoint.progress = reached.progress;
        self.checkpoint.place = reached.place;
        self.checkpoint.last_blob = reached.last_blob;
        self.checkpoint.unchecked = reached.unchecked;
        self.note_results(reached.summary.unwrap_or_default());
    }

    fn note_results(&mut self, summary: VerifySummary) {
        let elapsed_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let duration_ms = self.earlier_ms.saturating_add(elapsed_ms);

        self.checkpoint.summary = Some(VerifySummary { duration_ms, ..summary });
        self.checkpoint.findings.append(&mut self.later_findings);
    }

    /// Saves a checkpoint, and returns its size. The check continues if the commit fails.
    async fn save(&mut self, caller: Option<&Caller>) -> Result<u64, Error> {
        let checkpoint = encode(&self.checkpoint).to_vec();
        let size_bytes = checkpoint.len() as u64;

        match self.id {
            Some(id) => {
                let save = StoredOperationChange::Save { checkpoint };
                match stored_operations::change(&self.ctx.proposer, id, save).await {
                    Ok(true) => {}
                    Ok(false) => return Err(cancellation()),
                    Err(error) => {
                        tracing::info!(%error, id, "the checkpoint of a verification was not saved")
                    }
                }
            }
            None if self.may_be_stored => self.begin(caller, checkpoint).await?,
            None => {}
        }
        Ok(size_bytes)
    }

    async fn begin(&mut self, caller: Option<&Caller>, checkpoint: Vec<u8>) -> Result<(), Error> {
        if caller.is_some_and(Caller::is_closed) {
            return Err(disconnection());
        }

        // The worker must know the check before it sees the row.
        let id = stored_operations::new_id();
        self.ctx.running.insert(id, self.cancelled.clone());
        self.id = Some(id);

        let kind = StoredOperationKind::Verification;
        let begin = StoredOperationChange::Begin { kind, node: self.ctx.node, checkpoint };
        let outcome = stored_operations::change(&self.ctx.proposer, id, begin).await;

        if !matches!(outcome, Ok(true)) {
            tracing::info!(?outcome, "a verification could not be stored, and ends with its call");
            self.id = None;
            self.may_be_stored = false;

            // The row may exist although its command has failed.
            end(&self.ctx, id, &Err(disconnection())).await;
        }
        self.send_progress(caller, self.checkpoint.progress.unwrap_or_default()).await
    }

    async fn complete(
        &mut self,
        caller: Option<&Caller>,
        summary: VerifySummary,
    ) -> Result<(), Error> {
        self.note_results(summary);

        let stored = match self.id {
            Some(id) => {
                let checkpoint = encode(&self.checkpoint).to_vec();
                let complete = StoredOperationChange::Complete { checkpoint };
                stored_operations::change(&self.ctx.proposer, id, complete).await.map(drop)
            }
            None => Ok(()),
        };
        if let Err(error) = stored {
            tracing::info!(%error, "the result of a verification was not saved, so its last part runs again");
        }

        self.send(caller, Answer::Summary(summary)).await
    }

    async fn send_progress(
        &self,
        caller: Option<&Caller>,
        progress: VerifyProgress,
    ) -> Result<(), Error> {
        let operation_id = self.id.unwrap_or_default();

        self.send(caller, Answer::Progress(VerifyProgress { operation_id, ..progress })).await
    }

    async fn send(&self, caller: Option<&Caller>, answer: Answer) -> Result<(), Error> {
        let Some(caller) = caller else { return Ok(()) };
        let sent = caller.send(Ok(VerifyResponse { event: Some(answer) })).await;

        if sent.is_err() && self.id.is_none() { Err(disconnection()) } else { Ok(()) }
    }
}

/// Stores a failure, unless the worker should continue the check once the metadata is available again.
pub async fn end(ctx: &VerifyContext, id: u32, outcome: &Result<(), Error>) {
    if let Err(error) = outcome
        && !matches!(error, Error::Catalog(_))
    {
        let fail = StoredOperationChange::Fail { failure: error.to_string() };
        if let Err(error) = stored_operations::change(&ctx.proposer, id, fail).await {
            tracing::info!(%error, id, "the failure of a verification was not saved");
        }
    }
    ctx.running.remove(id);
}

/// The error with which a cancelled verification ends.
pub fn cancellation() -> Error {
    Error::Unmet("the verification was cancelled".to_owned())
}

fn disconnection() -> Error {
    Error::Problem("the client of this check has disconnected".to_owned())
}
