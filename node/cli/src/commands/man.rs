//! `vaultaire man`: writes manual pages, from the same text as `--help`.

use std::path::PathBuf;

use vaultaire_cluster::error::Error;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The output directory, such as /usr/local/share/man/man1.
    folder: PathBuf,
}

pub fn run(args: &Args, program: clap::Command) -> Result<(), Error> {
    std::fs::create_dir_all(&args.folder)
        .and_then(|()| clap_mangen::generate_to(program, &args.folder))
        .map_err(|source| Error::file("write manual pages into", &args.folder, source))
}
