//! The files that `vaultaire simulate` writes. Each is checked for writability before the simulation begins.

use std::fs::File;
use std::io::{self, BufWriter, Seek};
use std::path::{Path, PathBuf};

use vaultaire_cluster::error::Error;
use vaultaire_learner::advice::{Advice, table};
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::lifecycle::terraform;
use vaultaire_learner::logs::Log;
use vaultaire_learner::page;
use vaultaire_learner::provider::Provider;
use vaultaire_learner::simulator::decision_files;
use vaultaire_learner::simulator::findings::Findings;
use vaultaire_learner::simulator::simulate::SimulationResult;
use vaultaire_proto::prices::Book;

use crate::commands::simulate::args::Args;
use crate::commands::simulate::to_cli_error;
use crate::output::print_note;
use crate::output_files::{NamedFile, OutputFile, refuse_overlaps};

pub struct Outputs {
    decisions: Option<OutputFile>,
    model: Option<OutputFile>,
    page: Option<OutputFile>,
    folders: Option<OutputFile>,
    rules: Option<(OutputFile, Language, Provider)>,
    records: Option<OutputFile>,
    /// The temporary file that receives the planner's decisions during the simulation.
    pub draft: Option<File>,
}

#[derive(Clone, Copy)]
enum Language {
    Json,
    Terraform,
}

impl Outputs {
    pub fn new(args: &Args, book: &Book) -> Result<Self, Error> {
        let mut inputs = NamedFile::given(&[
            ("--log", args.log.as_deref()),
            // It may also be the name of a built-in book.
            ("--prices", args.prices.as_deref().map(Path::new).filter(|path| path.exists())),
            ("--lifecycle", args.lifecycle.as_deref()),
            ("--model", args.model.as_deref()),
        ]);
        let inventories = args.inventory.iter();
        inputs.extend(inventories.map(|path| NamedFile { option: "--inventory", path }));
        inputs.extend(args.bill.iter().map(|path| NamedFile { option: "--bill", path }));
        let books = args.hosting.compare_prices.iter().map(Path::new).filter(|path| path.exists());
        inputs.extend(books.map(|path| NamedFile { option: "--compare-prices", path }));
        let outputs = NamedFile::given(&[
            ("--decisions", args.decisions.as_deref()),
            ("--write-model", args.write_model.as_deref()),
            ("--report", args.report.as_deref()),
            ("--folders", args.folders.as_deref()),
            ("--rules", args.rules.as_deref()),
            ("--records", args.records.as_deref()),
            ("--setup", args.hosting.setup.as_deref()),
        ]);
        refuse_overlaps(&inputs, &outputs)?;
        if args.cluster && args.rules.is_some() {
            let why = "--rules: a provider's lifecycle rules cannot move the objects of a cluster; use `vaultaire tier bucket` instead";
            return Err(Error::Usage(why.to_owned()));
        }
        let rules = args.rules.as_deref().map(|path| rules(path, book)).transpose()?;
        let file = |path: &Option<PathBuf>| path.as_deref().map(OutputFile::new).transpose();
        let records = file(&args.records)?;
        Ok(Self {
            decisions: file(&args.decisions)?,
            model: file(&args.write_model)?,
            page: file(&args.report)?,
            folders: file(&args.folders)?,
            rules,
            draft: records.as_ref().map(OutputFile::draft).transpose()?,
            records,
        })
    }

    pub fn has_decisions(&self) -> bool {
        self.decisions.is_some()
    }

    /// Writes the rules and the table of folders.
    pub fn write_advice(&self, advice: &Advice) -> Result<(), Error> {
        if let Some(file) = &self.folders {
            file.write(|out| {
                table::write_folders(out, advice).map_err(|error| unwritten(file, error))
            })?;
        }
        let Some((file, language, provider)) = &self.rules else { return Ok(()) };
        let Some(json) = advice.rules_json() else {
            print_note("note: no lifecycle rule would save anything, so --rules wrote no file");
            return Ok(());
        };
        match language {
            Language::Terraform => {
                file.write_all(terraform::resources(*provider, &advice.change).as_bytes())
            }
            Language::Json => {
                if !advice.change.present.is_given {
                    print_note(
                        "note: these rules replace the bucket's existing rules: pass the existing \
                         rules with --lifecycle to keep them",
                    );
                }
                file.write_all(json.as_bytes())
            }
        }
    }

    /// Writes what policies did and the weights, but not the planned decisions.
    pub fn write_policies(
        &self,
        log: &Log,
        book: &Book,
        outcome: &mut SimulationResult,
    ) -> Result<(), Error> {
        if let Some(file) = &self.decisions {
            file.write(|out| {
                let written = decision_files::write_decisions(out, log, book, outcome);
                written.map_err(|error| unwritten(file, error))
            })?;
        }
        let model = outcome.model.as_deref().unwrap_or_default();
        self.model.as_ref().map_or(Ok(()), |file| file.write_all(model))
    }

    pub fn write_page(&self, findings: Findings<'_>) -> Result<(), Error> {
        self.page.as_ref().map_or(Ok(()), |file| file.write_all(page::html(findings).as_bytes()))
    }

    /// Writes the planned decisions from their draft.
    pub fn write_records(&self, draft: BufWriter<File>) -> Result<(), Error> {
        let Some(file) = &self.records else { return Ok(()) };
        let mut draft = draft.into_inner().map_err(|error| file.failed(error.into_error()))?;
        draft.rewind().map_err(|source| file.failed(source))?;
        file.write(|out| io::copy(&mut draft, out).map(drop).map_err(|source| file.failed(source)))
    }
}

fn unwritten(file: &OutputFile, error: LearnerError) -> Error {
    match error {
        LearnerError::Unwritten { source } => file.failed(source),
        other => to_cli_error(other),
    }
}

/// The file for lifecycle rules, their format (from its extension), and the provider that applies them.
fn rules(path: &Path, book: &Book) -> Result<(OutputFile, Language, Provider), Error> {
    let Some(provider) = Provider::of(book) else {
        return Err(Error::Usage(format!(
            "--rules: {} has the prices of {}, which does not support lifecycle transitions",
            book.name, book.provider
        )));
    };
    let language = match path.extension().and_then(|ending| ending.to_str()) {
        Some("json") => Language::Json,
        Some("tf") => Language::Terraform,
        _ => {
            return Err(Error::Usage(format!(
                "--rules {}: the name has to end in .json, or in .tf for Terraform",
                path.display()
            )));
        }
    };
    Ok((OutputFile::new(path)?, language, provider))
}
