//! Stops a region from replicating after a long outage. The other regions' tombstones may have expired by then, so it
//! could bring back versions that they have removed. A failed attempt to reach a remote counts as being up, so the
//! region that stayed up continues to send.

use crate::response::Response;
use crate::row::link::{Contact, Presence};
use crate::state::context::Context;
use crate::state::{key, rows, upgrade};

/// The presence to record with an attempt to reach a remote.
pub(crate) fn after_attempt(context: &Context<'_>, remote: &str, former: Presence) -> Presence {
    if !upgrade::is_complete(context.tables) {
        return former;
    }

    let must_rejoin = former.was_absent(context.now)
        && rows::link::of_bucket(context.tables, None).iter().any(|link| link.has_reached(remote));
    Presence { tried_at: context.now, must_rejoin }
}

pub(crate) fn rejoin(context: &mut Context<'_>, remote: &str) -> Response {
    let presence = Presence { tried_at: context.now, must_rejoin: false };
    rows::update::<Contact>(context.tables, key::contact(remote), |contact| {
        contact.presence = presence;
    });
    Response::Done
}
