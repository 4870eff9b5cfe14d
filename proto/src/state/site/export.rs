//! Converts a local user, key, group, role or bucket to the fields that site replication shares. The fields mean the
//! same at every site.

use crate::id::UserId;
use crate::name::BucketName;
use crate::object::guards::{Grantee, Permission};
use crate::policy::account;
use crate::row::identity::{Entity, KeyLimits, SsoAccount};
use crate::row::lifecycle::LifecycleRule;
use crate::row::role::{Role, TrustedTokens};
use crate::row::rules::{BucketRules, UserGroup};
use crate::row::{AccessKey, Bucket, BucketExtras, User};
use crate::site::entry::SiteEntry;
use crate::site::field::{self, Fields, SiteReference, SiteSecret};
use crate::site::membership::{KEY_PREFIX, is_local_user};
use crate::site::policy;
use crate::site::problem::QUARANTINE_GROUP;
use crate::site::subject::{Subject, SubjectKind};
use crate::state::key::{self, Prefix};
use crate::state::site::roles;
use crate::state::{revision, rows};
use crate::stored::Stored;
use crate::tables::Reader;

/// The field of a grant is named `grant/PERMISSION/GRANTEE`.
pub(super) const PERMISSIONS: [(Permission, &str); 5] = [
    (Permission::FullControl, "FULL_CONTROL"),
    (Permission::Read, "READ"),
    (Permission::Write, "WRITE"),
    (Permission::ReadAcl, "READ_ACP"),
    (Permission::WriteAcl, "WRITE_ACP"),
];

// No user's name contains a colon.
pub(super) const EVERYONE: &str = ":AllUsers";
pub(super) const SIGNERS: &str = ":AuthenticatedUsers";

/// None: the subject does not exist here, or is never shared. The entry supplies a bucket's options.
pub(super) fn fields(reader: &dyn Reader, entry: &SiteEntry) -> Option<Fields> {
    let name = entry.subject.name.as_str();
    match entry.subject.kind {
        SubjectKind::Member | SubjectKind::BlockedAccount => None,
        SubjectKind::Group => of_group(reader, name),
        SubjectKind::User => of_user(reader, name),
        SubjectKind::Key => of_key(reader, name),
        SubjectKind::Role => of_role(reader, name),
        SubjectKind::Bucket => of_bucket(reader, entry),
    }
}

pub(super) fn find_bucket(reader: &dyn Reader, name: &str) -> Option<Bucket> {
    rows::bucket::by_name(reader, &BucketName::parse_stored(name).ok()?)
}

fn of_group(reader: &dyn Reader, name: &str) -> Option<Fields> {
    let group: UserGroup =
        rows::get(reader, &key::user_group(name)).filter(|_| name != QUARANTINE_GROUP)?;
    let mut fields = Fields::default();
    fields.set(field::POLICY, of_identity(&group.policy).into_bytes());
    Some(fields)
}

fn of_user(reader: &dyn Reader, name: &str) -> Option<Fields> {
    let user = rows::user::by_name(reader, name).filter(|_| !is_local_user(name))?;
    let rules = rows::user_rules::of(reader, user.id);
    let record = revision::record(reader, &Entity::User(name.to_owned()));

    let mut fields = Fields::default();
    fields.set(field::POLICY, of_identity(&rules.policy).into_bytes());
    fields.set_flag(field::DISABLED, rules.is_disabled);
    fields.set_flag(field::RESTRICTED, rules.needs_grants());
    fields.set_row(field::QUOTA, &rules.quota);
    fields.set_number(field::SESSIONS_REVOKED, rules.sessions_revoked);
    fields.set_number(field::STATUS_CHANGED, record.map_or(0, |record| record.status_changed.0));
    let is_quarantine = |group: &String| group == QUARANTINE_GROUP;
    fields.set_flag(field::QUARANTINED, rules.groups.iter().any(is_quarantine));
    for group in rules.groups.iter().filter(|group| !is_quarantine(group)) {
        let epoch = epoch_of(reader, &SubjectKind::Group.named(group));
        fields.set_number(&format!("{}{group}", field::GROUP_PREFIX), epoch);
    }

    let account = SsoAccount { issuer: rules.sso_issuer, subject: rules.sso_subject };
    let account = if account.subject.is_empty() { Vec::new() } else { account.encode() };
    fields.set(field::ACCOUNT, account);
    Some(fields)
}

fn of_key(reader: &dyn Reader, id: &str) -> Option<Fields> {
    let row: AccessKey = rows::get(reader, &key::access_key(id))?;
    let owner = reference(reader, row.user).filter(|owner| !is_local_user(&owner.name))?;
    let limits = KeyLimits { policy: of_identity(&row.limits.policy), ..row.limits };
    let limits = AccessKey { limits, description: row.description, ..AccessKey::default() };

    let mut fields = Fields::default();
    fields.set_row(field::OWNER, &owner);
    fields.set_row(field::LIMITS, &limits);
    fields.set_row(
        field::SECRET,
        &SiteSecret { purpose: id.to_owned(), bytes: row.encrypted_secret },
    );
    fields.set_flag(field::DISABLED, row.is_inactive);
    fields.set_number(field::SESSIONS_REVOKED, row.sessions_revoked);
    Some(fields)
}

fn of_role(reader: &dyn Reader, name: &str) -> Option<Fields> {
    let role: Role = rows::get(reader, &key::role(name))?;
    let rules = rows::user_rules::of(reader, role.user);

    let mut fields = Fields::default();
    fields.set(field::POLICY, of_identity(&rules.policy).into_bytes());
    fields.set_number(field::DURATION, role.duration_max_s.into());
    fields.set_number(field::SESSIONS_REVOKED, rules.sessions_revoked);
    for user in &role.trusted_users {
        let epoch = epoch_of(reader, &SubjectKind::User.named(user));
        fields.set_number(&format!("{}{user}", field::TRUST_PREFIX), epoch);
    }

    let tokens = role.trusted_tokens.unwrap_or_default();
    let secret = if tokens.encrypted_token.is_empty() {
        SiteSecret::default()
    } else {
        SiteSecret { purpose: token_purpose(&tokens.issuer), bytes: tokens.encrypted_token.clone() }
    };
    fields.set_row(field::SECRET, &secret);
    fields.set_row(field::PROVIDER, &TrustedTokens { encrypted_token: Vec::new(), ..tokens });
    Some(fields)
}

/// The purpose string with which a node encrypts the bearer token of an identity provider.
pub(super) fn token_purpose(issuer: &str) -> String {
    format!("ticket/issuer/{issuer}")
}

/// An adopted bucket has no versions to replicate.
fn of_bucket(reader: &dyn Reader, entry: &SiteEntry) -> Option<Fields> {
    let row =
        find_bucket(reader, &entry.subject.name).filter(|row| row.rules.adoption.is_none())?;
    let extras = rows::bucket::extras(reader, row.id);
    let no_extras = BucketExtras::default;
    let no_rules = BucketRules::default();
    let rules = row.rules;

    let mut fields = Fields::default();
    let policy = policy::portable(&extras.policy, &|id| name_of_account(reader, id));
    fields.set(field::POLICY, policy.into_bytes());
    fields.set_row(field::OWNER, &reference(reader, row.owner)?);
    fields.set_row(field::OWNERSHIP, &BucketRules { ownership: rules.ownership, ..no_rules });
    fields.set_flag(field::ENCRYPTION, rules.encrypts);
    fields.set_flag(field::COMPRESSION, rules.compresses);
    fields.set_flag(field::LOCK, rules.lock.is_some());
    add_grants(reader, &extras, &mut fields);

    if entry.is_set(field::SHARES_EXPIRATION) {
        let lifecycle = extras.lifecycle.iter().filter_map(expiration_of).collect();
        fields.set_row(field::EXPIRATION, &BucketExtras { lifecycle, ..no_extras() });
    }
    if entry.is_set(field::SHARES_RETENTION) {
        let lock = rules.lock.filter(|lock| lock.retention.is_some());
        fields.set_row(field::RETENTION, &BucketRules { lock, ..no_rules });
    }

    let BucketExtras { cors, tags, public_access, quota, encryption, website, sharing, .. } =
        extras;
    fields.set_row(field::CORS, &BucketExtras { cors, ..no_extras() });
    fields.set_row(field::TAGS, &BucketExtras { tags, ..no_extras() });
    fields.set_row(field::PUBLIC_ACCESS, &BucketExtras { public_access, ..no_extras() });
    fields.set_row(field::ENCRYPTION_RULE, &BucketExtras { encryption, ..no_extras() });
    fields.set_row(field::WEBSITE, &BucketExtras { website, ..no_extras() });
    fields.set_row(field::QUOTA, &quota);
    fields.set_row(field::SHARING, &sharing);
    Some(fields)
}

fn add_grants(reader: &dyn Reader, extras: &BucketExtras, fields: &mut Fields) {
    fields.set_flag(field::HAS_ACL, extras.acl.is_some());
    for grant in extras.acl.iter().flat_map(|acl| &acl.grants) {
        let grantee = match grant.grantee {
            Grantee::Everyone => Some(SiteReference { name: EVERYONE.to_owned(), epoch: 0 }),
            Grantee::Signers => Some(SiteReference { name: SIGNERS.to_owned(), epoch: 0 }),
            Grantee::User(id) => reference(reader, id),
        };
        let permission = PERMISSIONS.iter().find(|(one, _)| *one == grant.permission);
        if let (Some(grantee), Some((_, permission))) = (grantee, permission) {
            let name = format!("{}{permission}/{}", field::GRANT_PREFIX, grantee.name);
            fields.set_number(&name, grantee.epoch);
        }
    }
}

/// A rule without its transitions, which name local tiers. None: it has no other action.
pub(super) fn expiration_of(rule: &LifecycleRule) -> Option<LifecycleRule> {
    let expires = rule.expire_days.is_some()
        || rule.expire_at.is_some()
        || rule.expires_markers
        || rule.noncurrent_days.is_some()
        || rule.upload_days.is_some();
    expires.then(|| LifecycleRule {
        transitions: Vec::new(),
        noncurrent_transitions: Vec::new(),
        archives_small: false,
        ..rule.clone()
    })
}

/// A policy without principals. It must not become empty, since that would lift a limit.
fn of_identity(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    policy::or_no_permissions(policy::portable(text, &|_| None))
}

fn name_of_account(reader: &dyn Reader, number: u64) -> Option<String> {
    if let Ok(user) = rows::user::get(reader, UserId(number)) {
        return Some(user.name);
    }

    // An account number is an ID that was cut to twelve digits.
    let users: Vec<User> = rows::all(reader, &key::all(Prefix::User));
    users.into_iter().find(|user| account(user.id.0) == account(number)).map(|user| user.name)
}

fn reference(reader: &dyn Reader, id: UserId) -> Option<SiteReference> {
    let name = rows::user::get(reader, id).ok()?.name;
    let epoch = match roles::of_user(reader, &name) {
        Some(role) => roles::epoch_of(reader, &role),
        None => epoch_of(reader, &SubjectKind::User.named(&name)),
    };
    Some(SiteReference { name, epoch })
}

/// A subject without an entry will get the first epoch.
pub(super) fn epoch_of(reader: &dyn Reader, subject: &Subject) -> u64 {
    rows::site::get(reader, subject).map_or(0, |entry| entry.local.epoch).max(1)
}

/// Whether this cluster has revoked a user, key or role that has no entry.
pub(super) fn was_deleted(reader: &dyn Reader, Subject { kind, name }: &Subject) -> bool {
    let entity = match kind {
        SubjectKind::User if !is_local_user(name) => Entity::User(name.clone()),
        SubjectKind::Key if !name.starts_with(KEY_PREFIX) => Entity::Key(name.clone()),
        SubjectKind::Role => Entity::Role(name.clone()),
        SubjectKind::User
        | SubjectKind::Key
        | SubjectKind::Member
        | SubjectKind::Group
        | SubjectKind::Bucket
        | SubjectKind::BlockedAccount => return false,
    };
    let is_deleted = revision::record(reader, &entity).is_some_and(|row| row.deleted.is_some());
    is_deleted && revision::of(reader, &entity) == 0
}
