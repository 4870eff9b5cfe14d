//! All errors of this crate. Each message says what to do next.

use std::io;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("{path}: {source}")]
    File { path: String, source: io::Error },
    #[error("{path}: the first line is {found:?}; it has to be {wanted:?}")]
    Header { path: String, found: String, wanted: &'static str },
    #[error(
        "{path}: {found:?} is not a log line ({why}), nor is any other of {lines}: is it the right file?"
    )]
    AllGarbage { path: String, lines: u64, found: String, why: &'static str },
    #[error(
        "{path}: {garbage} of {lines} lines cannot be read, so the rest is not representative; \
         the first is {found:?} ({why})"
    )]
    MostGarbage { path: String, garbage: u64, lines: u64, found: String, why: &'static str },
    #[error(
        "{path}: {lines} lines have a number such as 12.000 or an unquoted 12,000, whose separator \
         is ambiguous; export the log again without thousands separators, and with quotes around \
         fields that contain commas"
    )]
    AmbiguousNumbers { path: String, lines: u64 },
    #[error("{path} is empty: there is nothing to simulate")]
    Empty { path: String },
    #[error(
        "{path}: there is no file in this folder; give the folder into which the log was copied"
    )]
    NoFile { path: String },
    #[error(
        "{path}: there are more than {max} files, or folders in folders deeper than {depth}; give a smaller part of the log"
    )]
    TooManyFiles { path: String, max: usize, depth: usize },
    #[error(
        "{path} is truncated or not gzip ({source}); copy it again from its source, or leave it out"
    )]
    Compressed { path: String, source: io::Error },
    #[error(
        "{path} begins with {found:?}: that is not a known log format. It has to be a table with \
         the header {wanted}, an S3 server access log, or a log of CloudTrail, CloudWatch, Ceph, \
         Google Cloud Storage, Azure Blob Storage or MinIO"
    )]
    Format { path: String, found: String, wanted: &'static str },
    #[error(
        "{path} is {kind}, but {other_path} is {other_kind}: read them one after the other, each kind from a folder of its own"
    )]
    Mixed { path: String, kind: &'static str, other_path: String, other_kind: &'static str },
    #[error(
        "{path} is not valid as {kind} ({source}); copy it again from its source, or leave it out"
    )]
    Json { path: String, kind: &'static str, source: serde_json::Error },
    #[error(
        "{path}: none of {lines} lines reads, writes or deletes an object{}; is it the log of a bucket's object requests?",
        unknown_kind(unknown)
    )]
    NoAccess { path: String, lines: u64, unknown: String },
    #[error(
        "{path}: no object size is known ({accesses} accesses were left out); provide an inventory of the bucket"
    )]
    NoSizes { path: String, accesses: u64 },
    #[error(
        "{path}: there is no inventory in this folder, neither a manifest.json nor a table with the columns Bucket, Key and Size"
    )]
    NoInventory { path: String },
    #[error(
        "{path}: the inventory is written as {format:?}, which cannot be read; set its format to CSV or Parquet and wait for the next one, or give the output of `aws s3api list-object-versions --bucket BUCKET` today"
    )]
    InventoryFormat { path: String, format: String },
    #[error(
        "{path}: the inventory has no column {column:?} (it has {found}); add the field to the inventory and wait for the next one"
    )]
    InventoryColumn { path: String, column: &'static str, found: String },
    #[error(
        "{path} names the file {key}, which is neither beside it nor in a folder `data` near it; copy the whole folder of the inventory"
    )]
    InventoryFile { path: String, key: String },
    #[error(
        "{path} is not an inventory: {found:?} is not a row of {columns} ({why}), nor is any \
         other of {rows}; give its manifest.json, which lists its columns"
    )]
    InventoryGarbage { path: String, found: String, columns: String, why: &'static str, rows: u64 },
    #[error(
        "{path}: this run of the inventory is {status:?}, so that blobs are missing; give the manifest of one that succeeded"
    )]
    InventoryUnfinished { path: String, status: String },
    #[error(
        "{path}: this inventory lists containers, and not their blobs; add a rule for the object type Blob and wait for its first run"
    )]
    InventoryOfContainers { path: String },
    #[error("{path} lists prefixes without their objects; {remedy}")]
    ListingFolders { path: String, remedy: &'static str },
    #[error("{path} is not a complete Parquet file ({why}); copy it again from its source")]
    Parquet { path: String, why: String },
    #[error(
        "{path} is compressed with {codec}, which cannot be read; give the file as the provider wrote it, or write it again with Snappy or gzip"
    )]
    ParquetCodec { path: String, codec: String },
    #[error("{path} cannot be read while it is compressed; extract it with `{program}` first")]
    Packed { path: String, program: &'static str },
    #[error(
        "{path} is not a bill and contains none; give a Cost and Usage Report of AWS or a cost \
         export of Azure, in CSV or Parquet, or Google's billing export, in CSV or JSON with one \
         row a line"
    )]
    NoBill { path: String },
    #[error("{path}: the bill has no column {column}; export it again with all columns")]
    BillColumn { path: String, column: &'static str },
    #[error(
        "{path}: row {row} cannot be read ({why}); copy the file again, as the provider wrote it"
    )]
    BillRow { path: String, row: u64, why: &'static str },
    #[error(
        "{path}: the bill is in {currency:?}, and price books are in dollars; give a copy with its costs converted and USD as its currency"
    )]
    BillCurrency { path: String, currency: String },
    #[error("{path} is a bill of {found}, and others are of {first}; give those of one provider")]
    BillsMixed { path: String, found: &'static str, first: &'static str },
    #[error(
        "{path}: the bill has more than {max} days of accounts; give fewer months, or only the newest version of each"
    )]
    BillTooLong { path: String, max: usize },
    #[error(
        "{path}: the bill has no row for object storage; give that of the account that owns the bucket, with all its parts"
    )]
    BillWithoutStorage { path: String },
    #[error(
        "{path}: the bill has no row for {wanted}, only for other buckets, such as {found:?}; give that of the account that owns the bucket"
    )]
    BillBuckets { path: String, wanted: String, found: String },
    #[error(
        "the bill is from {billed}, and {book} has prices of {priced}; choose a book of that provider with --prices"
    )]
    BillProvider { billed: &'static str, book: String, priced: String },
    #[error(
        "no day can be compared: the bill covers {billed}, and the simulation {computed}; give the bill of those days"
    )]
    BillTime { billed: String, computed: String },
    #[error(
        "no day can be compared: the bill covers {billed}, and costs are metered from {began} until today; give the bill of those days"
    )]
    BillNotMetered { billed: String, began: String },
    #[error(
        "{bucket}/{key} ({place}) is {operation}, but this line does not give the object's size; \
         put it in the column `size`, or provide an inventory that lists it"
    )]
    NoSize { bucket: String, key: String, place: String, operation: &'static str },
    #[error("--charge-from {at} is outside of the log, which goes from {first} to {last}")]
    ChargeFrom { at: u64, first: u64, last: u64 },
    #[error(
        "cannot plan at {now}: the time must be a midnight (UTC) after the last access, which was at {last}, and not before {from}, when charging starts"
    )]
    Now { now: u64, last: u64, from: u64 },
    #[error("the log covers {days} days; the maximum is {max}: are its timestamps correct?")]
    TooLong { days: u64, max: u64 },
    #[error(
        "the total cost is too large to represent: check that sizes are in bytes and times in seconds"
    )]
    TooLarge,
    #[error("there is no policy {name:?}; there are {known}")]
    NoSuchPolicy { name: String, known: String },
    #[error("there is no hosting option {name:?} for these inputs; choose one of {known}")]
    NoSuchOption { name: String, known: String },
    #[error("no setup is written for {name}, because {why}")]
    UnsuitableOption { name: String, why: String },
    #[error(
        "{book} has no egress price for the destination `internet`, so hosting options cannot be \
         compared: add one to the price book"
    )]
    NoInternetPrice { book: String },
    #[error("the placement rule failed: {why}")]
    OwnRule { why: String },
    #[error("there is no class of workload {name:?}; there are {known}")]
    NoSuchClass { name: String, known: String },
    #[error("there is no scenario {name:?}; there are {known}")]
    NoSuchScenario { name: String, known: String },
    #[error("no class of workload was named; name some of {known}")]
    NoClasses { known: String },
    #[error("{what}: {found} is out of range; it goes from {min} to {max}")]
    OutOfRange { what: &'static str, found: u64, min: u64, max: u64 },
    #[error(
        "a generated log starts at a midnight (UTC), and {at} is not one; the previous midnight is {before}"
    )]
    NoMidnight { at: u64, before: u64 },
    #[error(
        "all of the log is held out: {class} is never tuned on; name other classes too, or do not exclude what is held out"
    )]
    AllHeldOut { class: &'static str },
    #[error("this is not a lifecycle configuration ({why}); write one with `{command}`")]
    Lifecycle { why: String, command: String },
    #[error(
        "--lifecycle is the configuration of one bucket, and the log or the inventory has {buckets}: give only the inputs of that bucket, or a file with a configuration under each bucket name"
    )]
    RulesOfOne { buckets: usize },
    #[error(
        "--lifecycle describes the bucket {described:?}, and the log or the inventory is of {bucket:?}: fetch the rules of that bucket"
    )]
    RulesOfOther { described: String, bucket: String },
    #[error(
        "the inputs are of the Azure storage accounts {first:?} and {second:?}, and each needs its own lifecycle policy: give the log and the inventory of one account at a time"
    )]
    TwoAccounts { first: String, second: String },
    #[error("the inventory is empty: it lists no object")]
    NothingListed,
    #[error(
        "at least {objects} objects are listed twice; give only the newest inventory of each bucket"
    )]
    ListedTwice { objects: u64 },
    #[error(
        "the input names more than {max} buckets; check that no other column is taken for the bucket, or give fewer at a time"
    )]
    TooManyBuckets { max: usize },
    #[error("the results cannot be written: {source}; is there enough disk space?")]
    Unwritten { source: io::Error },
    #[error(
        "temporary data cannot be stored in {folder}: {source}; free space there, or set TMPDIR to another folder"
    )]
    Temporary { folder: String, source: io::Error },
    #[error("the network failed: {0}; please report it")]
    Network(candle_core::Error),
    #[error("{path} (line {line}): {why}; give a file that `vaultaire simulate --records` wrote")]
    NoRecord { path: String, line: u64, why: String },
    #[error(
        "{path} (line {line}): replaying it gives a different decision: it was made with another price book or release"
    )]
    OtherDecision { path: String, line: u64 },
    #[error(
        "the decision was priced by {wanted}, and this is {found}: give that book with --prices"
    )]
    OtherBook { found: String, wanted: String },
    #[error("{book} has no tier {tier}: it is not the book that the decision was priced by")]
    NoSuchTier { book: String, tier: String },
    #[error(
        "this is not a model file: {why}; give a file that `vaultaire simulate --write-model` wrote"
    )]
    Weights { why: String },
    #[error(
        "these weights belong to other inputs (schema {found}; this release has {wanted}): train again with `--write-model`"
    )]
    WeightsSchema { found: String, wanted: String },
}

fn unknown_kind(unknown: &str) -> String {
    if unknown.is_empty() { String::new() } else { format!(" that is known; one is {unknown:?}") }
}
