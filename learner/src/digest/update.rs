//! Updates a digest (the access log sorted by object) incrementally. The log is divided into sources, such as the files
//! of one day. When a source changes or disappears, its events are dropped, and new ones are computed from that source
//! alone. An updated digest therefore equals one that is built from scratch.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::Path;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::digest::events::{Entry, Event, EventKind, Note, Requests, folded};
use crate::digest::{Contents, Digest, Section, Sources};
use crate::error::Error;
use crate::logs::files;
use crate::logs::names::next_number;
use crate::spill::file::Writer;
use crate::spill::sorter::{Sorted, Sorter};
use crate::spill::spool::{Lookahead, Spool};

/// Some 40 MiB with keys of the usual length.
const IN_MEMORY_MAX: usize = if cfg!(test) { 500 } else { 256 << 10 };

/// Runs of up to this many reads are not merged.
const READS_KEPT_MAX: usize = 4;

/// A source that has to be read.
#[derive(Clone, Copy, Debug)]
pub struct SourceNumber(u32);

#[derive(Debug)]
pub struct DigestUpdate {
    former: Option<Digest>,
    sources: Sources,
    /// For each source of the former digest, its new number if it is unchanged.
    kept: Vec<Option<u32>>,
    changed: BTreeMap<String, SourceNumber>,
    buckets: Vec<String>,
    bucket_numbers: HashMap<String, u32>,
    added: Sorter<Entry>,
}

impl DigestUpdate {
    pub fn new(former: Option<Digest>, sources: Sources) -> Self {
        let known =
            former.as_ref().map(|former| former.contents.sources.clone()).unwrap_or_default();
        let mut changed: BTreeMap<_, _> =
            sources.keys().cloned().zip((0..).map(SourceNumber)).collect();
        let kept = known.iter().map(|(name, fingerprint)| {
            let is_same = sources.get(name) == Some(fingerprint);
            is_same.then(|| changed.remove(name)).flatten().map(|number| number.0)
        });
        let kept = kept.collect();
        let buckets: Vec<String> =
            former.iter().flat_map(Digest::buckets).map(str::to_owned).collect();
        let bucket_numbers = buckets.iter().cloned().zip(0..).collect();
        let added = Sorter::new(IN_MEMORY_MAX);
        Self { former, sources, kept, changed, buckets, bucket_numbers, added }
    }

    /// Returns the number of a source that must be read. None: the former digest has all of it.
    pub fn wants(&self, source: &str) -> Option<SourceNumber> {
        self.changed.get(source).copied()
    }

    pub fn changed(&self) -> &BTreeMap<String, SourceNumber> {
        &self.changed
    }

    /// Makes the next update read a source again, even if it does not change.
    pub fn distrust(&mut self, SourceNumber(source): SourceNumber) {
        self.sources
            .values_mut()
            .nth(source as usize)
            .into_iter()
            .for_each(|fingerprint| *fingerprint = 0);
    }

    /// Adds a file of a log, in any format that `simulate` reads. Returns false if it is no log, or is damaged.
    pub fn add_log(
        &mut self,
        SourceNumber(source): SourceNumber,
        file: Vec<u8>,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<bool, Error> {
        let builder = match files::read_part(file) {
            Ok(builder) => builder,
            Err(error @ Error::Temporary { .. }) => return Err(error),
            Err(_) => return Ok(false),
        };
        let Some(builder) = builder else { return Ok(true) };
        builder.into_objects(|bucket, key, accesses| {
            let events = accesses.iter().map(|access| Event {
                source,
                at_s: access.at_s(),
                kind: EventKind::Requests(Requests::of(access)),
            });
            // Another part of the log may record a move between any two seconds.
            match is_wanted(bucket) {
                true => self.add(bucket, key, &folded(&Vec::from_iter(events), 1, READS_KEPT_MAX)),
                false => Ok(()),
            }
        })?;
        Ok(true)
    }

    pub fn add_note(
        &mut self,
        SourceNumber(source): SourceNumber,
        (at_s, bucket, key): (u64, &str, &str),
        note: Note,
    ) -> Result<(), Error> {
        self.add(bucket, key, &[Event { source, at_s, kind: EventKind::Note(Box::new(note)) }])
    }

    fn add(&mut self, bucket: &str, key: &str, events: &[Event]) -> Result<(), Error> {
        let number = self.bucket_numbers.get(bucket).copied().unwrap_or_else(|| {
            let number = next_number(&self.buckets);
            self.buckets.push(bucket.to_owned());
            self.bucket_numbers.insert(bucket.to_owned(), number);
            number
        });
        self.added.push(Entry::new(number, key.into(), events))
    }

    /// Writes the digest and renames it to `path` once it is complete. Without a path, it stays a temporary file.
    pub fn finish(self, path: Option<&Path>, secret: &[u8]) -> Result<Digest, Error> {
        if let Some(former) = self
            .former
            .as_ref()
            .filter(|former| self.changed.is_empty() && former.contents.sources == self.sources)
        {
            return Ok(former.clone());
        }
        let Some(path) = path else { return self.write(Writer::new()?) };
        let unfinished = path.with_extension("unfinished");
        let written = Writer::create(&unfinished, secret).and_then(|writer| {
            let digest = self.write(writer)?;
            digest.file.sync()?;
            fs::rename(&unfinished, path).map_err(|source| digest.file.failed(source))?;
            Ok(digest)
        });
        // An unfinished file must not keep the disk full. If it cannot be removed, the next update replaces it.
        written.inspect_err(|_| _ = fs::remove_file(&unfinished))
    }

    fn write(self, mut writer: Writer) -> Result<Digest, Error> {
        let Self { former, sources, kept, buckets, added, .. } = self;
        let mut merge = Merge { kept, added: Lookahead::new(added.finish()?)? };
        let mut contents = Contents { sources, buckets: BTreeMap::new() };
        for (number, bucket) in (0..).zip(buckets) {
            let known = former.as_ref().map(|former| former.entries(&bucket));
            let section = merge.bucket(number, known.as_ref(), &mut writer)?;
            if !section.bytes.is_empty() {
                contents.buckets.insert(bucket, section);
            }
        }
        contents.write(&mut writer)?;
        Ok(Digest { file: writer.file, contents })
    }
}

struct Merge {
    kept: Vec<Option<u32>>,
    added: Lookahead<Entry, Sorted<Entry>>,
}

impl Merge {
    fn bucket(
        &mut self,
        bucket: u32,
        known: Option<&Spool<Entry>>,
        writer: &mut Writer,
    ) -> Result<Section, Error> {
        let mut known = Lookahead::new(known.into_iter().flat_map(Spool::records))?;
        let (begins, mut times_s) = (writer.position(), None);
        loop {
            let added = self.added.peek().filter(|entry| entry.bucket == bucket);
            let Some(key) =
                known.peek().into_iter().chain(added).map(|entry| &entry.key).min().cloned()
            else {
                return Ok(Section { bytes: begins..writer.position(), times_s });
            };
            let mut events = self.new_events(bucket, &key)?;
            for event in known
                .next_if(|entry| entry.key == key)?
                .map_or(Ok(Vec::new()), |entry| entry.events())?
            {
                let source = self.kept.get(event.source as usize).copied().flatten();
                events.extend(source.map(|source| Event { source, ..event }));
            }
            events.sort_by_key(|event| event.source);
            for Event { at_s, .. } in events.iter().filter(|event| event.note().is_none()) {
                let (first_s, last_s) = times_s.unwrap_or((*at_s, *at_s));
                times_s = Some((first_s.min(*at_s), last_s.max(*at_s)));
            }
            if !events.is_empty() {
                writer.write(&Entry::new(0, key, &events))?;
            }
        }
    }

    fn new_events(&mut self, bucket: u32, key: &str) -> Result<Vec<Event>, Error> {
        let mut events = Vec::new();
        while let Some(entry) =
            self.added.next_if(|entry| (entry.bucket, &*entry.key) == (bucket, key))?
        {
            events.extend(entry.events()?);
        }
        // If there are only notes, they keep their recorded order, which a wrong clock cannot disturb.
        if events.iter().any(|event| event.note().is_none()) {
            events.sort_by_key(|event| (event.source, event.time()));
        }
        Ok(folded(&events, DAY_S, READS_KEPT_MAX))
    }
}
