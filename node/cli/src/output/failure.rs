//! How a failed command reports its error. Messages may change between releases, so each error also has
//! a code for programs. Most codes are those of gRPC, which the admin API returns for the same error.

use serde_json::json;
use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status;

use crate::output::{Output, print_note};

const INVALID_ARGUMENT: &str = "invalid_argument";

#[derive(Debug)]
pub struct Failure {
    code: &'static str,
    message: String,
}

impl Failure {
    pub fn of(error: &Error) -> Self {
        Self { code: code_of(error), message: with_causes(error) }
    }

    pub fn of_command_line(error: &clap::Error) -> Self {
        let text = error.to_string();
        let first_paragraph = text.split("\n\n").next().unwrap_or_default();
        let message = first_paragraph.trim_start_matches("error: ").trim_end().to_owned();

        Self { code: INVALID_ARGUMENT, message }
    }

    /// The code gets no line of its own, because scripts and service managers show only the last one.
    pub fn print(&self) {
        print_note(&format!("error: {} [{}]", self.message, self.code));
    }

    /// With `--json`, writes the last line of stderr. Stdout may already have the command's JSON value.
    pub fn print_json(&self, output: Output) {
        let Self { code, message } = self;

        if output == Output::Programs {
            print_note(&json!({ "error": { "code": code, "message": message } }).to_string());
        }
    }
}

fn with_causes(error: &Error) -> String {
    let mut text = error.to_string();
    let mut cause = std::error::Error::source(error);

    while let Some(deeper) = cause {
        let deeper_text = deeper.to_string();
        // Most messages include their direct cause already.
        if !text.contains(&deeper_text) {
            text.push_str(": ");
            text.push_str(&deeper_text);
        }
        cause = deeper.source();
    }
    text
}

fn code_of(error: &Error) -> &'static str {
    match error {
        Error::NoNode { .. } | Error::NodeStarts { .. } => "no_node",
        Error::Problem(_) => "problem_found",
        Error::Config { .. }
        | Error::Setting { .. }
        | Error::DefaultCredentials { .. }
        | Error::Tls { .. } => "invalid_configuration",
        Error::DataDirUnwritable { .. }
        | Error::DataDirInUse { .. }
        | Error::DataDirForeign { .. }
        | Error::DataDirNewer { .. }
        | Error::RowsNewer { .. }
        | Error::OtherCluster { .. } => "data_dir_unusable",
        Error::File { .. } | Error::Bind { .. } => "io_error",
        Error::Simulation(_) => "simulation_failed",
        _ => name_of(status::code_of(error)),
    }
}

fn name_of(code: Code) -> &'static str {
    match code {
        Code::InvalidArgument | Code::OutOfRange => INVALID_ARGUMENT,
        Code::NotFound => "not_found",
        Code::AlreadyExists => "already_exists",
        Code::FailedPrecondition => "failed_precondition",
        Code::Unauthenticated => "unauthenticated",
        Code::PermissionDenied => "permission_denied",
        Code::Aborted => "aborted",
        Code::ResourceExhausted => "resource_exhausted",
        Code::Unavailable => "unavailable",
        Code::Unknown | Code::DeadlineExceeded | Code::Cancelled => "outcome_unknown",
        Code::Unimplemented => "unimplemented",
        Code::DataLoss => "data_loss",
        Code::Internal | Code::Ok => "internal",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_code_of_the_admin_api() {
        let manual = include_str!("../../../../deploy/manual/reference/cli.md");

        for code in (1..=16).map(Code::from_i32) {
            assert!(manual.contains(&format!("| `{}` |", name_of(code))), "{code:?}");
        }
    }
}
