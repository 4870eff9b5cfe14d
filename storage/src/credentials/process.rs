//! Credentials that a program prints: the `credential_process` of a profile. Errors show neither the
//! command nor anything that it prints, since both may hold secrets.

use std::process::Stdio;

use aws_credential_types::provider::error::CredentialsError;
use tokio::process::Command;

use super::Found;
use super::document::Document;
use super::fetch::{self, ANSWER_BYTES_MAX};

/// The caller limits the time. The shell is killed when the caller gives up.
pub async fn run(profile: &str, command: &str) -> Found {
    let failed = |why: String| {
        CredentialsError::provider_error(format!(
            "the `credential_process` of profile `{profile}` failed ({why}); run it by hand to see why"
        ))
    };
    let printed = printed(command).await.map_err(|error| failed(error.to_string()))?;
    Document::parse(&printed).and_then(|document| document.of_program()).map_err(failed)
}

async fn printed(command: &str) -> std::io::Result<String> {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = shell.kill_on_drop(true).spawn()?;
    let output = child.stdout.take().expect("the output is piped");
    let printed = fetch::text(output, ANSWER_BYTES_MAX).await?;
    match child.wait().await? {
        status if status.success() => Ok(printed),
        status => Err(std::io::Error::other(status.to_string())),
    }
}
