//! `vaultaire completions`: a script that a shell reads to complete our command line.

use clap_complete::Shell;
use vaultaire_cluster::error::Error;

use crate::output;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The shell.
    shell: Shell,
}

pub fn run(args: &Args, mut program: clap::Command) -> Result<(), Error> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut program, "vaultaire", &mut script);
    output::line(String::from_utf8_lossy(&script).trim_end())
}
