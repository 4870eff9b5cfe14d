//! The comparison of hosting options in `vaultaire simulate`: its inputs, and the setup that it writes.

pub mod text;
mod directory;

use vaultaire_cluster::error::Error;
use vaultaire_learner::hosting::{Hosting, Inputs, option, providers, setup};
use vaultaire_proto::prices::Book;

use crate::arguments::price_book;
use crate::commands::simulate::args::Args;
use crate::commands::simulate::hosting::directory::SetupDirectory;
use crate::commands::simulate::{print_warnings, to_cli_error};
use crate::output::print_note;

/// The inputs that can be validated before the access log is read.
pub struct Request {
    pub providers: Vec<Book>,
    directory: Option<SetupDirectory>,
}

impl Request {
    /// None: hosting options are not compared.
    pub fn new(args: &Args, book: &Book) -> Result<Option<Self>, Error> {
        let is_asked_for = args.hosting.is_given();
        if args.cluster || !(is_asked_for || args.compares()) {
            return Ok(None);
        }
        if args.log.is_none() {
            let why = "hosting options are compared from a log, and the cluster has logged no request for \
                this bucket: pass its access log with --log";
            return Err(Error::Usage(why.to_owned()));
        }

        let providers = match providers::to_compare(book, given_books(args)?) {
            Ok(providers) => providers,
            Err(error) if is_asked_for => return Err(Error::Usage(error.to_string())),
            Err(error) => {
                print_note(&format!("note: {error}"));
                return Ok(None);
            }
        };
        print_warnings(providers.iter().filter_map(price_book::warning));
        check_names(&providers, args.hosting.choose.as_deref())?;

        let directory = args.hosting.setup.as_deref().map(SetupDirectory::new).transpose()?;
        Ok(Some(Self { providers, directory }))
    }

    /// Writes the files of the chosen option, if that was asked for.
    pub fn write_setup(
        &self,
        args: &Args,
        inputs: Inputs<'_>,
        hosting: &Hosting,
    ) -> Result<(), Error> {
        let Some(directory) = &self.directory else { return Ok(()) };
        if let Some(provider) = inputs.advice.other_provider().filter(|_| args.prices.is_none()) {
            return Err(Error::Usage(format!(
                "--setup would write commands for {}, but the inputs are from {provider}: select its price \
                 book with --prices; `vaultaire costs prices show` lists the books",
                inputs.book.provider
            )));
        }

        let option = hosting.chosen(args.hosting.choose.as_deref()).map_err(to_cli_error)?;

        let prices = args.prices.as_deref().unwrap_or(&inputs.book.name);
        // The commands are run in another directory.
        let price_file = std::fs::canonicalize(prices).ok().map(|path| path.display().to_string());
        directory.write(&setup::files(inputs, option, price_file.as_deref().unwrap_or(prices)))?;

        let steps = directory.path().join(setup::STEPS_FILE);
        print_note(&format!("note: the steps for {} are in {}", option.name, steps.display()));
        Ok(())
    }
}

fn given_books(args: &Args) -> Result<Vec<Book>, Error> {
    let read = |name: &String| {
        let book = price_book::book(name)?;
        if providers::is_cloud(&book) {
            return Ok(book);
        }
        Err(Error::Usage(format!(
            "--compare-prices {name} has the prices of own hardware: set those with --disk-cost and --copies"
        )))
    };
    args.hosting.compare_prices.iter().map(read).collect()
}

/// Each option needs a name of its own, and `chosen` must be one of them.
fn check_names(providers: &[Book], chosen: Option<&str>) -> Result<(), Error> {
    let mut names: Vec<&str> = option::NAMES.to_vec();
    for book in providers {
        if names.contains(&book.name.as_str()) {
            return Err(Error::Usage(format!(
                "--compare-prices: two options are named {:?}; give each price book its own `name`",
                book.name
            )));
        }
        names.push(&book.name);
    }

    match chosen {
        Some(name) if !names.contains(&name) => Err(Error::Usage(format!(
            "--choose {name}: there is no such option; choose one of {}",
            names.join(", ")
        ))),
        Some(_) | None => Ok(()),
    }
}
