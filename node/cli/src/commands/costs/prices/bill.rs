//! `vaultaire costs prices bill`: computes what AWS would have charged for a disk backend that emulates an archive.

use std::io::ErrorKind;
use std::path::PathBuf;

use serde_json::{Map, Value};
use vaultaire_cluster::error::Error;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_storage::backends::trial_archive::{JOURNAL, bill};

use crate::output::{Output, dollars, table};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The `path` of a disk backend that sets `acts_as`.
    folder: PathBuf,
    /// The storage class to price it as, such as DEEP_ARCHIVE.
    #[arg(long)]
    tier: String,
    /// A built-in price book, or a file.
    #[arg(long, default_value = "builtin")]
    prices: String,
}

pub fn run(args: &Args, output: Output) -> Result<(), Error> {
    let book = crate::arguments::price_book::book(&args.prices)?;
    let tier = book.tier(&args.tier).and_then(|place| book.tiers.get(place)).ok_or_else(|| {
        let names: Vec<&str> = book.tiers.iter().map(|tier| tier.name.as_str()).collect();
        Error::Usage(format!("{} has no {}; it has {}", book.name, args.tier, names.join(", ")))
    })?;
    let journal = args.folder.join(JOURNAL);
    let account = bill::read(&journal, &book, tier).map_err(|error| match error.kind() {
        ErrorKind::NotFound => Error::Usage(format!(
            "{} has no {JOURNAL}: only disks with `acts_as` keep a bill",
            args.folder.display()
        )),
        _ => Error::file("read", &journal, error),
    })?;
    let now_s = u64::try_from(chrono::Utc::now().timestamp()).unwrap_or_default();
    let bill = account.until(now_s);
    let nano_usd = |amount: ExactAmount| {
        let rounded = book.rounded(amount).and_then(|amount| i64::try_from(amount.0).ok());
        rounded.ok_or_else(|| Error::Problem("the total is too large to represent".to_owned()))
    };
    let charges = [
        ("requests", bill.requests),
        ("storage", bill.storage),
        ("early_deletes", bill.early),
        ("restores", bill.restores),
        ("restored_copies", bill.copies),
        ("total", bill.total()),
    ];
    let mut values = Map::new();
    let mut rows = Vec::new();
    for (name, amount) in charges {
        let amount = nano_usd(amount)?;
        values.insert(format!("{name}_nano_usd"), Value::from(amount));
        rows.push(vec![name.replace('_', " "), dollars(amount)]);
    }
    output.print(&Value::Object(values), || table(&["ITEM", "CHARGED"], rows))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use vaultaire_learner::objects::history::TierStep;
    use vaultaire_learner::objects::history::{Life, Read};
    use vaultaire_learner::pricing;
    use vaultaire_learner::pricing::{Prices, Total};
    use vaultaire_proto::object::archived::RestoreSpeed;
    use vaultaire_proto::prices::calendar::{DAY_S, Ticks};
    use vaultaire_proto::prices::{Book, books};
    use vaultaire_proto::time::ManualClock;
    use vaultaire_proto::{BackendId, BackendKey, TimeMs};
    use vaultaire_storage::backend::{Backend, BlobAttributes, RestoreOrder, one_chunk_stream};
    use vaultaire_storage::backends::memory::Memory;
    use vaultaire_storage::backends::trial_archive::{TrialArchive, TrialOptions};

    use super::*;

    const BEGINS_S: u64 = 20_000 * DAY_S;
    const DAYS: u64 = 400;

    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    enum Event {
        Put,
        Read,
        Delete,
    }

    /// A blob that is written, read a few times, and deleted.
    fn random_life(object: u32, random: &mut StdRng) -> Life {
        let from_s = BEGINS_S + random.random_range(0..DAYS * DAY_S);
        let until_s = from_s + random.random_range(1..DAYS * DAY_S);
        let size_bytes = random.random_range(1..200_000);
        let mut times: Vec<u64> =
            (0..random.random_range(0..6)).map(|_| random.random_range(from_s..until_s)).collect();
        times.sort_unstable();
        times.dedup();
        let read = |at_s| Read::download(at_s, size_bytes, 1);
        let reads = times.into_iter().map(read).collect();
        Life { object, ..Life::lasting(size_bytes, (from_s, until_s), reads) }
    }

    /// What the ledger charges for objects that stay in one tier.
    fn ledger(book: &Book, tier: usize, lives: &[Life]) -> ExactAmount {
        let ticks = Ticks::new(book.month, BEGINS_S / DAY_S..BEGINS_S / DAY_S + 3 * DAYS);
        let mut total = Total { ticks: &ticks, amount: ExactAmount::ZERO };
        for life in lives {
            let cards = book.cards(life.size_bytes);
            let egress_byte = ExactAmount::ZERO;
            let prices = Prices { book, ticks: &ticks, cards: &cards, egress_byte };
            pricing::charge(prices, life, &[TierStep { at_s: life.from_s, tier }], &mut total);
        }
        total.amount
    }

    /// The same in an archive, which is asked for what has to be restored.
    async fn store(folder: &Path, lives: &[Life]) {
        let clock = Arc::new(ManualClock::new(TimeMs(BEGINS_S * 1000)));
        let options = TrialOptions {
            journal: folder.join(JOURNAL),
            delay: Duration::ZERO,
            clock: Arc::clone(&clock) as Arc<_>,
        };
        let archive = TrialArchive::open(Arc::new(Memory::new(BackendId(1), "deep")), options);
        let archive = archive.expect("an archive");
        let mut events = Vec::new();
        for life in lives {
            let reads = life.reads.iter().map(|read| (read.at_s, Event::Read, life));
            events.push((life.from_s, Event::Put, life));
            events.extend(reads);
            events.push((life.until_s, Event::Delete, life));
        }
        events.sort_by_key(|(at_s, event, life)| (*at_s, *event, life.object));
        let mut now_s = BEGINS_S;
        for (at_s, event, life) in events {
            clock.advance_ms((at_s - now_s) * 1000);
            now_s = at_s;
            let key = BackendKey::parse(&format!("w/{}", life.object)).expect("a key");
            match event {
                Event::Put => {
                    let bytes = vec![7; usize::try_from(life.size_bytes).expect("a size")];
                    let body = one_chunk_stream(Bytes::from(bytes));
                    let stored = archive.put(&key, &BlobAttributes::default(), None, body).await;
                    assert_eq!(stored.expect("a put").size_bytes, life.size_bytes);
                }
                Event::Read => {
                    if archive.get(&key, None).await.is_err() {
                        let until = TimeMs((now_s + DAY_S) * 1000);
                        let order = RestoreOrder { speed: RestoreSpeed::Standard, days: 1, until };
                        archive.restore(&key, order).await.expect("a restore");
                        archive.get(&key, None).await.expect("a readable blob");
                    }
                }
                Event::Delete => archive.delete(&key).await.expect("a delete"),
            }
        }
    }

    #[tokio::test]
    async fn an_archive_charges_what_the_ledger_does() {
        let book = books::builtin();
        for seed in 0..60 {
            let mut random = StdRng::seed_from_u64(seed);
            let lives: Vec<Life> = (0..12).map(|object| random_life(object, &mut random)).collect();
            let name = if seed % 2 == 0 { "GLACIER" } else { "DEEP_ARCHIVE" };
            let tier = book.tier(name).expect("a tier");
            let folder = tempfile::tempdir().expect("a folder");
            store(folder.path(), &lives).await;
            let account = bill::read(&folder.path().join(JOURNAL), &book, &book.tiers[tier]);
            let charged = account.expect("a bill").until(BEGINS_S + 3 * DAYS * DAY_S).total();
            assert!(charged > ExactAmount::ZERO);
            assert_eq!(charged, ledger(&book, tier, &lives), "seed {seed}, {name}: {lives:?}");
        }
    }
}
