//! Compares the `[backup]` sections of the nodes. Each node follows its own, and that of the control group's leader
//! also applies to the clouds and the retention. A node without the schedule would therefore stop it without a failure.

use std::collections::BTreeSet;
use std::time::Duration;

use humantime::format_duration;
use vaultaire_proto::NodeId;

use super::code::Code;
use super::{CLUSTER, Problem};
use crate::config::settings::BackupSettings;

/// The schedule without its passphrase, or an empty text if there is none. Nodes of different releases compare this
/// text, so its format must not change.
pub fn describe(settings: Option<&BackupSettings>) -> String {
    let Some(settings) = settings.filter(|settings| !settings.to.is_empty()) else {
        return String::new();
    };

    format!(
        "to = {:?}, every = \"{}\", changes_every = \"{}\", keep = \"{}\"",
        Vec::from_iter(BTreeSet::from_iter(&settings.to)),
        format_duration(settings.every),
        format_duration(settings.changes_every.unwrap_or_default()),
        format_duration(Duration::from_millis(settings.kept_ms)),
    )
}

/// Reports schedules that differ, and a retention that has outlived its schedule, as after a restore on a reinstalled
/// machine. `schedules` are the results of [`describe`] on the nodes that store backups.
pub fn problem(schedules: &[(NodeId, &str)], kept_ms: u64) -> Option<Problem> {
    let (_, first) = schedules.first()?;

    let message = if schedules.iter().any(|(_, schedule)| schedule != first) {
        format!(
            "the nodes have different backup schedules, and only that of the leader of group 0 applies to \
             clouds and to the retention: {}",
            differences(schedules)
        )
    } else if first.is_empty() && kept_ms > 0 {
        format!(
            "scheduled backups have stopped: the cluster retains deleted data for {}, but no responding node \
             has a schedule in `[backup]`",
            format_duration(Duration::from_millis(kept_ms))
        )
    } else {
        return None;
    };
    Some(Problem::with_next_step(Code::BackupScheduleIgnored, CLUSTER, &message))
}

/// Lists each schedule once, with its nodes.
fn differences(schedules: &[(NodeId, &str)]) -> String {
    let distinct = BTreeSet::from_iter(schedules.iter().map(|(_, schedule)| *schedule));

    let clauses = distinct.into_iter().map(|schedule| {
        let owners = schedules.iter().filter(|(_, own)| *own == schedule);
        let nodes = Vec::from_iter(owners.map(|(node, _)| node.to_string()));
        let schedule = if schedule.is_empty() { "no schedule" } else { schedule };

        match nodes.as_slice() {
            [node] => format!("node {node} has {schedule}"),
            _ => format!("nodes {} have {schedule}", nodes.join(", ")),
        }
    });
    Vec::from_iter(clauses).join("; ")
}

#[cfg(test)]
mod tests {
    use vaultaire_cluster::data_dir::secrets::Secret;

    use super::*;

    fn schedule(to: &[&str]) -> String {
        describe(Some(&BackupSettings {
            to: to.iter().map(ToString::to_string).collect(),
            passphrase: Secret::new("correct horse battery"),
            every: Duration::from_secs(3600),
            changes_every: None,
            kept_ms: 7_200_000,
        }))
    }

    fn message(schedules: &[&str], kept_ms: u64) -> String {
        let schedules = Vec::from_iter((1..).map(NodeId).zip(schedules.iter().copied()));
        problem(&schedules, kept_ms).map(|problem| problem.message).unwrap_or_default()
    }

    #[test]
    fn equal_schedules_have_the_same_text_in_every_release() {
        let text = r#"to = ["cold", "hot"], every = "1h", changes_every = "0s", keep = "2h""#;
        assert_eq!(schedule(&["hot", "cold"]), text);
        assert_eq!(schedule(&[]), describe(None));
    }

    #[test]
    fn a_schedule_must_be_on_every_node() {
        let hot = schedule(&["hot"]);
        let cold = schedule(&["cold"]);

        assert_eq!(message(&[&hot, &hot], 1), "");
        assert!(message(&["", &hot, &hot], 0).contains("node 1 has no schedule; nodes 2, 3 have"));
        assert!(message(&[&hot, &cold], 1).contains(r#"node 2 has to = ["cold"]"#));
    }

    #[test]
    fn a_retention_needs_a_schedule() {
        assert_eq!(message(&["", ""], 0), "");
        assert_eq!(message(&[], 1), "", "earlier releases report no schedule");
        assert!(message(&["", ""], 1).starts_with("scheduled backups have stopped"));
    }
}
