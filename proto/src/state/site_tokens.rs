//! Revokes site tokens, which admit a joining site, when their creator may have lost access. Join tokens of nodes do the same.
//! A token is an access key. Its description names the creator, because user IDs differ between sites.

use crate::command::Operation;
use crate::command::identity::IdentityChange;
use crate::level::EVALUATOR_LEVEL;
use crate::row::AccessKey;
use crate::row::audit::Attribution;
use crate::row::identity::Entity;
use crate::site::entry::INVITATION_USER;
use crate::site::membership::TOKEN_OF_UNKNOWN_CREATOR;
use crate::state::context::Context;
use crate::state::revision::{self, Event};
use crate::state::{cluster_status, key, rows};

fn description(creator: &str) -> String {
    format!("site token of {creator}")
}

/// Records who has created a token, if the applied command has created one.
pub(crate) fn note_creator(context: &mut Context<'_>, by: &Attribution, operation: &Operation) {
    let Operation::ChangeIdentity(command) = operation.innermost() else { return };
    let IdentityChange::CreateKey { key: new } = &command.change else { return };

    let is_token =
        rows::user::get(context.tables, new.user).is_ok_and(|one| one.name == INVITATION_USER);
    if !is_token || cluster_status::get(context.tables).command_level < EVALUATOR_LEVEL {
        return;
    }

    let Some(creator) = by.assumed_by.or(by.user) else { return };
    let is_enabled = !rows::user_rules::of(context.tables, creator).is_disabled;

    match rows::user::get(context.tables, creator) {
        Ok(creator) if is_enabled => {
            rows::update::<AccessKey>(context.tables, key::access_key(&new.access_key), |row| {
                row.description = description(&creator.name);
            });
        }
        // The user has lost its access since the call was authorized.
        Ok(_) | Err(_) => revoke(context, &new.access_key),
    }
}

pub(crate) fn revoke_those_of(context: &mut Context<'_>, creator: &str) {
    // Nodes of an older release keep the tokens, and all replicas must decide alike.
    if cluster_status::get(context.tables).command_level < EVALUATOR_LEVEL {
        return;
    }
    let Some(holder) = rows::user::by_name(context.tables, INVITATION_USER) else { return };

    for row in rows::access_key::of_user(context.tables, holder.id) {
        // This user may have created a token whose creator is unknown.
        if row.description == description(creator) || row.description == TOKEN_OF_UNKNOWN_CREATOR {
            revoke(context, &row.access_key);
        }
    }
}

fn revoke(context: &mut Context<'_>, token: &str) {
    context.tables.delete(&key::access_key(token));
    revision::note(context, Entity::Key(token.to_owned()), Event::Deleted);
}
