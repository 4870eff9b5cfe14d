//! Reads the response stream of `vaultaire verify`. If the command has started a verification that the cluster runs
//! as a stored operation, SIGINT and SIGTERM cancel it.

use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::admin::verify_response::Event;
use vaultaire_runtime::grpc::names::operation_of_verification;

use crate::applied;
use crate::client::{Target, refused};
use crate::output::{bare, print_note, time};

/// How many findings are listed; all are counted.
const FINDINGS_MAX: usize = 1000;

const CANCEL_MAX: Duration = Duration::from_secs(5);

pub struct CheckResult {
    pub summary: admin::VerifySummary,
    pub findings: Vec<admin::VerifyFinding>,
    /// Set only for a verification that another command has started.
    pub began_ms: Option<u64>,
}

pub async fn read(
    target: &Target,
    request: admin::VerifyRequest,
    mut show: impl FnMut(&admin::VerifyProgress),
) -> Result<CheckResult, Error> {
    let attaches = request.attach;
    let mut stream = target.connect().await?.call(request).await?;
    let mut findings = Vec::new();
    let mut stored: Option<admin::VerifyProgress> = None;

    loop {
        let response = stream.message().await.map_err(refused).inspect_err(|_| {
            if stored.is_some() && !attaches {
                print_note("`vaultaire verify --attach` shows whether the verification continues");
            }
        })?;
        let Some(response) = response else {
            return Err(Error::interrupted("the check ended before its summary; run it again"));
        };

        match response.event {
            Some(Event::Progress(progress)) => {
                if stored.is_none() {
                    stored = note_operation(target, progress, attaches)?;
                }
                show(&progress);
            }
            Some(Event::Finding(finding)) if findings.len() < FINDINGS_MAX => {
                findings.push(finding)
            }
            Some(Event::Finding(_)) | None => {}
            Some(Event::Summary(summary)) => {
                let began_ms = stored.filter(|_| attaches).map(|progress| progress.began_ms);
                return Ok(CheckResult { summary, findings, began_ms });
            }
        }
    }
}

/// Returns the progress if it belongs to a stored operation.
fn note_operation(
    target: &Target,
    progress: admin::VerifyProgress,
    attaches: bool,
) -> Result<Option<admin::VerifyProgress>, Error> {
    let name = operation_of_verification(progress.operation_id);

    match (progress.operation_id, attaches) {
        (0, false) => return Ok(None),
        (0, true) => {
            return Err(Error::Unmet(
                "this node stores no verifications: upgrade it first".to_owned(),
            ));
        }
        (_, true) => print_note(&format!("{} began at {}", bare(&name), time(progress.began_ms))),
        (_, false) => {
            let target = target.clone();
            applied::on_interruption(move || cancel(&target, &name));
        }
    }
    Ok(Some(progress))
}

/// The command's own runtime may be blocked, so this has another one.
fn cancel(target: &Target, name: &str) {
    let request = admin::CancelOperationRequest { name: name.to_owned() };
    let call = async { target.connect().await?.call(request).await };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime
        .map(|runtime| runtime.block_on(async { tokio::time::timeout(CANCEL_MAX, call).await }));

    if !matches!(outcome, Ok(Ok(Ok(_)))) {
        print_note(&format!(
            "the verification may continue: run `vaultaire operations cancel {}`",
            bare(name)
        ));
    }
}
