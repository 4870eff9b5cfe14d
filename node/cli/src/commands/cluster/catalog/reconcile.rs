//! `vaultaire cluster reconcile`: lists where the metadata and the backends differ after a recovery, and advises
//! the next step. The server decides whether garbage collection may resume.

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::client::reconcile::{Args, Found, Next, held_rules_advice};
use crate::output::{Output, dollars};

pub async fn run(target: &Target, args: Args, output: Output) -> Result<(), Error> {
    let found = Found::list(target, args, output).await?;
    let restore_nano_usd = found.archived.restore_price(target).await?;

    let client = target.connect().await?;
    let info = client.call(admin::GetInfoRequest {}).await?;
    let is_kept = info.has_unknown;
    let mut next = match is_kept {
        true if found.unexamined > 0 || found.unlisted > 0 => Next::Examine,
        true => Next::Decide,
        false => Next::Nothing,
    };
    let mut held_buckets = 0;
    if let Some(unknown_max) = args.discard {
        found.ensure_listed(unknown_max)?;
        let accepted = admin::LetUnknownGoRequest {
            unknown_max: args.discard,
            unexamined_max: args.accept_loss.unwrap_or_default(),
            read_clouds: args.read_clouds,
            has_all_changes: false,
        };
        let ended =
            output.while_showing("checking all backends again", client.call(accepted)).await?;
        held_buckets = ended.held_buckets;

        let info = client.call(admin::GetInfoRequest {}).await?;
        next = match info.deletions_paused_since_ms {
            Some(_) => Next::Resume,
            None => Next::Done,
        };
    }
    let value = json!({
        "unknown": found.unknown,
        "unexamined": found.unexamined,
        "unrecovered": found.unrecovered,
        "archived": found.archived.count(),
        "restore_nano_usd": restore_nano_usd,
        "missing": found.missing,
        "unreadable": found.unreadable,
        "unlisted_backends": found.unlisted,
        "found_again": found.again,
        "unread_bytes": found.unread_bytes,
        "findings": found.listed,
        "deletions_wait": is_kept && args.discard.is_none(),
        "held_buckets": held_buckets,
    });
    output.print(&value, || {
        let text = found.text(next, &archive_advice(&found, args, restore_nano_usd));
        match held_rules_advice(held_buckets) {
            Some(advice) => format!("{text}\n\n{advice}"),
            None => text,
        }
    })
}

fn archive_advice(found: &Found, args: Args, nano_usd: Option<i64>) -> String {
    let blobs = found.archived.count();
    if blobs == 0 || args.discard.is_some() {
        return String::new();
    }
    if args.restore {
        return format!(
            "\n{blobs} blob(s) are being restored from archives, which can take hours."
        );
    }

    let price = nano_usd.map_or("an unknown price".to_owned(), dollars);
    format!(
        "\n{blobs} blob(s) are archived. Unless a restore is in progress, \
         `vaultaire cluster reconcile --restore` restores them, for {price}."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn salvage_is_advised_only_for_unknown_blobs() {
        let advice = |unknown| Found { unknown, ..Found::default() }.text(Next::Decide, "");

        assert!(advice(2).contains("cluster salvage"));
        assert!(!advice(0).contains("salvage") && advice(0).contains("--discard 0"));
    }

    #[test]
    fn the_advised_discard_examines_blobs_as_the_check_did() {
        let advice = |read_clouds| {
            Found { unknown: 2, read_clouds, ..Found::default() }.text(Next::Decide, "")
        };

        assert!(advice(true).ends_with("--discard 2 --read-clouds"));
        assert!(advice(false).ends_with("--discard 2"));
    }
}
