//! Starts a tier evacuation that the cluster runs as a stored operation, waits for it, writes its manifest file,
//! and then finishes it.

use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, Evacuation, EvacuationStage};

use super::manifest::{Manifest, Total};
use super::pages::Work;
use crate::output::print_note;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the manifest's totals, and the number of moved backups.
pub async fn evacuate(
    work: &mut Work,
    mut manifest: Manifest,
    restore_days: u32,
) -> Result<(Total, u64), Error> {
    let request = admin::StartEvacuationRequest {
        from: work.from.clone(),
        to: work.to.clone(),
        speed: work.speed.clone(),
        restore_days,
    };
    let evacuation = work.node.call(&request).await?;
    let id = evacuation.id;
    wait(work, evacuation).await?;

    let mut page_token = String::new();
    loop {
        let page = work.node.call(&admin::ListEvacuatedVersionsRequest { id, page_token }).await?;
        manifest.note_moved(&page.versions)?;

        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }

    // An interrupted command may have recorded versions as leaving.
    let left = manifest.take_left();
    work.move_all(&mut manifest, left).await?;
    work.bar.finish_and_clear();

    let total = manifest.finish()?;
    let finished = work.node.call(&admin::FinishEvacuationRequest { id }).await?;
    Ok((total, finished.moved_backups))
}

async fn wait(work: &mut Work, mut evacuation: Evacuation) -> Result<(), Error> {
    let request = admin::GetEvacuationRequest { id: evacuation.id };
    let moved_before = evacuation.moved_versions;
    let mut reported = String::new();

    loop {
        match evacuation.stage() {
            EvacuationStage::Restoring | EvacuationStage::Moving => {}
            EvacuationStage::AwaitingManifest => return Ok(()),
            EvacuationStage::Completed => {
                let why = "another command has finished the evacuation, and has its manifest";
                return Err(Error::Unmet(why.to_owned()));
            }
            EvacuationStage::Failed
            | EvacuationStage::Cancelled
            | EvacuationStage::Withdrawing
            | EvacuationStage::Unspecified => {
                return Err(Error::Unmet(evacuation.problem));
            }
        }

        work.bar.set_position(evacuation.moved_versions.saturating_sub(moved_before));
        if !evacuation.problem.is_empty() && evacuation.problem != reported {
            let note = format!("some versions cannot be moved yet: {}", evacuation.problem);
            work.bar.suspend(|| print_note(&note));
            reported = evacuation.problem;
        }

        tokio::time::sleep(POLL_INTERVAL).await;
        evacuation = work.node.call(&request).await?;
    }
}
