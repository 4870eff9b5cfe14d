//! Adds millions of objects to the data directory of a stopped `vaultaire dev`, for benchmarks.
//!
//! The disk backend writes the packs, and the state machine makes the rows. HTTP, the log and
//! compactions are skipped, so the tables are like those of a node that has just received a snapshot.

mod rows;
mod shard;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::Parser;
use serde_json::{Value, json};
use vaultaire_benches::{Error, print_result};
use vaultaire_cluster::tables::Store;
use vaultaire_proto::state;
use vaultaire_proto::{BucketName, GroupId};
use vaultaire_storage::backends::disk::Disk;
use vaultaire_storage::backends::disk::settings::Settings;
use vaultaire_storage::identity::ExpectedIdentity;

use crate::shard::Job;

const TIER: &str = "hot";

#[derive(Debug, Parser)]
struct Args {
    #[arg(long)]
    data_dir: PathBuf,
    #[arg(long)]
    bucket: String,
    /// The number of the first object.
    #[arg(long, default_value_t = 0)]
    first: usize,
    /// The number of objects. Each needs about 700 bytes of memory while its shard is filled.
    #[arg(long)]
    keys: usize,
    #[arg(long)]
    size: usize,
}

fn main() -> ExitCode {
    print_result(fill(&Args::parse()))
}

fn fill(args: &Args) -> Result<Value, Error> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let tables = Store::open(&args.data_dir.join("tables"))?;

    let control = tables.table(GroupId::CONTROL)?.view();
    let cluster = state::cluster(&control).ok_or("the data directory has no cluster")?;
    let bucket = state::rows::bucket::by_name(&control, &BucketName::parse(&args.bucket)?);
    let backend = state::backend::all(&control).into_iter().find(|row| row.name == TIER);
    let backend = backend.ok_or("there is no backend named hot")?;

    let disk = runtime.block_on(Disk::open(Settings {
        id: backend.id,
        name: backend.name,
        path: args.data_dir.join("backends").join(TIER),
        cluster: cluster.cluster.to_string(),
        generation: cluster.generation,
        expect: ExpectedIdentity::Ours,
    }))?;

    let job = Job {
        bucket: bucket.ok_or("there is no such bucket")?,
        disk: disk.with_packs(Arc::new(AtomicBool::new(true))),
        numbers: args.first..args.first + args.keys,
        content: vec![b'v'; args.size].into(),
        cluster,
    };
    for group in (1..=job.cluster.shards).map(GroupId) {
        runtime.block_on(shard::fill(&job, tables.table(group)?.as_ref()))?;
    }

    tables.close();
    Ok(json!({ "objects": args.keys }))
}
