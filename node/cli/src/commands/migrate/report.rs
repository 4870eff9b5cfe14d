//! What `vaultaire migrate` prints at its end, as text or as JSON, and its exit code.

use std::collections::BTreeMap;

use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::MigrationStage;

use super::comparison::{Completeness, LateCounts};
use super::coverage::Coverage;
use super::cutover::BucketResult;
use super::estimate::Estimate;
use super::identities;
use super::inspection::BucketPlan;
use super::inventory::Totals;
use super::plan::Plan;
use super::session::{self, Session};
use crate::output::{Output, bare, bytes, print_note, table};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationOutcome {
    /// Nothing was changed.
    Blocked,
    /// A dry run has found no blocker.
    Planned,
    Serving,
    Incomplete,
    Complete,
}

#[derive(Serialize)]
pub struct Report {
    source: String,
    provider: String,
    owner: String,
    tier: String,
    coverage: Coverage,
    buckets: Vec<BucketReport>,
    identities: Option<identities::Report>,
    estimate: Option<Estimate>,
    notes: Vec<String>,
    blockers: Vec<String>,
    /// Why the migration is not complete, apart from the problems of buckets.
    problems: Vec<String>,
}

#[derive(Serialize)]
struct BucketReport {
    name: String,
    stage: &'static str,
    /// What the source lists. None: this run has not listed it.
    listed: Option<Totals>,
    settings: Vec<&'static str>,
    completeness: Option<Completeness>,
    late_writes: Option<LateCounts>,
    checks: Vec<&'static str>,
    notes: Vec<String>,
    blockers: Vec<String>,
    /// Why its migration is not complete, with the next step.
    problem: Option<String>,
}

#[derive(Serialize)]
struct Printed<'a> {
    outcome: MigrationOutcome,
    #[serde(flatten)]
    report: &'a Report,
}

impl Report {
    pub fn new(session: &Session, plan: &Plan) -> Self {
        Self {
            source: session.source.source_bucket.url.clone(),
            provider: session.source.capabilities().provider.to_string(),
            owner: plan.owner.clone(),
            tier: bare(&plan.tier.name).to_owned(),
            coverage: plan.coverage,
            buckets: plan.buckets.iter().map(BucketReport::new).collect(),
            identities: plan.identities.clone(),
            estimate: plan.estimate.clone(),
            problems: Vec::new(),
            notes: plan.notes.clone(),
            blockers: plan.blockers.clone(),
        }
    }

    pub fn has_blockers(&self) -> bool {
        !self.blockers.is_empty() || self.buckets.iter().any(|bucket| !bucket.blockers.is_empty())
    }

    pub fn has_problems(&self) -> bool {
        !self.problems.is_empty() || self.buckets.iter().any(|bucket| bucket.problem.is_some())
    }

    pub fn add_problems(&mut self, problems: impl IntoIterator<Item = String>) {
        self.problems.extend(problems);
    }

    pub fn add_notes(&mut self, notes: impl IntoIterator<Item = String>) {
        self.notes.extend(notes);
    }

    /// Prints the notes so far on stderr.
    pub fn announce_notes(&self) {
        if let Some(notes) = list("Notes", &self.notes, self.of_buckets(|bucket| &bucket.notes)) {
            print_note(&notes);
        }
    }

    pub fn set_identities(&mut self, imported: identities::Report) {
        self.identities = Some(imported);
    }

    pub async fn update_stages(&mut self, session: &Session, plan: &Plan) -> Result<(), Error> {
        for (report, bucket) in self.buckets.iter_mut().zip(&plan.buckets) {
            report.stage = session::stage_name(session.state(&bucket.source).await?.stage());
        }
        Ok(())
    }

    pub fn add_results(&mut self, results: Vec<BucketResult>) {
        for (report, result) in self.buckets.iter_mut().zip(results) {
            report.stage = session::stage_name(result.stage);
            report.notes.extend(result.notes);

            match result.outcome {
                Ok(comparison) => {
                    report.listed = Some(comparison.totals);
                    report.completeness = Some(comparison.completeness);
                    report.late_writes = Some(comparison.late.counts());
                    report.notes.extend(comparison.late.notes());
                    report.checks = comparison.statements();
                }
                Err(error) => report.problem = Some(error.to_string()),
            }
        }
    }

    /// Fails if the outcome needs the operator.
    pub fn print(&self, outcome: MigrationOutcome, output: Output) -> Result<(), Error> {
        output.print(&Printed { outcome, report: self }, || self.text(outcome))?;

        let failure = match outcome {
            MigrationOutcome::Blocked => {
                "the migration cannot begin or continue; nothing was changed"
            }
            MigrationOutcome::Incomplete => "the migration is not complete; keep the source",
            MigrationOutcome::Planned | MigrationOutcome::Serving | MigrationOutcome::Complete => {
                return Ok(());
            }
        };
        Err(Error::Problem(failure.to_owned()))
    }

    fn text(&self, outcome: MigrationOutcome) -> String {
        let Self { source, provider, owner, tier, .. } = self;
        let header = ["BUCKET", "STAGE", "OBJECTS", "VERSIONS", "SIZE", "SETTINGS"];
        let problems = self.of_buckets(|bucket| bucket.problem.as_slice());

        let mut sections = vec![
            format!("Source: {source} ({provider}). Owner: {owner}. Tier: {tier}."),
            self.coverage.statement().to_owned(),
            table(&header, self.buckets.iter().map(BucketReport::row)),
        ];
        sections.extend(self.identities.as_ref().map(identities::Report::text));
        sections.extend(self.estimate.as_ref().map(Estimate::text));
        sections.extend(self.checks());
        sections.extend(list("Notes", &self.notes, self.of_buckets(|bucket| &bucket.notes)));
        sections.extend(list(
            "Blockers",
            &self.blockers,
            self.of_buckets(|bucket| &bucket.blockers),
        ));
        sections.extend(list("Problems", &self.problems, problems));
        sections.push(self.next_step(outcome).to_owned());
        sections.join("\n\n")
    }

    fn of_buckets(&self, lines: impl Fn(&BucketReport) -> &[String]) -> Vec<String> {
        let mut all = Vec::new();
        for bucket in &self.buckets {
            all.extend(lines(bucket).iter().map(|line| format!("{}: {line}", bucket.name)));
        }
        all
    }

    /// One section for all buckets with the same checks.
    fn checks(&self) -> Vec<String> {
        let mut groups = BTreeMap::<&[&str], Vec<&str>>::new();
        for bucket in self.buckets.iter().filter(|bucket| !bucket.checks.is_empty()) {
            groups.entry(&bucket.checks).or_default().push(&bucket.name);
        }

        let section = |(checks, names): (&[&str], Vec<&str>)| {
            format!("Checks of {}:\n  - {}", names.join(", "), checks.join("\n  - "))
        };
        groups.into_iter().map(section).collect()
    }

    fn next_step(&self, outcome: MigrationOutcome) -> &'static str {
        match outcome {
            MigrationOutcome::Blocked => "Resolve the blockers, and repeat the command.",
            MigrationOutcome::Planned => {
                "Nothing was changed, so the key's permission to write was not checked. Next: repeat \
                 the command without --dry-run."
            }
            MigrationOutcome::Serving
                if self.buckets.iter().all(|bucket| {
                    bucket.stage == session::stage_name(MigrationStage::Complete)
                }) =>
            {
                "These buckets are complete. Repeat the command with --cut-over to look for late writes at the source."
            }
            MigrationOutcome::Serving => {
                "The cluster serves these buckets. Next: point all applications at the cluster's S3 \
                 endpoint, including those that only read. The source's URL must keep leading to the \
                 source. Then repeat the command with --cut-over."
            }
            MigrationOutcome::Incomplete => "Resolve the problems, and repeat the command.",
            MigrationOutcome::Complete if self.buckets.iter().all(BucketReport::is_proven) => {
                "These buckets no longer use the source. Back up the cluster with `vaultaire backup \
                 create FILE --passphrase-file PASSPHRASE_FILE` before you delete these buckets at the source."
            }
            MigrationOutcome::Complete => {
                "These buckets no longer use the source. Keep its data until your applications have \
                 shown that nothing is missing, and back up the cluster with `vaultaire backup create FILE \
                 --passphrase-file PASSPHRASE_FILE`."
            }
        }
    }
}

impl BucketReport {
    fn new(plan: &BucketPlan) -> Self {
        let is_supported = |name: &str| plan.supported_settings.iter().any(|other| other == name);
        let settings = [
            (plan.versioning == "Enabled", "versioning"),
            (plan.versioning == "Suspended", "suspended-versioning"),
            (plan.has_object_lock, "object-lock"),
            (plan.settings.encrypts, "encryption"),
            (!plan.settings.policy.is_empty(), "policy"),
            (is_supported("tags"), "tags"),
            (is_supported("cors"), "cors"),
            (is_supported("lifecycle"), "lifecycle"),
            (is_supported("notifications"), "notifications"),
            (plan.settings.size_bytes_max.is_some(), "quota"),
        ];

        Self {
            name: plan.source.name.clone(),
            stage: session::stage_name(plan.state.stage()),
            listed: plan.inventory.as_ref().map(|inventory| inventory.totals),
            settings: settings.into_iter().filter(|(has, _)| *has).map(|(_, name)| name).collect(),
            completeness: None,
            late_writes: None,
            checks: Vec::new(),
            notes: plan.notes.clone(),
            blockers: plan.blockers.clone(),
            problem: None,
        }
    }

    /// Whether the source is known to have no data that the cluster lacks.
    fn is_proven(&self) -> bool {
        let has_other_data = |late: LateCounts| late.replaced > 0 || late.matched_by_size > 0;
        self.completeness != Some(Completeness::NotProven)
            && !self.late_writes.is_some_and(has_other_data)
    }

    fn row(&self) -> Vec<String> {
        let counts = match self.listed {
            Some(Totals { objects, versions, size_bytes }) => {
                [objects.to_string(), versions.to_string(), bytes(size_bytes)]
            }
            None => ["-"; 3].map(str::to_owned),
        };

        let mut row = vec![self.name.clone(), self.stage.to_owned()];
        row.extend(counts);
        row.push(self.settings.join(", "));
        row
    }
}

/// None: there is nothing to list. The lines may quote the source, so control characters are replaced.
fn list(title: &str, general: &[String], of_buckets: Vec<String>) -> Option<String> {
    let lines = general.iter().chain(&of_buckets);
    let lines = Vec::from_iter(lines.map(|line| line.replace(char::is_control, " ")));
    (!lines.is_empty()).then(|| format!("{title}:\n  - {}", lines.join("\n  - ")))
}
