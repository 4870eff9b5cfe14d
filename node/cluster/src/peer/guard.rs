//! Checks calls from other nodes before any handler runs: the caller's certificate must prove that it is a
//! node of this cluster, and the call must be addressed to this node.

use std::sync::Arc;

use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use rustls_pki_types::{CertificateDer, ServerName};
use tonic::{Request, Status};
use vaultaire_proto::NodeId;
use vaultaire_proto::row::NodePhase;

use super::pool::PeerPool;
use super::{CLUSTER, FROM, GENERATION, TO, server_name};
use crate::exclusion::Exclusion;
use crate::status;

#[derive(Clone, Debug)]
pub struct Guard {
    pool: Arc<PeerPool>,
}

/// The node that has opened a stream, which [`Guard::check`] has admitted.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    node: NodeId,
    generation: u32,
}

impl Caller {
    pub fn of<T>(request: &Request<T>) -> Self {
        let node = NodeId(metadata_number(request, FROM).unwrap_or_default());
        Self { node, generation: generation(request) }
    }
}

impl Guard {
    /// The pool knows who this node is and who was removed.
    pub fn new(pool: Arc<PeerPool>) -> Self {
        Self { pool }
    }

    pub fn check(&self, request: Request<()>) -> Result<Request<()>, Status> {
        let refuse = |why: String| Err(status::foreign_peer(&why));
        let cluster = self.pool.cluster();
        let found = metadata_text(&request, CLUSTER).unwrap_or("none");
        if found != cluster.to_string() {
            return refuse(format!(
                "this is cluster {cluster}, and the call is for cluster {found}"
            ));
        }
        let (here, to) = (self.pool.node(), metadata_number(&request, TO));
        if to != Some(here.0) {
            let to = to.unwrap_or_default();
            return refuse(format!("this is node {here}, and the call is for node {to}"));
        }
        let Some(from) = metadata_number(&request, FROM).map(NodeId) else {
            return refuse("the call does not say which node it comes from".to_owned());
        };
        let proven = request
            .peer_certs()
            .and_then(|chain| chain.first().cloned())
            .is_some_and(|certificate| is_issued_to(&certificate, &server_name(cluster, from)));
        if !proven {
            return refuse(format!("the caller's certificate is not that of node {from}"));
        }
        let (ours, theirs) = (self.pool.generation(), generation(&request));
        if theirs < ours {
            return Err(status::of_exclusion(&Exclusion::fenced(ours, theirs)));
        }
        if theirs > ours {
            let fenced = Exclusion::fenced(theirs, ours);
            self.pool.stop_as_superseded(&fenced.message);
            return Err(status::of_exclusion(&Exclusion::peer_fenced(here, &fenced)));
        }
        if self.is_removed(from) {
            return Err(status::of_exclusion(&Exclusion::removed(from)));
        }
        Ok(request)
    }

    /// Repeats the checks whose results can change while a stream is open.
    pub fn still_admits(&self, caller: Caller) -> bool {
        caller.generation == self.pool.generation() && !self.is_removed(caller.node)
    }

    fn is_removed(&self, node: NodeId) -> bool {
        self.pool.row(node).is_some_and(|row| row.phase == NodePhase::Removed)
    }
}

fn generation<T>(request: &Request<T>) -> u32 {
    let told = metadata_number(request, GENERATION).map(u32::try_from);
    told.and_then(Result::ok).unwrap_or(1)
}

fn metadata_text<'request, T>(request: &'request Request<T>, name: &str) -> Option<&'request str> {
    request.metadata().get(name)?.to_str().ok()
}

fn metadata_number<T>(request: &Request<T>, name: &str) -> Option<u64> {
    metadata_text(request, name)?.parse().ok()
}

/// Whether a certificate is for this name. TLS has already checked that the authority signed it.
fn is_issued_to(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let (Ok(certificate), Ok(name)) =
        (ParsedCertificate::try_from(certificate), ServerName::try_from(name))
    else {
        return false;
    };
    verify_server_name(&certificate, &name).is_ok()
}
