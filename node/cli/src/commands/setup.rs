//! `vaultaire setup`: turns an installed package into a running node, and applies later changes of its configuration.
//!
//! The configuration file is the only record of a node's setup. `config_file` writes it from the options, or extends
//! an existing one. Owners, the unit's paths and the certificate are then derived from that file, so a repeated or
//! interrupted run converges. `plan` makes every check before anything changes, and `apply` makes the changes.

mod options;
mod config_file;
mod certificate;
mod directories;
mod service;
mod plan;
mod apply;
mod summary;

use serde_json::json;
use vaultaire_cluster::error::Error;

use self::plan::Plan;
use crate::output::{Output, print_note};

pub type Args = options::Options;

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let plan = Plan::new(&args).await?;
    if args.dry_run {
        return print_plan(&plan, output);
    }

    for warning in &plan.warnings {
        print_note(&format!("warning: {warning}"));
    }
    apply::apply(&plan).await?;

    if args.for_restore {
        return output.print(&json!({ "started": false }), || {
            "The node is prepared, and is not started. Restore its cluster, and then start it:\n\n  \
             vaultaire cluster restore --secret-file FILE\n  \
             vaultaire setup"
                .to_owned()
        });
    }
    summary::print(&plan, output).await
}

fn print_plan(plan: &Plan, output: Output) -> Result<(), Error> {
    let steps = plan.steps();
    let value = json!({
        "dry_run": true, "steps": steps, "config": plan.config.text, "warnings": plan.warnings,
    });

    output.print(&value, || {
        let mut text = "Dry run: nothing was changed. The command would:\n".to_owned();
        text.extend(steps.iter().map(|step| format!("  {step}\n")));
        if plan.config.is_changed() {
            text += &format!("\nThe configuration would be:\n\n{}", plan.config.text);
        }
        text.extend(plan.warnings.iter().map(|warning| format!("\nwarning: {warning}")));
        text
    })
}
