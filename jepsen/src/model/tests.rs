//! The whole path from a seed to a verdict: correct stores pass, and every bug is found.

use clap::ValueEnum;

use crate::checker::judge::{Judgement, Verdict};
use crate::simulate::{self, Args};
use crate::workload::script::Workload;

use super::*;

async fn judge(seed: u64, calls: u64, bug: Option<Bug>, workloads: &[Workload]) -> Judgement {
    let directory = tempfile::tempdir().unwrap();
    let (workloads, out) = (workloads.to_vec(), directory.path().to_owned());
    let args = Args { seed, bug, clients: 24, calls, workloads, out };
    simulate::record(&args).await.unwrap();
    crate::check::judge(directory.path(), 1_000_000).unwrap()
}

#[tokio::test(start_paused = true)]
async fn right_stores_pass() {
    for seed in 0..6 {
        let judgement = judge(seed, 400, None, &[]).await;
        assert_eq!(judgement.verdict, Verdict::Pass, "seed {seed}: {judgement}");
        assert!(judgement.operations > 8_000, "{judgement}");
        assert!(judgement.coverage.unknown > 50, "{judgement}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_bug_is_found() {
    for bug in Bug::value_variants() {
        let judgement = judge(1, 200, Some(*bug), &[]).await;
        assert_eq!(judgement.verdict, Verdict::Fail, "{bug:?}: {judgement}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_workload_finds_all_that_does_not_last() {
    let durable = [Workload::Durable];
    let right = judge(1, 150, None, &durable).await;
    assert_eq!(right.verdict, Verdict::Pass, "{right}");
    for bug in [Bug::LostWrite, Bug::ResurrectedDelete, Bug::NonAtomicCreate, Bug::TornList] {
        let judgement = judge(1, 150, Some(bug), &durable).await;
        assert_eq!(judgement.verdict, Verdict::Fail, "{bug:?}: {judgement}");
    }
}
