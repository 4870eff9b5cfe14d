//! Groups and roles, which are both a name with a policy.

use maud::html;
use vaultaire_server::admin;
use vaultaire_server::roles::ROLES;

use crate::html::parts::{button, facts, form, input, named_link};
use crate::pages::{edit, people};
use crate::problem::Outcome;
use crate::visit::Visit;

const HERE: &str = "/people/groups";

const EXAMPLE: &str = r#"{"Version": "2012-10-17", "Statement": [{
  "Effect": "Allow",
  "Action": ["s3:ListBucket", "s3:GetObject"],
  "Resource": ["arn:aws:s3:::BUCKET", "arn:aws:s3:::BUCKET/*"]
}]}"#;

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let groups = visit.ask(admin::ListUserGroupsRequest {}).await?.groups;
    let roles = visit.ask(admin::ListRolesRequest {}).await?.roles;
    let trusted = |users: &[String]| input("Users who may assume it", "users", &users.join(", "));
    visit.page("Groups and roles", "vaultaire group list\nvaultaire role list", html! {
        (people::heading(visit, "People"))
        h2 { "Groups" }
        p { "A group gives its policy to its members. Put users into it on their own pages." }
        @for group in &groups {
            details {
                summary { (group.name) }
                (form(&named_link(HERE, &group.name), "Save", edit::fields("Policy", &group.policy, &group.policy)))
                (button(&named_link("/people/groups/delete", &group.name), "Delete…"))
            }
        }
        details { summary { "New group" } (form(HERE, "Add the group", html! { (input("Name", "name", "")) (edit::fields("Policy", "", EXAMPLE)) })) }
        h2 { "Roles" }
        p { "Programs take on a role for some hours, through STS." }
        @for role in &roles {
            details {
                summary { (role.name) }
                (facts(&[("ARN", &role.arn), ("Trusts tokens of", role.trusted_tokens.as_ref().map_or("", |tokens| &tokens.issuer))]))
                (form(&named_link("/people/roles", &role.name), "Save", html! { (trusted(&role.trusted_users)) (edit::fields("Policy", &role.policy, &role.policy)) }))
                div.row {
                    (button(&named_link("/people/sessions/end", &format!("{ROLES}{}", role.name)), "End its sessions"))
                    (button(&named_link("/people/roles/delete", &role.name), "Delete…"))
                }
            }
        }
        details {
            summary { "New role" }
            (form("/people/roles", "Add the role", html! { (input("Name", "name", "")) (trusted(&[])) (edit::fields("Policy", "", EXAMPLE)) }))
        }
    })
}

pub async fn save(visit: &Visit<'_>) -> Outcome {
    let (name, all) =
        (visit.text("name"), visit.ask(admin::ListUserGroupsRequest {}).await?.groups);
    let stored = all.into_iter().find(|group| group.name == name).unwrap_or_default().policy;
    let saved = async {
        visit
            .ask(admin::PutUserGroupRequest {
                group: Some(admin::UserGroup { name, policy: edit::draft(visit, &stored)? }),
            })
            .await?;
        visit.done(HERE, "Saved.")
    };
    saved.await.or_else(|problem| edit::again(visit, &stored, &problem))
}

pub async fn save_role(visit: &Visit<'_>) -> Outcome {
    let (name, all) = (visit.text("name"), visit.ask(admin::ListRolesRequest {}).await?.roles);
    let stored = all.into_iter().find(|role| role.name == name).unwrap_or_default();
    let trusted_users = visit
        .field("users")
        .split([',', ' '])
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect();
    let saved = async {
        let role = admin::AccessRole {
            name,
            trusted_users,
            policy: edit::draft(visit, &stored.policy)?,
            ..stored.clone()
        };
        visit.ask(admin::PutRoleRequest { role: Some(role) }).await?;
        visit.done(HERE, "Saved.")
    };
    saved.await.or_else(|problem| edit::again(visit, &stored.policy, &problem))
}

pub async fn delete(visit: &Visit<'_>) -> Outcome {
    let name = visit.text("name");
    if !visit.is_confirmed() {
        return visit.confirm(
            &format!("Delete the group {name}?"),
            "Delete",
            html! { p { "Its policy goes with it. It must have no members." } },
        );
    }
    visit.ask(admin::DeleteUserGroupRequest { name }).await?;
    visit.done(HERE, "The group is deleted.")
}

pub async fn delete_role(visit: &Visit<'_>) -> Outcome {
    let name = visit.text("name");
    if !visit.is_confirmed() {
        return visit.confirm(
            &format!("Delete the role {name}?"),
            "Delete",
            html! { p { "Its policy goes with it, and its sessions end at once." } },
        );
    }
    visit.ask(admin::DeleteRoleRequest { name }).await?;
    visit.done(HERE, "The role is deleted.")
}
