//! The members of the cluster: inviting one, its vote, and removing it.

use maud::{Markup, html};
use vaultaire_server::admin;
use vaultaire_server::admin::{MemberPhase, MemberRole};

use crate::html::parts::{button, checkbox, copyable, link, named_link, prose, table};
use crate::html::words::{bare, duration, quoted, size, time, variant};
use crate::problem::Outcome;
use crate::visit::Visit;

pub async fn list(visit: &Visit<'_>) -> Outcome<Markup> {
    let nodes = visit.ask(admin::GetInfoRequest {}).await?.nodes;
    let role = |node: &admin::NodeInfo, role: MemberRole, label| {
        button(
            &link("/storage/nodes/role", &[("name", &node.name), ("role", role.as_str_name())]),
            label,
        )
    };
    Ok(html! {
        (table(&["Node", "Role", "State", "Room for metadata", ""], "", html! {
            @for node in &nodes {
                tr {
                    th { (bare(&node.name)) ": " (node.node_name) @for problem in &node.problems { small { (prose(problem)) } } }
                    td { (variant(node.role().as_str_name())) @if node.phase() != MemberPhase::Member { ", " (variant(node.phase().as_str_name())) } }
                    @if node.error.is_empty() {
                        td { (node.version) ", up " (duration(node.uptime_ms)) } td { (size(node.disk_free_bytes)) " free" }
                    } @else {
                        td colspan="2" { b { "does not answer" } }
                    }
                    td {
                        @if visit.may_operate() && nodes.len() > 1 {
                            @if node.role() == MemberRole::Voter { (role(node, MemberRole::Learner, "Take its vote…")) }
                            @if node.role() == MemberRole::Learner { (role(node, MemberRole::Voter, "Give it a vote…")) }
                            " " (button(&named_link("/storage/nodes/remove", &node.name), "Remove…"))
                        }
                    }
                }
            }
        }))
        @if visit.may_operate() { (button("/storage/nodes/invite", "Add a node")) }
    })
}

pub async fn invite(visit: &Visit<'_>) -> Outcome {
    let invitation = visit.ask(admin::CreateJoinTokenRequest::default()).await?;
    let members = visit.ask(admin::ListMembersRequest {}).await?.members;
    let member = members
        .into_iter()
        .find(|member| member.role() == MemberRole::Voter && member.phase() == MemberPhase::Member)
        .unwrap_or_default();
    let lines = format!(
        "echo {} > token\nvaultaire cluster join --config vaultaire.toml --member {} --token-file token\nvaultaire server --config vaultaire.toml",
        quoted(&invitation.token),
        quoted(&member.address)
    );
    visit.page("Add a node", "vaultaire cluster token", html! {
        h1 { "Add a node" }
        p { "Run this on the new machine, with its configuration file. The token lets one node in, until " (time(invitation.expires_at_ms)) "." }
        (copyable(&lines))
    })
}

pub async fn set_role(visit: &Visit<'_>) -> Outcome {
    let (name, role) =
        (visit.text("name"), MemberRole::from_str_name(visit.field("role")).unwrap_or_default());
    if !visit.is_confirmed() {
        return visit.confirm(&format!("Make node {} a {}?", bare(&name), variant(role.as_str_name())), "Change it", html! {
            p { "The cluster serves while more than half of its voters run. Three or five are best." }
        });
    }
    visit.ask(admin::SetRoleRequest { name, role: role.into(), request_id: String::new() }).await?;
    visit.done("/storage", "The change has begun.")
}

pub async fn remove(visit: &Visit<'_>) -> Outcome {
    let name = visit.text("name");
    if !visit.is_confirmed() {
        return visit.confirm(&format!("Remove node {} for ever?", bare(&name)), "Remove", html! {
            p { "Its disks must be empty or lost. It is refused if that would lose an object or the quorum." }
            (checkbox("It is dead, and its disks are lost", "lost", "yes", false))
        });
    }
    visit
        .ask(admin::RemoveMemberRequest { name, lost: visit.has("lost"), ..Default::default() })
        .await?;
    visit.done("/storage", "The node is being removed.")
}
