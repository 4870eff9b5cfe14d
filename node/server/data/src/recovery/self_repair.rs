//! Repairs the journal (write-ahead log) and metadata tables of a starting node, if no data is lost by that. Otherwise
//! startup is refused, and both stay unchanged. The log mirror is a sole voter's second copy of its newest log entries.
//!
//! | Problem | Source of the new tables | The journal |
//! |---|---|---|
//! | Corrupt tables | The node's backups, its whole log, or another node | stays, with its votes and entries |
//! | The log mirror has more entries | The tables or the backups, and the mirror | stays |
//! | Corrupt journal of a sole voter | The same, if the mirror is complete | is replaced |
//!
//! A node with other voters never replaces its journal: it could vote twice in one term.

mod diagnosis;

use std::path::Path;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use vaultaire_cluster::data_dir::identity::{DataDir, Identity};
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::data_dir::{files, recovery_hints, replaced};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::gateway::roster;
use vaultaire_cluster::journal::disk::RealDisk;
use vaultaire_cluster::journal::handle::Journal;
use vaultaire_cluster::journal::{self, Options};
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer::{seeds, snapshots};
use vaultaire_cluster::raft::{agreement, rebuild};
use vaultaire_cluster::runtime::executor::{Executor, blocking};
use vaultaire_proto::NodeId;
use vaultaire_runtime::config::settings::Settings;

use self::diagnosis::{Diagnosis, purged_after};
use crate::backup::history::{self, Points};
use crate::recovery::rebuild::{Base, NewTables};
use crate::recovery::replay::Scope;
use crate::recovery::sources::Sources;

/// Each attempt reads a whole backup.
const BACKUPS_TRIED_MAX: usize = 6;

struct Repair<'start> {
    data_dir: &'start Path,
    node: NodeId,
    settings: &'start Settings,
    cipher: Arc<SecretCipher>,
    found: Diagnosis,
    /// The end of the log mirror, which the new tables must reach.
    mirror_end: Option<Points>,
}

/// Boxed, so that it is compiled here and not in the crate that awaits it.
pub fn run<'start>(
    data_dir: &'start DataDir,
    identity: &'start Identity,
    settings: &'start Settings,
) -> LocalBoxFuture<'start, Result<(), Error>> {
    Box::pin(async move {
        if data_dir.is_joining() || data_dir.succession()?.is_some() {
            return Ok(());
        }

        let cipher = Arc::new(SecretCipher::open(&settings.secrets_path())?);
        let path = data_dir.path().to_owned();
        let owner = identity.clone();
        let found = blocking(&Executor::Threads, move || Diagnosis::of(&path, &owner)).await?;
        if identity.joined && found.is_unused() {
            return Ok(());
        }

        let mirror_end = if found.has_other_voters() {
            None
        } else {
            found.newer_mirror(settings, &cipher).await
        };
        Repair {
            data_dir: data_dir.path(),
            node: identity.node(),
            settings,
            cipher,
            found,
            mirror_end,
        }
        .run()
        .await
    })
}

impl Repair<'_> {
    async fn run(self) -> Result<(), Error> {
        let problem = match (&self.found.journal, self.found.tables_problem(), &self.mirror_end) {
            (Ok(_), None, None) => return Ok(()),
            (Err(_), ..) if self.found.has_other_voters() => return self.found.journal.map(drop),
            (Err(_), ..) => "the journal is missing or corrupt".to_owned(),
            (Ok(_), Some(problem), _) => problem,
            (Ok(_), None, Some(_)) => {
                "the log mirror has entries that the journal lacks".to_owned()
            }
        };
        tracing::warn!(problem, "this node's metadata needs a repair");

        let new = match self.rebuild_from_backups().await {
            Some(new) => Some(new),
            None => self.rebuild_from_peers().await?,
        };
        let Some(new) = new else {
            self.found.journal?;
            return Err(Error::Engine {
                what: "this node's metadata is corrupt",
                why: format!(
                    "{problem}, and neither a backup nor another node could repair it. Nothing was \
                     changed, so start it again once all disks and nodes are available. During an upgrade, see \
                     \"Upgrades\" in the manual. If that fails, {}",
                    recovery_hints::RESTORE_OR_REJOIN
                ),
            });
        };

        self.commit(new).await?;
        tracing::warn!(
            problem,
            "this node's metadata was repaired; unless power failed, check its disk"
        );
        Ok(())
    }

    async fn rebuild_from_backups(&self) -> Option<NewTables> {
        // The disks have the newest backups, and cost nothing to read. Only a cloud can show that the
        // node has continued without its disks, which matters once the journal is lost.
        let mut backends = self.settings.backends.clone();
        if self.found.journal.is_ok() && backends.iter().any(|named| named.kind().is_of_node()) {
            backends.retain(|named| named.kind().is_of_node());
        }
        let sources = Sources::find(&backends, self.found.cluster).await;

        let mut backups = sources.backups();
        backups.retain(|backup| {
            backup.header.as_ref().is_some_and(|header| header.generation == self.found.generation)
        });
        let own = self.found.tables.is_ok().then_some(Base::OwnTables);
        let stored = backups.into_iter().take(BACKUPS_TRIED_MAX).map(Base::Stored);

        for base in own.into_iter().chain(stored).chain([Base::Empty]) {
            match self.try_base(base, &sources).await {
                Ok(new) => return Some(new),
                Err(error) => tracing::info!(%error, "an attempt to rebuild the tables has failed"),
            }
        }
        None
    }

    async fn try_base(&self, base: Base<'_>, sources: &Sources) -> Result<NewTables, Error> {
        let new = NewTables::create(self.data_dir, base, Some(&self.cipher)).await?;
        let outcome = new.replay(sources, Some(&self.cipher), Scope::All).await?;
        let points = history::of_tables(&new.tables)?;
        let fail = |why: &str| Err(Error::Problem(why.to_owned()));

        let mut is_sole_voter = true;
        for table in &new.tables {
            is_sole_voter &= agreement::voters(&table.meta_of(&table.view())?) == 1;
        }

        let Ok(journal) = &self.found.journal else {
            let mut own = self.found.tables.iter().flatten().zip(&points);
            if own.any(|(own, new)| own.meta.applied.unwrap_or_default().index > new.index) {
                return fail("the log mirror ends before this node's tables");
            }

            // The mirror may have moved to a disk that is missing now.
            let is_proven = outcome.from_log_mirror && sources.failures.is_empty() && is_sole_voter;
            return if is_proven { Ok(new) } else { fail("no complete log mirror was found") };
        };
        ensure_log_follows(journal, &points)?;

        if let Some(end) = &self.mirror_end {
            let is_reached = end.len() == points.len()
                && end.iter().zip(&points).all(|(end, new)| new.index >= end.index);
            if !is_reached || !is_sole_voter {
                return fail("the log mirror does not continue these tables");
            }
        }

        for (group, point) in (0..).zip(&points).filter(|(_, point)| point.index > 0) {
            let is_in_log = point.index <= journal.state(group).last.unwrap_or_default().index;
            let differs =
                history::in_log(journal, group, point.index).is_some_and(|logged| logged != *point);
            if differs || !(is_in_log || is_sole_voter) {
                return fail("the backups do not match the log");
            }
        }
        Ok(new)
    }

    async fn rebuild_from_peers(&self) -> Result<Option<NewTables>, Error> {
        let (Ok(journal), Some(peer), None) =
            (&self.found.journal, &self.settings.peer, &self.mirror_end)
        else {
            return Ok(None);
        };
        let Some(authority) = Authority::open(self.data_dir)? else { return Ok(None) };

        let cluster = self.found.cluster;
        let pool =
            PeerPool::new(cluster, self.node, Some(authority.credentials(cluster, self.node)?));
        pool.learn_generation(self.found.generation);
        pool.learn(roster::load(self.data_dir).unwrap_or_default(), Vec::new());
        seeds::look(&pool, &peer.seeds).await;

        for other in pool.others() {
            match self.try_peer(&pool, other, journal).await {
                Ok(new) => return Ok(Some(new)),
                Err(error) => {
                    tracing::warn!(node = %other, %error, "the tables could not be fetched")
                }
            }
        }
        Ok(None)
    }

    async fn try_peer(
        &self,
        pool: &PeerPool,
        other: NodeId,
        journal: &Journal,
    ) -> Result<NewTables, Error> {
        let mut new = NewTables::create(self.data_dir, Base::Empty, None).await?;
        snapshots::fetch(pool, other, Arc::clone(&new.tables[0])).await?;

        new.open_shards()?;
        for shard in &new.tables[1..] {
            snapshots::fetch(pool, other, Arc::clone(shard)).await?;
        }

        ensure_log_follows(journal, &history::of_tables(&new.tables)?)?;
        Ok(new)
    }

    /// Installs the new tables. A crash meanwhile leaves the journal or the tables missing, which the next start
    /// repairs.
    async fn commit(&self, new: NewTables) -> Result<(), Error> {
        let journal = self.data_dir.join("journal");
        let new_journal = self.found.journal.is_err().then(|| journal.with_extension("rebuilt"));
        if let Some(folder) = &new_journal {
            files::remove_dir(folder)?;
        }
        self.align_journal(new_journal.as_ref().unwrap_or(&journal), &new).await?;

        // A power failure can leave the mirror one batch ahead. The new tables then extend the former ones.
        let is_extended = new.header.is_none() && self.found.tables_problem().is_none();
        let former = self.data_dir.join("tables.former");
        files::remove_dir(&former)?;
        new.commit(self.found.cluster, || {
            if is_extended {
                files::rename(&self.data_dir.join("tables"), &former)
            } else {
                replaced::set_aside(self.data_dir, &["tables"])
            }
        })?;
        files::remove_dir(&former)?;

        let Some(new_journal) = new_journal else { return Ok(()) };
        replaced::set_aside(self.data_dir, &["journal"])?;
        files::rename(&new_journal, &journal)
    }

    async fn align_journal(&self, folder: &Path, new: &NewTables) -> Result<(), Error> {
        let options =
            Options::new(journal::Identity { cluster: self.found.cluster.0, node: self.node.0 });
        let opened = Journal::open(Arc::new(RealDisk), folder, options);
        let journal = Arc::new(opened.map_err(|error| Error::engine("the journal", error))?.0);

        for table in &new.tables {
            rebuild::align_log(&journal, table, self.node).await?;
        }
        Ok(())
    }
}

fn ensure_log_follows(journal: &Journal, points: &Points) -> Result<(), Error> {
    let applied = Vec::from_iter(points.iter().map(|point| point.index));
    purged_after(journal, &applied).map_or(Ok(()), |problem| Err(Error::Problem(problem)))
}
