//! Faults that objects can be lost by: damage on disks, and what operators and owners let the server
//! move, drop or delete. They never overlap, since a server that has just checked a copy may rely on it
//! to drop another.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::OwnedMutexGuard;

use super::blobs::{DamagedBlobs, StoredBlobs};
use super::injector::{FaultInjector, RunContext};
use super::migration::SourceBucket;
use super::side_bucket::SideBucket;
use super::{DOOMED_NODE, Fault, Nemesis, lifecycle};
use crate::checker::Violation;
use crate::cluster::site::Site;
use crate::error::Error;

/// How long the server may take to drop surplus copies after a bucket wants fewer.
const DROPPED_MAX: Duration = Duration::from_secs(20);

/// How long a decision to drop a copy may still be carried out after a bucket wants more again. Other
/// faults stop a leader for up to 8 s.
const DECIDED_MAX: Duration = Duration::from_secs(10);

const POLL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct ObjectFaults<'a> {
    site: Arc<Site>,
    source_bucket: Option<&'a SourceBucket>,
    /// Held while there are single copies, so that no other fault takes a disk.
    change: Option<OwnedMutexGuard<()>>,
    pub damaged: DamagedBlobs,
    /// The objects that a lifecycle rule lets go while this fault lasts.
    tagged: Option<SideBucket>,
    /// Forbidden behaviour that was noticed on the way.
    pub violations: Vec<Violation>,
}

impl<'a> ObjectFaults<'a> {
    pub fn new(site: Arc<Site>, source_bucket: Option<&'a SourceBucket>) -> Self {
        Self {
            site,
            source_bucket,
            change: None,
            damaged: DamagedBlobs::default(),
            tagged: None,
            violations: Vec::new(),
        }
    }

    /// Damages copies. Returns false if some blobs have a single copy at the moment.
    async fn damage(&mut self, seed: u64) -> Result<bool, Error> {
        if !self.site.sole_copies().await.is_ok_and(|count| count == 0) {
            return Ok(false);
        }
        let stored = StoredBlobs::of(&self.site).await?;
        let damaged = stored.damage(DOOMED_NODE, &mut StdRng::seed_from_u64(seed))?;
        eprintln!("Damage: one of two copies of {} blobs", damaged.len());
        let is_done = !damaged.is_empty();
        self.damaged.0.extend(damaged);
        Ok(is_done)
    }

    /// Lets buckets want a single copy, and waits until the server has begun to drop the others.
    async fn want_fewer(&self) -> Result<(), Error> {
        self.site.set_copies(1).await?;
        let began = Instant::now();
        while !self.site.sole_copies().await.is_ok_and(|count| count > 0)
            && began.elapsed() < DROPPED_MAX
        {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}

impl FaultInjector for ObjectFaults<'_> {
    async fn inject(&mut self, fault: &Fault, ctx: &RunContext<'_>) -> Result<bool, Error> {
        match fault.nemesis {
            Nemesis::FewerCopies => {
                let Ok(change) = self.site.changes.clone().try_lock_owned() else {
                    return Ok(false);
                };
                self.change = Some(change);
                ctx.begin(fault)?;
                self.want_fewer().await?;
            }
            Nemesis::Drain => {
                if !self.site.set_drained(fault.node, true).await? {
                    return Ok(false);
                }
                ctx.begin(fault)?;
            }
            Nemesis::Evacuate => {
                if !self.site.send_to_cold().await {
                    return Ok(false);
                }
                ctx.begin(fault)?;
            }
            Nemesis::Retag => {
                let name = format!("tagged-{}", ctx.recorder.now_ns());
                match SideBucket::create(&self.site, name).await {
                    Ok(bucket) => {
                        // Some are missing if nodes are down.
                        let _ = bucket.put_all(0..lifecycle::OBJECTS).await;
                        self.tagged = Some(bucket);
                    }
                    Err(error) => {
                        eprintln!("{:?} could not be prepared: {error}", fault.nemesis);
                        return Ok(false);
                    }
                }
                ctx.begin(fault)?;
            }
            Nemesis::Migration => {
                let Some(source_bucket) = self.source_bucket else { return Ok(false) };
                ctx.begin(fault)?;
                source_bucket.take_over().await?;
            }
            _ => {
                if !self.damage(fault.seed).await? {
                    return Ok(false);
                }
                ctx.begin(fault)?;
            }
        }
        Ok(true)
    }

    async fn heal(&mut self, fault: &Fault) -> Result<(), Error> {
        match fault.nemesis {
            Nemesis::FewerCopies => {
                self.site.set_copies(0).await?;
                tokio::time::sleep(DECIDED_MAX).await;
                self.site.wait_until_copied().await?;
                self.change = None;
            }
            Nemesis::Drain => {
                self.site.set_drained(fault.node, false).await?;
            }
            Nemesis::Evacuate => self.site.evacuate_cold(fault.seed).await?,
            Nemesis::Retag => {
                let Some(tagged) = self.tagged.take() else { return Ok(()) };
                let (gone, kept) = tagged.keep_some().await?;
                eprintln!("Retag: {kept} objects were tagged anew, and {} are gone", gone.len());
                self.violations.extend(gone);
            }
            Nemesis::Migration => {
                let Some(source_bucket) = self.source_bucket else { return Ok(()) };
                self.violations.extend(source_bucket.give_back().await?);
            }
            _ => {}
        }
        Ok(())
    }
}
