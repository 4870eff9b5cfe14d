//! `vaultaire simulate --adopted`: fetches an adopted bucket's access log and inventory from the cluster, so that
//! the user need not supply them as files.

use std::fs;

use tempfile::TempDir;
use vaultaire_cluster::error::Error;
use vaultaire_learner::provider::Provider;
use vaultaire_planning::learning::adopted::files::END;
use vaultaire_planning::learning::log_files::INVENTORY;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use super::args::Args;
use super::input;
use crate::output::{print_note, time};
use crate::runtime::run_command;

/// Returns the same arguments with the fetched log and inventory, and the folder that holds those.
pub fn fetch(args: &Args, name: &str) -> Result<(Args, TempDir), Error> {
    let (with_log, with_inventory) = (args.log.is_none(), args.inventory.is_empty());
    let ((folder, log), mut since) = (input::new_folder()?, String::new());
    run_command(async {
        let (client, name) = (args.target.connect().await?, format!("{BUCKETS}{name}"));
        let listed = client.call(admin::ListAdoptionsRequest { name: name.clone() }).await?;
        let adoption = listed.adoptions.into_iter().next().unwrap_or_default();
        check_present_rules(args, &adoption)?;
        since = time(adoption.since_ms);
        let parts =
            client.call(admin::ReadAdoptedBucketRequest { name, with_log, with_inventory }).await?;
        input::receive(parts, folder.path(), &log, END).await
    })?;
    let mut args = args.clone();
    args.inventory.extend(with_inventory.then(|| folder.path().join(INVENTORY)));
    if with_log {
        let files = fs::read_dir(&log).map_err(|source| Error::file("read", &log, source))?;
        let has_lines = files.flatten().any(|file| file.file_name() != END);
        print_note(&match has_lines {
            true => format!(
                "warning: only requests through this cluster are known, since {since}; if \
                 applications also read the source bucket directly, pass its access log with --log"
            ),
            false => format!(
                "note: the access log has no request for this bucket since {since}, so only its \
                 inventory is analyzed"
            ),
        });
        args.log = has_lines.then_some(log);
    }
    Ok((args, folder))
}

/// Checks for existing lifecycle rules, since applying the generated file would replace them all.
fn check_present_rules(args: &Args, adoption: &admin::Adoption) -> Result<(), Error> {
    let count = adoption.survey.as_ref().and_then(|survey| survey.lifecycle_rules);
    if args.lifecycle.is_some() || count == Some(0) {
        return Ok(());
    }
    let provider =
        if adoption.azure_account.is_empty() { Provider::Amazon } else { Provider::Azure };
    let advice = format!(
        "the bucket {} lifecycle rules: save the output of `{}`, and pass that file with --lifecycle",
        if count.is_some() { "has" } else { "may have" },
        provider.fetch_command(&adoption.source_bucket)
    );
    match args.rules {
        Some(_) => Err(Error::Usage(format!("--rules would replace them all, and {advice}"))),
        None => {
            print_note(&format!("warning: {advice}"));
            Ok(())
        }
    }
}
