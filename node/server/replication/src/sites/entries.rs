//! Reads and changes this site's entries, which are the records of the users, keys, groups, roles, buckets and sites
//! that all sites share. Also decrypts their secrets for sending, and encrypts received ones.

use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::SITES_LEVEL;
use vaultaire_proto::row::identity::Entity;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::site::change::{SiteChange, SiteQuery};
use vaultaire_proto::site::entry::{LocalState, SiteEntry};
use vaultaire_proto::site::field::{self, SiteSecret};
use vaultaire_proto::site::membership::{JoinPhase, SiteMember, SiteMembership, SiteView};
use vaultaire_proto::site::subject::{Subject, SubjectKind};
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{Consistency, GroupId, Operation};

use crate::regions::ReplicationContext;

pub const FRESH: Consistency = Consistency::Linearizable;
pub const STALE: Consistency = Consistency::Stale;

/// Entries in one answer or command.
pub const PAGE: usize = 500;

/// A join compares all entries in memory.
pub const ENTRIES_MAX: usize = 1_000_000;

/// This cluster's site membership, and the list of all sites.
#[derive(Clone, Debug)]
pub struct Roster {
    pub membership: SiteMembership,
    /// The entries of all sites, including removed ones.
    pub entries: Vec<SiteEntry>,
}

impl Roster {
    /// None: this cluster is not a site.
    pub async fn read(
        ctx: &ReplicationContext,
        consistency: Consistency,
    ) -> Result<Option<Self>, Error> {
        if queries::cluster_status(ctx.proposer.catalog(), consistency).await?.command_level
            < SITES_LEVEL
        {
            return Ok(None);
        }

        let SiteView { membership, entries } = view(ctx, STALE, SiteQuery::Members).await?;
        Ok(membership.map(|membership| Self { membership, entries }))
    }

    pub async fn require(ctx: &ReplicationContext) -> Result<Self, Error> {
        Self::read(ctx, FRESH).await?.ok_or_else(|| {
            let advice = "run `vaultaire site token` on the first site, and `vaultaire site join` on the others";
            Error::Unmet(format!("this cluster is not a site: {advice}"))
        })
    }

    pub fn members(&self) -> impl Iterator<Item = SiteMember> {
        self.entries.iter().filter_map(SiteEntry::member)
    }

    pub fn peers(&self) -> impl Iterator<Item = SiteMember> {
        self.members().filter(|member| member.name != self.membership.name)
    }
}

pub async fn view(
    ctx: &ReplicationContext,
    consistency: Consistency,
    query: SiteQuery,
) -> Result<SiteView, Error> {
    Ok(queries::sites(ctx.proposer.catalog(), consistency, query).await?)
}

pub async fn find(
    ctx: &ReplicationContext,
    consistency: Consistency,
    subject: Subject,
) -> Result<Option<SiteEntry>, Error> {
    Ok(view(ctx, consistency, SiteQuery::Entry { subject }).await?.entries.pop())
}

/// All pages of a query, from the subject after `after` on.
pub async fn read_all(
    ctx: &ReplicationContext,
    after: Option<Subject>,
    query: fn(Option<Subject>) -> SiteQuery,
) -> Result<Vec<SiteEntry>, Error> {
    let mut all: Vec<SiteEntry> = Vec::new();
    while all.len() < ENTRIES_MAX {
        let last = all.last().map(|entry| entry.subject.clone()).or_else(|| after.clone());
        let page = view(ctx, FRESH, query(last)).await?.entries;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
    Err(too_many())
}

pub fn too_many() -> Error {
    Error::Unmet(format!("site replication supports {ENTRIES_MAX} identities and buckets at most"))
}

pub fn inventory(after: Option<Subject>) -> SiteQuery {
    SiteQuery::Inventory { after, limit: PAGE }
}

pub fn stored(after: Option<Subject>) -> SiteQuery {
    SiteQuery::Entries { after, limit: PAGE }
}

pub fn needing_attention(after: Option<Subject>) -> SiteQuery {
    SiteQuery::Attention { after, limit: PAGE }
}

/// The users, keys and roles that this cluster has deleted. Some may exist again.
pub async fn deleted(ctx: &ReplicationContext) -> Result<Vec<Subject>, Error> {
    let mut subjects = Vec::new();
    let mut after = None;
    while subjects.len() < ENTRIES_MAX {
        let page = queries::change_records(ctx.proposer.catalog(), FRESH, after, PAGE).await?;
        let Some(last) = page.last() else { return Ok(subjects) };
        after = Some(last.entity.clone());

        for record in page.into_iter().filter(|record| record.deleted.is_some()) {
            match record.entity {
                Entity::User(name) => subjects.push(SubjectKind::User.named(&name)),
                Entity::Key(id) => subjects.push(SubjectKind::Key.named(&id)),
                Entity::Role(name) => subjects.push(SubjectKind::Role.named(&name)),
                _ => {}
            }
        }
    }
    Err(too_many())
}

/// The SSO accounts of the users that this cluster has deleted.
pub async fn blocked_accounts(ctx: &ReplicationContext) -> Result<Vec<Subject>, Error> {
    let catalog = ctx.proposer.catalog();
    let mut blocked = Vec::new();
    let mut after = None;
    for _ in 0..ENTRIES_MAX / PAGE {
        let page = queries::sso_bindings(catalog, FRESH, after, PAGE).await?;
        let Some(last) = page.last() else { return Ok(blocked) };
        after = Some(last.account.clone());

        for binding in page {
            if queries::user(catalog, STALE, binding.user).await?.is_none() {
                blocked.push(Subject::of_account(&binding.account));
            }
        }
    }
    Err(too_many())
}

/// Commits a change. The cluster must already be a site, so that all its nodes support the command.
pub async fn commit(ctx: &ReplicationContext, change: SiteChange) -> Result<(), Error> {
    let operation = Operation::ChangeSites(change);
    ctx.proposer.commit_accepted("site replication", GroupId::CONTROL, operation).await?;
    Ok(())
}

/// Creates entries for all identities and buckets from before the join, which completes the join. It is idempotent.
pub async fn publish(ctx: &ReplicationContext) -> Result<(), Error> {
    let existing = read_all(ctx, None, inventory).await?;
    let mut subjects = deleted(ctx).await?;
    subjects.extend(blocked_accounts(ctx).await?);
    subjects.extend(existing.into_iter().map(|entry| entry.subject));

    for page in subjects.chunks(PAGE) {
        commit(ctx, SiteChange::Publish { subjects: page.to_vec() }).await?;
    }
    commit(ctx, SiteChange::Advance { phase: JoinPhase::Joined }).await
}

/// Pushes the buckets that a command has changed to the shards.
pub async fn settle_buckets(ctx: &ReplicationContext) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    for bucket in queries::unsettled_buckets(catalog, FRESH).await? {
        settle_bucket(catalog, bucket).await?;
    }
    Ok(())
}

/// The entry as another site receives it: with decrypted secrets, and without its local state.
pub fn opened(cipher: &SecretCipher, entry: SiteEntry) -> Result<SiteEntry, Error> {
    let unreadable =
        Error::Undecryptable { subject: entry.subject.to_string(), path: cipher.path().to_owned() };
    convert(entry, |secret| cipher.decrypt(&secret.purpose, &secret.bytes)).ok_or(unreadable)
}

/// An entry of another site, with its secrets encrypted by this cluster's key file.
pub fn encrypted(cipher: &SecretCipher, entry: SiteEntry) -> Result<SiteEntry, Error> {
    let malformed = Error::Unmet(format!("the entry of {} is malformed", entry.subject));
    convert(entry, |secret| Some(cipher.encrypt(&secret.purpose, &secret.bytes))).ok_or(malformed)
}

fn convert(
    mut entry: SiteEntry,
    conversion: impl Fn(&SiteSecret) -> Option<Vec<u8>>,
) -> Option<SiteEntry> {
    let registers = entry.registers.iter_mut().filter(|register| register.field == field::SECRET);
    for one in registers.flat_map(|register| &mut register.values) {
        if !one.value.is_empty() {
            let secret = SiteSecret::decode(&one.value).ok()?;
            one.value = SiteSecret { bytes: conversion(&secret)?, ..secret }.encode();
        }
    }
    Some(SiteEntry { local: LocalState::default(), ..entry })
}
