//! Creates one-time sign-in links for the console.

use std::path::Path;

use vaultaire_cluster::error::Error;
use vaultaire_identity::sign_in::CODE_VALID_MS_MAX;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::output::{self, Output};

/// Prints a sign-in link for a new user. The node works without one, so errors are ignored.
pub async fn welcome(data_dir: &Path, output: Output) {
    if let Output::People = output
        && let Ok(made) = create(&Target::local(data_dir), String::new(), CODE_VALID_MS_MAX).await
    {
        let _ = output::line(&format!(
            "This link opens the console once; `vaultaire console` creates another:\n\n  {}\n",
            made.url
        ));
    }
}

pub async fn create(
    target: &Target,
    user: String,
    valid_ms: u64,
) -> Result<admin::CreateSignInCodeResponse, Error> {
    target.connect().await?.call(admin::CreateSignInCodeRequest { user, valid_ms }).await
}
