//! Simulates whole clusters in one thread and in virtual time. All faults follow from a seed.
//!
//! **What is real:** three nodes with a control group and two shards each; openraft; the journal
//! and its recovery; the state machine; proposer, forwarding, barrier and catalog; snapshots, log
//! purges, membership and leadership changes; the collector, the sweeper and the other workers.
//! **What is simulated** is behind interfaces of `node`: files (`journal::disk::simulated`), rows
//! (`rows`), the network (`network`, at `peer::calls::Peers`), clocks, and the executor for
//! blocking work (`machine`). Bytes go to the storage crate's backend in memory, whose failures
//! also follow from the seed. fjall, gRPC and TLS are left out, and tested with real processes. Only
//! the writes of `forked` pass through the S3 layer; the other clients build their commands.
//!
//! **Why runs can be repeated.** Everything runs on a single-threaded runtime with paused time,
//! which advances to the next timer only when no task can continue. Three sources of randomness
//! remain, and all are removed in the product itself, so that the simulated code is the real one.
//! openraft uses `vaultaire_cluster::runtime::random`, which can be seeded per thread. tokio's `watch`
//! wakes receivers in random order, so openraft uses one that keeps their order
//! (`raft::runtime::watch`), and tables use `Notify`. Every `select!` that runs here is `biased`.
//! Seeding tokio itself (`rng_seed`) would need `--cfg tokio_unstable` for the whole build. turmoil
//! runs each node in a runtime of its own, without an order between nodes within a tick, and gRPC
//! would add the randomness of hyper and h2. So the network is simulated at the calls between nodes.
//! Tests compare the traces of repeated runs byte by byte.
//!
//! **Where to start:** `bootstrap` (the initial cluster), `run` (one run), `faults` and `votes`
//! (faults and changes), `client`, `upload`, `forked`, `reads` and `content` (the clients),
//! `history` and `linear` (their histories and the check), `audit` (the final checks),
//! `node` (a process and its end), `gateway` and `workers` (its work besides consensus),
//! `backup` (what outlives all nodes), `unattended` and `hardware` (disks and nodes fail without an operator),
//! `disaster` (what happens to whole machines and to stored data), `regions` (two clusters that
//! replicate), `sites` (three joined sites), `migration` (a cluster that owns the bucket of another), and
//! `front`, `line` and `s3` (the parts that these share).
//! The command `vaultaire-simulate` runs many seeds, a planted mistake, or one seed again with its trace.

#[macro_use]
mod repeated;

pub mod audit;
pub mod backup;
pub mod client;
pub mod content;
pub mod dice;
pub mod disaster;
pub mod faults;
mod forked;
pub mod bootstrap;
pub mod gateway;
pub mod hardware;
pub mod history;
mod line;
pub mod linear;
pub mod machine;
pub mod members;
pub mod network;
pub mod node;
pub mod operator;
pub mod reads;
pub mod regions;
mod migration;
mod front;
pub mod request_ids;
mod s3;
pub mod rows;
pub mod run;
mod sites;
pub mod trace;
mod unattended;
pub mod upload;
pub mod votes;
pub mod workers;
pub mod world;

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without IO needs nothing of the system")
}
