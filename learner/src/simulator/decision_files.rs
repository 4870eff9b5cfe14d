//! Files of decisions: a CSV table of all moves, and JSON lines of the planned ones.

use std::fs::File;
use std::io::{BufReader, Write};
use std::path::Path;

use vaultaire_proto::prices::Book;

use crate::bill::decisions::TierMove;
use crate::error::Error;
use crate::logs::Log;
use crate::logs::lines::{self, Line};
use crate::planner::record::Record;
use crate::simulator::simulate::SimulationResult;

/// Plans every decision of a file again and passes its record to `same`. Fails if one differs.
pub fn check_records(path: &Path, book: &Book, mut same: impl FnMut(Record)) -> Result<(), Error> {
    let shown = || path.display().to_string();
    let failed = |source| Error::File { path: shown(), source };
    let mut file = BufReader::new(File::open(path).map_err(failed)?);
    let mut text = Vec::new();
    for line in 1.. {
        let bad = |why: String| Error::NoRecord { path: shown(), line, why };
        match lines::next(&mut file, &mut text).map_err(failed)? {
            Line::End => break,
            Line::TooLong => return Err(bad("it is too long".to_owned())),
            Line::Text => {}
        }
        let record: Record =
            serde_json::from_slice(&text).map_err(|error| bad(error.to_string()))?;
        match record.made_again(book)? {
            Some(_) => same(record),
            None => return Err(Error::OtherDecision { path: shown(), line }),
        }
    }
    Ok(())
}

/// Writes the moves as a CSV table: `timestamp,bucket,key,policy,from,to`. Renewals are left out, as
/// programs that read the table take every row for a move.
pub fn write_decisions(
    out: impl Write,
    log: &Log,
    book: &Book,
    outcome: &mut SimulationResult,
) -> Result<(), Error> {
    let unwritten = |source: csv::Error| Error::Unwritten { source: source.into() };
    let mut writer = csv::Writer::from_writer(out);
    let header = ["timestamp", "bucket", "key", "policy", "from", "to"];
    writer.write_record(header).map_err(unwritten)?;
    for decision in &mut outcome.decisions {
        let decision = decision?;
        let Some(TierMove { from, step }) = decision.as_move() else { continue };
        let name = |tier: usize| book.tiers[tier].name.as_str();
        let (bucket, key) = (log.names.bucket(decision.object), log.names.key(decision.object));
        let (from, to) = (from.map(name), name(step.tier));
        let columns = (step.at_s, bucket, key, outcome.names[decision.policy], from, to);
        writer.serialize(columns).map_err(unwritten)?;
    }
    writer.flush().map_err(|source| Error::Unwritten { source })
}
