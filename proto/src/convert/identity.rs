//! Converts changes of users, access keys and share links, and their revisions, to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::command::identity::{ChangeIdentity, IdentityChange};
use crate::row::identity::{ChangeRecord, Entity, KeyLimits, SsoAccount, SsoBinding};
use crate::row::share::ShareSettings;
use crate::time::TimeMs;
use crate::wire::v1 as wire;
use crate::wire::v1::change_identity::{self, Change as ChangeOneof};
use crate::wire::v1::entity::{self, Entity as EntityOneof};

record!(
    KeyLimits, "limits of a key", { policy }, renamed { expires: expires_ms },
    absent Some(Self::default())
);
record!(
    ShareSettings, "share settings", { is_disabled, lifetime_max_ms }, absent Some(Self::default())
);
record!(SsoAccount, "SSO account", { issuer, subject });
record!(SsoBinding, "SSO binding", { account, user });
tuple! {
    (String: access_key, TimeMs: at_ms) => wire::KeyUse, "use of a key";
}

choice!(
    Entity => EntityOneof in entity, "entity",
    units [Sharing],
    values {
        User in Named { name },
        UserPolicy in Named { name },
        UserGroups in Named { name },
        Group in Named { name },
        Role in Named { name },
        Key in Named { name },
        Bucket in Bucket { bucket },
        BucketPolicy in Named { name },
    },
);
wrapped!(Entity in wire::Entity, entity);
record!(
    ChangeRecord, "change record", { entity, revision },
    renamed {
        created: created_ms,
        changed: changed_ms,
        status_changed: status_changed_ms,
        deleted: deleted_ms
    }
);

choice!(
    IdentityChange => ChangeOneof in change_identity, "change of an identity",
    records {
        CreateUser { name, policy, groups, is_restricted },
        ImportUser { name, account, is_restricted, is_disabled },
        ImportRules { rules },
        ImportBucketPolicy { bucket, policy },
        SetUserStatus { user, is_disabled },
        DeleteUser { user },
        SetRestricted { user, is_restricted },
        LinkAccount { user, account },
        CreateKey { key },
        ReplaceKey { key },
        SetKeyStatus { access_key, is_inactive },
        CreateShare { share },
        RestoreShare { user, id },
        SetSharing { settings },
    },
);
embedded!(IdentityChange);
record!(
    ChangeIdentity, "change of an identity", { change, caller },
    renamed { origin_time: origin_time_ms }
);
