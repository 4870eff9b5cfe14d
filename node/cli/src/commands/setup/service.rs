//! Decides whether the service must be started or restarted.

use std::path::Path;

use vaultaire_cluster::data_dir::discovery::Announcement;
use vaultaire_cluster::data_dir::identity;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use super::options::Options;
use crate::client::Target;
use crate::installation::CONFIG_FILE;
use crate::process::systemd;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    LeaveStopped,
    Start,
    /// The node runs with a former configuration.
    Restart,
    LeaveRunning,
}

impl Service {
    pub async fn choose(
        options: &Options,
        data_dir: &Path,
        has_changes: bool,
    ) -> Result<Self, Error> {
        if !identity::is_held(data_dir) {
            return Ok(if options.for_restore { Self::LeaveStopped } else { Self::Start });
        }
        if options.for_restore {
            let why = "the node runs: stop it with `systemctl stop vaultaire` before a restore";
            return Err(Error::Unmet(why.to_owned()));
        }

        // An operator may have edited a file, or an earlier run may have been interrupted.
        let modified =
            |file: &str| Path::new(file).metadata().and_then(|found| found.modified()).ok();
        let changed_at = modified(CONFIG_FILE).max(modified(systemd::DROP_IN));
        if !has_changes && changed_at <= Announcement::written_at(data_dir) {
            return Ok(Self::LeaveRunning);
        }

        ensure_quorum_stays(data_dir).await?;
        Ok(Self::Restart)
    }
}

/// Refuses a restart that would interrupt a cluster only because another voter is down.
async fn ensure_quorum_stays(data_dir: &Path) -> Result<(), Error> {
    // A node that cannot answer serves no clients, and the restart may be its remedy.
    let Ok(client) = Target::local(data_dir).connect().await else { return Ok(()) };
    let Ok(info) = client.call(admin::GetInfoRequest {}).await else { return Ok(()) };

    let is_voter = |node: &&admin::NodeInfo| {
        node.role() == admin::MemberRole::Voter && node.phase() == admin::MemberPhase::Member
    };
    let voters = Vec::from_iter(info.nodes.iter().filter(is_voter));
    let answering = voters.iter().filter(|node| node.error.is_empty()).count();
    let is_last_of_quorum = answering == voters.len() / 2 + 1;

    match voters.iter().find(|node| !node.error.is_empty()) {
        Some(down) if is_last_of_quorum => Err(Error::Unmet(format!(
            "this node must restart, but {} is down, so the cluster could lose its quorum. Start \
             that node first, or accept the outage with `systemctl stop vaultaire`. Then repeat the \
             command",
            down.node_name
        ))),
        Some(_) | None => Ok(()),
    }
}
