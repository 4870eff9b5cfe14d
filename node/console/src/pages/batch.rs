//! Runs an operation on many objects, one batch for each HTTP request. So no request is long, and leaving the page
//! stops the operation.

use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use maud::html;

use crate::html::parts::{folder_link, prose, table};
use crate::html::words::{counted, grouped, size};
use crate::pages::confirmed::ConfirmedObjects;
use crate::problem::{PageResult, Problem};
use crate::s3::lists::Listed;
use crate::visit::Visit;

const AT_ONCE: usize = 32;
const FAILURES_SHOWN_MAX: usize = 20;

/// The most objects that are counted for a confirmation page.
pub const COUNTED_MAX: usize = 10_000;

pub type Work<'a> = BoxFuture<'a, PageResult<()>>;

/// A key, with what is done to it.
pub type Job<'a> = (&'a str, Work<'a>);

pub struct Progress {
    /// Since the first batch.
    done: u64,
    skipped: u64,
    /// Objects that changed after the confirmation page.
    changed: u64,
    /// The failures of this batch only.
    failures: Vec<(String, Problem)>,
}

/// Runs the work for each object that the user has confirmed in this state, and counts the others.
pub async fn run_confirmed<'a>(
    visit: &Visit<'_>,
    all: Vec<(&'a Listed, Work<'a>)>,
) -> PageResult<Progress> {
    let confirmed = ConfirmedObjects::of(visit)?;
    let mut jobs = Vec::new();
    let mut changed = 0;
    for (object, work) in all {
        if confirmed.includes(object) {
            jobs.push((object.key.as_str(), work));
        } else {
            changed += 1;
        }
    }

    let mut progress = run(visit, jobs).await?;
    progress.changed += changed;
    Ok(progress)
}

pub async fn run(visit: &Visit<'_>, jobs: Vec<Job<'_>>) -> PageResult<Progress> {
    let before = |name| visit.number::<u32>(name).map(|count| u64::from(count.unwrap_or(0)));
    let mut progress = Progress {
        done: before("done")?,
        skipped: before("skipped")?,
        changed: before("changed")?,
        failures: Vec::new(),
    };
    let (keys, work): (Vec<_>, Vec<_>) = jobs.into_iter().unzip();
    let outcomes: Vec<_> = stream::iter(work).buffered(AT_ONCE).boxed().collect().await;
    for (key, outcome) in keys.into_iter().zip(outcomes) {
        match outcome {
            Ok(()) => progress.done += 1,
            Err(problem) => progress.failures.push((key.to_owned(), problem)),
        }
    }
    progress.skipped += progress.failures.len() as u64;
    Ok(progress)
}

impl Progress {
    /// Shows the progress. `next` is the key after which the next batch begins, if there is one. After a failure,
    /// that batch waits for the user.
    pub fn answer(&self, visit: &Visit<'_>, verb: &str, next: Option<&str>) -> PageResult {
        let mut said = format!("{verb} {}.", counted(self.done, "object"));
        said.extend((self.skipped > 0).then(|| format!(" Failed: {}.", grouped(self.skipped))));
        if self.changed > 0 {
            said += &format!(
                " Skipped {} that changed after you were asked.",
                counted(self.changed, "object")
            );
        }

        let back = folder_link(visit.bucket(), visit.field("prefix"));
        if next.is_none() && self.failures.is_empty() {
            return visit.done(&back, &said);
        }
        visit.page(&said, "", html! {
            h1 { (said) }
            (table(&["Object", "Error"], "More objects remain. The operation stops if you leave this page.", html! {
                @for (key, problem) in self.failures.iter().take(FAILURES_SHOWN_MAX) { tr { th { bdi { (key) } } td { (prose(&problem.message)) } } }
            }))
            @if let Some(after) = next {
                @let target = visit.target_with(&[("after", after), ("done", &self.done.to_string()), ("skipped", &self.skipped.to_string()), ("changed", &self.changed.to_string())]);
                form method="post" action=(target) data-go-on[self.failures.is_empty()] { (visit.same_form()) button.main { "Continue" } }
            }
            p { a href=(back) { "Back to the folder" } }
        })
    }
}

/// The number and size of the objects, as "at least" if the count stopped at its limit.
pub fn amount(objects: &[Listed]) -> String {
    let more = if objects.len() >= COUNTED_MAX { "at least " } else { "" };
    format!(
        "{more}{} ({})",
        counted(objects.len() as u64, "object"),
        size(objects.iter().map(|object| object.size_bytes).sum())
    )
}
