//! Reports the cost and saving of each recommended lifecycle rule and each folder, also as CSV for spreadsheets.

use std::cmp::Reverse;
use std::io::Write;

use serde::Serialize;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::advice::Advice;
use crate::advice::forecast::MONTHS;
use crate::advice::plan::{Bucket, Pick, Plan};
use crate::advice::tree::Folder;
use crate::error::Error;
use crate::lifecycle::change::NewRule;
use crate::report::per_month;

/// The maximum number of folders that are reported.
const FOLDERS_MAX: usize = 1_000;

const HEADER: [&str; 9] = [
    "bucket",
    "prefix",
    "objects",
    "bytes",
    "today_usd_a_month",
    "saving_usd_a_month",
    "rule",
    "coming_cost_usd_a_month",
    "coming_saving_usd_a_month",
];

/// The costs of the objects directly in a folder.
#[derive(Clone, Copy, Debug, Default)]
pub struct FolderCosts {
    pub objects: u64,
    pub bytes: u64,
    /// The cost in the billed period.
    pub today: ExactAmount,
    pub saving: ExactAmount,
    /// In the coming year, in nano-dollars.
    pub coming_cost: f64,
    pub coming_saving: f64,
}

/// A folder and the new rule for it, which has no transitions if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FolderRule {
    #[serde(flatten)]
    pub rule: NewRule,
    pub objects: u64,
    pub bytes: u64,
    /// The cost of these objects in the billed period under the current rules, and the saving of the new rules.
    pub today_nanousd: i128,
    pub saving_nanousd: i128,
    /// The same in an average month of the coming year.
    pub coming_cost_nanousd: i128,
    pub coming_saving_nanousd: i128,
}

impl FolderCosts {
    pub fn add(&mut self, other: &Self) {
        self.objects += other.objects;
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.today += other.today;
        self.saving += other.saving;
        self.coming_cost += other.coming_cost;
        self.coming_saving += other.coming_saving;
    }
}

/// The rules of a plan, and the folders of all buckets, with the largest saving first.
pub fn rows(
    book: &Book,
    buckets: &[Bucket],
    plan: &Plan<'_>,
    costs: &[FolderCosts],
) -> Result<(Vec<FolderRule>, Vec<FolderRule>), Error> {
    let row = |rule: NewRule, folders: &mut dyn Iterator<Item = &Folder>| {
        let mut sum = FolderCosts::default();
        folders.flat_map(|folder| &folder.numbers).for_each(|number| sum.add(&costs[*number]));
        let rounded = |amount| Ok::<_, Error>(book.rounded(amount).ok_or(Error::TooLarge)?.0);
        Ok(FolderRule {
            rule,
            objects: sum.objects,
            bytes: sum.bytes,
            today_nanousd: rounded(sum.today)?,
            saving_nanousd: rounded(sum.saving)?,
            coming_cost_nanousd: (sum.coming_cost / MONTHS as f64) as i128,
            coming_saving_nanousd: (sum.coming_saving / MONTHS as f64) as i128,
        })
    };
    let rules = plan.picks.iter().map(|pick| row(pick.rule(book), &mut pick.folder.all()));
    let mut rules: Vec<FolderRule> = rules.collect::<Result<_, Error>>()?;
    let mut folders = Vec::new();
    for bucket in buckets {
        let covered = plan.covered(bucket);
        let pick_of = |folder: &Folder| {
            covered.iter().find(|(own, _)| std::ptr::eq(*own, folder)).and_then(|(_, pick)| *pick)
        };
        // People want to see the folders of a bucket, even if one rule is best for all of them.
        let mut left = vec![&bucket.root];
        while let Some(folder) = left.pop() {
            let pick = pick_of(folder);
            let is_divided = std::ptr::eq(folder, &bucket.root)
                || (pick.is_none() && folder.children.iter().any(|child| pick_of(child).is_some()));
            left.extend(folder.children.iter().filter(|_| is_divided));
            let rule = pick.map(|pick: &Pick<'_>| pick.rule(book)).unwrap_or_default();
            let rule =
                NewRule { bucket: bucket.name.clone(), prefix: folder.prefix.clone(), ..rule };
            folders
                .push(row(rule, &mut folder.all().take(if is_divided { 1 } else { usize::MAX }))?);
        }
    }
    folders.retain(|folder| folder.objects > 0);
    for rows in [&mut rules, &mut folders] {
        rows.sort_by_key(|row| Reverse((row.coming_saving_nanousd, row.coming_cost_nanousd)));
    }
    folders.truncate(FOLDERS_MAX);
    Ok((rules, folders))
}

/// Writes a row for each folder. Without a log, the forecast for the next year is used as the current cost.
pub fn write_folders(out: impl Write, advice: &Advice) -> Result<(), Error> {
    let unwritten = |source: csv::Error| Error::Unwritten { source: source.into() };
    let mut writer = csv::Writer::from_writer(out);
    writer.write_record(HEADER).map_err(unwritten)?;
    for folder in &advice.folders {
        let coming = [folder.coming_cost_nanousd, folder.coming_saving_nanousd];
        let in_log =
            |days| [folder.today_nanousd, folder.saving_nanousd].map(|sum| per_month(sum, days));
        let today = advice.logged.as_ref().map_or(coming, |logged| in_log(logged.days()));
        let [[today, saving], [cost, coming]] =
            [today, coming].map(|pair| pair.map(|amount| format!("{:.6}", amount as f64 / 1e9)));
        let (bucket, prefix) = (as_text(&folder.rule.bucket), as_text(&folder.rule.prefix));
        let columns = (
            bucket,
            prefix,
            folder.objects,
            folder.bytes,
            today,
            saving,
            folder.rule.in_words(),
            cost,
            coming,
        );
        writer.serialize(columns).map_err(unwritten)?;
    }
    writer.flush().map_err(|source| Error::Unwritten { source })
}

/// Escapes a name that a spreadsheet would evaluate as a formula.
fn as_text(name: &str) -> String {
    if name.starts_with(['=', '+', '-', '@', '\t', '\r']) {
        format!("'{name}")
    } else {
        name.to_owned()
    }
}
