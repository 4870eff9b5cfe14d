//! Builds the reports that other nodes request from this one: its state, and hashes of its rows for comparing
//! replicas.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use rustix::fs::statvfs;
use vaultaire_proto::level::supported_command_level;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{Clock as _, GroupId, RequestId};
use vaultaire_storage::space::Space;

use crate::raft::directory::Directory;
use crate::runtime::clock::SystemClock;

/// Finds out what is wrong with this node.
pub trait SelfDiagnosis: Send + Sync + std::fmt::Debug {
    /// A report with only the problems and the redundancy filled in.
    fn report(&self) -> wire::DescribeResponse;
}

#[derive(Debug)]
pub struct NodeReporter {
    pub directory: Arc<Directory>,
    pub data_dir: PathBuf,
    pub started: Instant,
    /// Empty while the node starts.
    pub diagnosis: OnceLock<Arc<dyn SelfDiagnosis>>,
}

impl NodeReporter {
    /// The current state of this node. Disk sizes are zero if they cannot be read.
    pub fn report(&self) -> wire::DescribeResponse {
        let space = statvfs(&self.data_dir).map(Space::from).unwrap_or_default();
        let groups = self.directory.all().into_iter().map(|replica| {
            let metrics = replica.metrics();
            wire::GroupState {
                group: u32::from(metrics.group.0),
                term: metrics.term,
                leads: replica.leads(),
                applied: metrics.applied,
            }
        });
        wire::DescribeResponse {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            groups: groups.collect(),
            disk_free_bytes: space.free_bytes,
            disk_total_bytes: space.total_bytes,
            command_level: supported_command_level(),
            clock_ms: SystemClock.now().0,
            ..self.diagnosis.get().map(|node| node.report()).unwrap_or_default()
        }
    }

    /// The hash of this node's rows of a group, right after the log entry with this request id.
    /// `None` if there is no such group.
    pub fn digest(&self, group: GroupId, request: RequestId) -> Option<wire::GetDigestResponse> {
        let table = Arc::clone(&self.directory.get(group)?.table);
        let digest = table.digest_for(request).map(|digest| wire::RowsDigest {
            index: digest.index,
            hash: digest.hash.to_be_bytes().to_vec(),
            rows: digest.rows,
        });
        Some(wire::GetDigestResponse { digest })
    }
}
