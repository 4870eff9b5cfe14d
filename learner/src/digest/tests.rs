//! Compares digests with the logs that they are made of, and plans from both.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod adopted;

use std::collections::BTreeMap;
use std::fs;

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::{Book, books};
use xxhash_rust::xxh3::xxh3_64;

use super::events::{Event, Note};
use super::joined::{DigestedObjects, Join};
use super::own::OwnObjects;
use super::update::DigestUpdate;
use super::*;
use crate::live::day::{BucketRules, Day};
use crate::live::savings::Savings;
use crate::live::tests::{END_S, Planned, day, made_up, planned, watched};
use crate::logs::csv::HEADER;
use crate::objects::history::{self, TierStep};
use crate::stock::{Stock, StockSorter, StockedObject};
use crate::tests::read_text;
use crate::traces::options::START_S;

const SECRET: &[u8] = b"secret";

/// The lines and the notes of each day.
type Days = BTreeMap<String, (String, Vec<NoteLine>)>;
type NoteLine = (u64, String, String, Note);

fn day_name(at_s: u64) -> String {
    format!("{:06}", at_s / DAY_S)
}

fn by_day(lines: &str, notes: Vec<NoteLine>) -> Days {
    let mut days = Days::new();
    for line in lines.lines() {
        if let Ok(at_s) = line.split(',').next().unwrap().parse() {
            days.entry(day_name(at_s)).or_default().0 += &format!("{line}\n");
        }
    }
    notes.into_iter().for_each(|note| days.entry(day_name(note.0)).or_default().1.push(note));
    days
}

/// The next digest, and how many days were read for it.
fn update(former: Option<Digest>, days: &Days, path: Option<&Path>) -> (Digest, usize) {
    let sources =
        days.iter().map(|(name, day)| (name.clone(), xxh3_64(format!("{day:?}").as_bytes())));
    let (mut update, mut read) = (DigestUpdate::new(former, sources.collect()), 0);
    for (name, (lines, notes)) in days {
        let Some(source) = update.wants(name) else { continue };
        assert!(
            update.add_log(source, format!("{HEADER}\n{lines}").into_bytes(), |_| true).unwrap()
        );
        for (at_s, bucket, key, note) in notes {
            update.add_note(source, (*at_s, bucket, key), note.clone()).unwrap();
        }
        read += 1;
    }
    (update.finish(path, SECRET).unwrap(), read)
}

fn content(digest: &Digest) -> Vec<(String, Box<str>, Vec<Event>)> {
    let of_bucket = |bucket: &str| {
        let entries = digest.entries(bucket).records().map(Result::unwrap);
        entries
            .map(|entry| (bucket.to_owned(), entry.key.clone(), entry.events().unwrap()))
            .collect::<Vec<_>>()
    };
    digest.buckets().flat_map(of_bucket).collect()
}

fn stock(objects: impl IntoIterator<Item = StockedObject>) -> Stock {
    let mut sorter = StockSorter::default();
    objects.into_iter().for_each(|object| sorter.add(object).unwrap());
    sorter.finish().unwrap()
}

fn own_objects<'a>(
    (digest, stock): (&Digest, &'a Stock),
    buckets: &[String],
    book: &'a Book,
) -> DigestedObjects<'a, OwnObjects<'a>> {
    let times = buckets.iter().filter_map(|bucket| digest.times_s(bucket));
    let times_s = times.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1))).unwrap();
    let entries = buckets.iter().map(|bucket| vec![digest.entries(bucket)]).collect();
    DigestedObjects {
        join: Join { buckets: buckets.to_vec(), entries, stock },
        interpreter: OwnObjects {
            book,
            tiers: &[],
            times_s,
            created_s: vec![0; buckets.len()],
            inferred: Default::default(),
        },
    }
}

#[test]
fn an_updated_digest_equals_one_made_anew_and_reads_only_what_has_changed() {
    let all = by_day(&made_up(), Vec::new());
    let mut kept: Option<Digest> = None;
    for night in 3..40_usize {
        // The log keeps twenty days, and the last one is not complete yet.
        let known = all.iter().take(night).skip(night.saturating_sub(20));
        let mut days: Days = known.map(|(name, day)| (name.clone(), day.clone())).collect();
        let last = &mut days.values_mut().next_back().unwrap().0;
        *last = last.lines().step_by(2).map(|line| format!("{line}\n")).collect();
        let had_one = kept.is_some();
        let (digest, read) = update(kept.take(), &days, None);
        assert!(!had_one || read <= 2, "{read}");
        let anew = update(None, &days, None).0;
        assert_eq!(content(&digest), content(&anew), "night {night}");
        assert!(digest.buckets().all(|bucket| digest.times_s(bucket) == anew.times_s(bucket)));
        kept = Some(digest);
    }
}

#[test]
fn a_file_that_is_not_what_was_written_is_no_digest_and_none_shows_a_name() {
    let folder = tempfile::tempdir().unwrap();
    let (path, days) = (folder.path().join("digest"), by_day(&made_up(), Vec::new()));
    let written = content(&update(None, &days, Some(&path)).0);
    assert_eq!(content(&Digest::open(&path, SECRET).unwrap()), written);
    assert_eq!(update(Digest::open(&path, SECRET), &days, Some(&path)).1, 0);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    assert!(Digest::open(&path, b"another secret").is_none());
    let (whole, key) = (fs::read(&path).unwrap(), written[0].1.as_bytes());
    assert!(!whole.windows(key.len()).any(|bytes| bytes == key));
    let frames = (32..whole.len()).step_by(FRAME_BYTES + 16);
    for place in (0..whole.len()).step_by(whole.len() / 50).chain(frames) {
        let mut flipped = whole.clone();
        flipped[place] ^= 4;
        for damaged in [&flipped[..], &whole[..place]] {
            fs::write(&path, damaged).unwrap();
            assert!(Digest::open(&path, SECRET).is_none(), "{place}");
        }
    }
}

/// Every third object moves at some noon, and one is read more often in a day than an access can count.
#[test]
fn a_plan_from_a_digest_is_that_from_the_whole_log() {
    let (mut text, book) = (made_up(), books::builtin());
    let noon_s = START_S + 100 * DAY_S + DAY_S / 2;
    let bucket = read_text(&text).names.buckets[0].clone();
    for (number, at_s) in (noon_s - 35_000..noon_s + 35_000).enumerate() {
        text += &format!("{at_s},{bucket},busy,GET,9000000,{}\n", number % 1_000);
    }
    text += &format!("{},{bucket},busy,DELETE,,\n", END_S - 9);
    let log = read_text(&text);
    let (mut placed, mut notes, mut stocked) = (BTreeMap::new(), Vec::new(), Vec::new());
    for accesses in log.accesses.to_vec().chunk_by(|one, next| one.object == next.object) {
        let (name, lives) =
            (log.names.of(accesses[0].object), history::lives(&log, END_S, accesses).unwrap());
        let (bucket, key) = (log.names.bucket(name.number).to_owned(), name.key.to_owned());
        if name.number % 3 == 0 || key == "busy" {
            placed.insert(
                name.number,
                vec![TierStep { at_s: noon_s, tier: book.tier("GLACIER_IR").unwrap() }],
            );
            notes.push((noon_s, bucket, key.clone(), Note::Moved("GLACIER_IR".to_owned())));
        }
        // With a later time, the stock adds nothing that the log lacks.
        let exists = lives.last().is_some_and(|life| !life.has_ended);
        stocked.extend(exists.then(|| StockedObject {
            bucket: name.bucket,
            key,
            written_s: END_S,
            ..Default::default()
        }));
    }
    let (digest, stock) = (update(None, &by_day(&text, notes), None).0, stock(stocked));
    assert!(digest.events_of(&bucket, "busy").unwrap().len() < 10);
    let objects = own_objects((&digest, &stock), &log.names.buckets, &book);
    let buckets = log.names.buckets.iter().map(|name| (name.clone(), watched(&book))).collect();
    let of_log = Day { model: None, compare: true, ..day((&log, &book), &buckets, &placed, END_S) };
    let [whole, digested] =
        [of_log.clone(), Day { objects: &objects, ..of_log }].map(|day| unordered(planned(&day)));
    assert!(whole.proposals.len() > 50 && whole.model.is_some() && whole.savings.saved() != 0);
    assert_eq!(digested.savings, whole.savings);
    assert!(digested == whole);
}

/// Leaves out what depends on the numbers of objects, and the one policy that looks at gaps within a day.
fn unordered(mut planned: Planned) -> Planned {
    planned.proposals.iter_mut().for_each(|proposal| proposal.object = 0);
    planned
        .proposals
        .sort_by(|one, other| (&one.bucket, &one.key).cmp(&(&other.bucket, &other.key)));
    planned.savings.moves.clear();
    planned.savings.rules.remove("adaptive-ttl");
    planned
}

fn savings_of(lines: &str, stocked: Vec<StockedObject>, created_s: u64) -> Savings {
    let (book, digest, stock) =
        (books::builtin(), update(None, &by_day(lines, Vec::new()), None).0, stock(stocked));
    let mut objects = own_objects((&digest, &stock), &["b".to_owned()], &book);
    objects.interpreter.created_s = vec![created_s];
    plan_for(&objects, &book, watched(&book), START_S + 30 * DAY_S).savings
}

fn plan_for(
    objects: &dyn crate::objects::source::ObjectSource,
    book: &Book,
    rules: BucketRules,
    now_s: u64,
) -> Planned {
    let buckets = &[("b".to_owned(), rules)].into();
    planned(&Day {
        objects,
        book,
        from_s: 0,
        now_s,
        planned_s: 0,
        buckets,
        model: None,
        seed: 1,
        compare: false,
    })
}

#[test]
fn what_is_gone_or_was_in_an_earlier_bucket_is_not_paid_for() {
    let lines = [(0, "a", "PUT"), (0, "b", "PUT"), (3, "b", "GET")];
    let lines = lines.map(|(day, key, done)| {
        format!("{},b,{key},{done},50000000,\n", START_S + day * DAY_S + 9)
    });
    // The last object only appears in a DELETE without a size.
    let lines = lines.concat() + &format!("{},b,c,DELETE,,\n", START_S + 4 * DAY_S);
    let object =
        |key: &str| StockedObject { key: key.into(), size_bytes: 50_000_000, ..Default::default() };
    let [all, left] = [vec![object("a"), object("b")], vec![object("a")]]
        .map(|stocked| savings_of(&lines, stocked, 0));
    assert_eq!((all.tiers[0].objects, left.tiers[0].objects), (2, 1));
    let paid = |savings: &Savings, day: usize| savings.days[day].paid;
    assert_eq!(paid(&all, 1), paid(&left, 1));
    assert!(paid(&left, 20) > 0 && paid(&left, 20) * 2 <= paid(&all, 20) + 1);
    assert_eq!(savings_of(&lines, Vec::new(), START_S + 5 * DAY_S).buckets["b"].paid, 0);
}

#[test]
fn a_move_whose_note_was_lost_is_found_in_the_stock_and_one_on_its_way_is_not_planned_again() {
    let lines = format!("{START_S},b,k,PUT,900000000,\n");
    let sent = |tier: &str| StockedObject {
        key: "k".into(),
        written_s: START_S,
        tier: tier.into(),
        sent: Some((START_S + DAY_S, "GLACIER_IR".into())),
        ..Default::default()
    };
    let [arrived, underway] =
        ["GLACIER_IR", "STANDARD"].map(|tier| savings_of(&lines, vec![sent(tier)], 0));
    assert_eq!(
        (arrived.tiers[0].tier.as_str(), underway.tiers[0].tier.as_str()),
        ("GLACIER_IR", "STANDARD")
    );
    assert!(arrived.saved() > 0 && underway.saved() == 0);
    assert!(underway.moves.iter().all(|planned| planned.to != "GLACIER_IR"));
}
