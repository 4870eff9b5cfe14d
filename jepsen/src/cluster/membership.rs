//! Reads and changes the membership with an operator's commands, sent to whichever node answers.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::site::Site;
use crate::error::Error;

/// How long a change of membership may take.
const SETTLE_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinRole {
    Voter,
    Learner,
    Gateway,
}

impl JoinRole {
    fn flag(self) -> Option<&'static str> {
        match self {
            Self::Voter => None,
            Self::Learner => Some("--learner"),
            Self::Gateway => Some("--gateway"),
        }
    }
}

/// A present or former node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    pub name: String,
    pub is_voter: bool,
    pub state: String,
    /// How many groups the node leads.
    pub leads: usize,
}

impl Member {
    /// Whether no change of this member is in progress.
    fn is_settled(&self) -> bool {
        ["member", "removed"].contains(&self.state.as_str())
    }
}

impl Site {
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let answer = self.run_cli_on_any(&["cluster", "members"]).await?;
        Ok(read(&answer))
    }

    /// What `vaultaire info` tells of each voter.
    pub async fn voter_reports(&self) -> Result<Vec<Value>, Error> {
        let info = self.run_cli_on_any(&["info"]).await?;
        let nodes = info["nodes"].as_array().map_or(&[][..], Vec::as_slice);
        Ok(nodes.iter().filter(|node| node["role"] == "voter").cloned().collect())
    }

    /// The current member in a slot.
    pub async fn member(&self, number: u32) -> Result<Option<Member>, Error> {
        let name = Self::name(number);
        let members = self.members().await?;
        Ok(members.into_iter().find(|member| member.name == name && member.state != "removed"))
    }

    /// The current member in a slot, if any node knows it. One that just started may be behind, so
    /// a majority has to answer before there is none.
    async fn known_member(&self, number: u32) -> Result<Option<Member>, Error> {
        let name = Self::name(number);
        let (mut answers, mut last) = (0, None);
        for asked in 0..self.storage_nodes {
            match self.run_cli(asked, &["cluster", "members"]).await {
                Ok(answer) => {
                    let is_current = |one: &Member| one.name == name && one.state != "removed";
                    if let Some(member) = read(&answer).into_iter().find(is_current) {
                        return Ok(Some(member));
                    }
                    answers += 1;
                }
                Err(error) => last = Some(error),
            }
        }
        match last {
            Some(error) if answers * 2 <= self.storage_nodes => Err(error),
            _ => Ok(None),
        }
    }

    /// The storage node that leads the most groups.
    pub async fn leader(&self) -> Option<u32> {
        let members = self.members().await.ok()?;
        let most = members.iter().filter(|one| one.state != "removed" && one.leads > 0);
        let name = &most.max_by_key(|member| member.leads)?.name;
        (0..self.storage_nodes).find(|number| Self::name(*number) == *name)
    }

    /// Waits until no change of membership is in progress.
    pub async fn wait_until_settled(&self) -> Result<(), Error> {
        self.retry_until("a settled membership", || async {
            let members = self.members().await?;
            Ok(!members.is_empty() && members.iter().all(Member::is_settled))
        })
        .await
    }

    /// Joins a new node in an empty slot to the cluster.
    pub async fn join(&self, number: u32, role: JoinRole) -> Result<(), Error> {
        let answer = self.run_cli_on_any(&["cluster", "token"]).await?;
        let token = answer["token"].as_str().unwrap_or_default();
        let token_file = self.token_file(number);
        std::fs::write(&token_file, token).map_err(Error::file("write", &token_file))?;
        let token_file = token_file.to_string_lossy();
        let mut last = None;
        for member in (0..self.storage_nodes).filter(|member| *member != number) {
            let args = ["cluster", "join", "--member", self.peer(member), "--token-file"];
            let args = args.into_iter().chain([token_file.as_ref()]);
            let args: Vec<&str> = args.chain(role.flag()).collect();
            match self.run_with_config(number, &args).await {
                Ok(()) => return Ok(()),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| Error::command("joining", "there is no other node")))
    }

    /// Removes the node in a slot, if there is one, and waits until that is done. Its disks count
    /// as lost, and their objects are copied again from other nodes.
    pub async fn remove(&self, number: u32) -> Result<(), Error> {
        self.retry_until("the removal of a node", || async {
            let Some(member) = self.known_member(number).await? else { return Ok(true) };
            if member.state != "leaving" {
                self.run_cli_on_any(&["cluster", "remove", &member.id, "--lost"]).await?;
            }
            Ok(false)
        })
        .await
    }

    /// Makes a node a voter or a learner, and waits until that is done.
    pub async fn set_role(&self, number: u32, is_voter: bool) -> Result<(), Error> {
        self.retry_until("a change of who votes", || async {
            let Some(member) = self.member(number).await? else { return Ok(true) };
            if member.is_voter != is_voter {
                let verb = if is_voter { "promote" } else { "demote" };
                self.run_cli_on_any(&["cluster", verb, &member.id]).await?;
                return Ok(false);
            }
            Ok(member.is_settled())
        })
        .await
    }

    /// Repeats a step until it returns true. Errors are retried, since their causes are temporary.
    pub async fn retry_until<F: Future<Output = Result<bool, Error>>>(
        &self,
        what: &str,
        is_done: impl Fn() -> F,
    ) -> Result<(), Error> {
        let began = Instant::now();
        loop {
            let why = match is_done().await {
                Ok(true) => return Ok(()),
                Ok(false) => "it was not done in time".to_owned(),
                Err(error) => error.to_string(),
            };
            if began.elapsed() > SETTLE_MAX {
                return Err(Error::command(what, why));
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

fn read(answer: &Value) -> Vec<Member> {
    let text = |member: &Value, name: &str| member[name].as_str().unwrap_or_default().to_owned();
    let members = answer["members"].as_array().map_or(&[][..], Vec::as_slice);
    let one = |member: &Value| Member {
        id: text(member, "node"),
        name: text(member, "node_name"),
        is_voter: text(member, "role") == "voter",
        state: text(member, "state"),
        leads: member["leads"].as_array().map_or(0, Vec::len),
    };
    members.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_read_from_what_the_command_prints() {
        let answer = serde_json::json!({ "members": [
            { "node": "1", "node_name": "node-0", "role": "voter", "state": "member", "leads": ["0", "3"] },
            { "node": "4", "node_name": "node-1", "role": "learner", "state": "joining", "leads": [] },
        ] });
        let members = read(&answer);
        assert_eq!(members.len(), 2);
        assert!(members[0].is_voter && members[0].is_settled() && members[0].leads == 2);
        assert!(!members[1].is_voter && !members[1].is_settled() && members[1].id == "4");
    }
}
