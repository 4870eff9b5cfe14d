//! Ends the sign-in codes and console sessions of an admin token that was replaced or deleted.
//!
//! They are valid on every node, but only one node knows their token. Their names therefore end with a
//! *label* of that node and token, and the node deletes those whose label is outdated.

use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::role::{self, Session};

use crate::sign_in;
use crate::users::{IdentityContext, directory};

pub const PAUSE: Duration = Duration::from_secs(1);

const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// A sign-in that was in progress during the first scan has ended by then.
const SECOND_SCAN_PAUSE: Duration = Duration::from_secs(60);

const FINGERPRINT_CHARS: usize = 16;

/// It also scans after a start, because the token may have changed while the node was stopped.
#[derive(Debug, Default)]
pub struct TokenWatch {
    label: String,
    next_scan: Option<Instant>,
    has_scanned: bool,
}

impl TokenWatch {
    pub async fn step(&mut self, ctx: &IdentityContext) {
        let label = current_label(ctx).await;
        if label != self.label {
            *self = Self { label, next_scan: Some(Instant::now()), has_scanned: false };
        }
        if self.next_scan.is_none_or(|due| due > Instant::now()) {
            return;
        }

        if let Err(error) = delete_outdated(ctx).await {
            tracing::info!(%error, "the sessions of former admin tokens could not be checked");
            self.next_scan = Some(Instant::now() + RETRY_PAUSE);
            return;
        }

        self.next_scan = (!self.has_scanned).then(|| Instant::now() + SECOND_SCAN_PAUSE);
        self.has_scanned = true;
    }
}

/// The label of the token as it was last read.
pub(super) fn label(ctx: &IdentityContext) -> String {
    let token = ctx.token.last_read();
    let fingerprint = token.map(|token| ctx.cipher.fingerprint(token.expose())).unwrap_or_default();
    format!("{}{fingerprint:.FINGERPRINT_CHARS$})", label_prefix(ctx))
}

/// Whether a session began with a former token of this node.
pub(super) async fn has_ended(ctx: &IdentityContext, session: &Session) -> bool {
    is_of_this_node(ctx, session) && !session.name.ends_with(&current_label(ctx).await)
}

async fn delete_outdated(ctx: &IdentityContext) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    if !queries::knows_roles(catalog).await? {
        return Ok(());
    }

    let is_outdated =
        |session: &Session| is_of_this_node(ctx, session) && !session.name.ends_with(&label(ctx));

    // A failure for one user must not leave the sessions of all later users valid.
    let mut outcome = Ok(());
    for user in directory::users(catalog).await? {
        if role::of_user(&user.name).is_none() {
            outcome = outcome.and(sign_in::delete_sessions(ctx, user.id, is_outdated).await);
        }
    }
    outcome
}

async fn current_label(ctx: &IdentityContext) -> String {
    // The former content applies while the disk fails, and admin calls report that.
    let _ = ctx.token.refresh().await;
    label(ctx)
}

fn is_of_this_node(ctx: &IdentityContext, session: &Session) -> bool {
    session.name.contains(&label_prefix(ctx))
}

/// No session name from STS contains a space.
fn label_prefix(ctx: &IdentityContext) -> String {
    format!(" (node {}, admin token ", ctx.node.0)
}
