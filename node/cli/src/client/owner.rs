//! Chooses the owner of a new bucket when a command has no `--owner`.

use vaultaire_cluster::error::Error;
use vaultaire_proto::row::replication;
use vaultaire_runtime::admin;

use crate::client::Client;
use crate::output::bare;

const PAGES_MAX: usize = 10_000;

/// The user of `vaultaire dev`, who was the only default in earlier releases, and then the first
/// user of a server.
const PREFERRED: [&str; 2] = ["dev", "admin"];

pub async fn default(client: &Client) -> Result<String, Error> {
    let mut request = admin::ListUsersRequest::default();
    let mut names = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = client.call(request.clone()).await?;
        names.extend(page.users.iter().map(|user| bare(&user.name).to_owned()));
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    choose(&names).map(str::to_owned)
}

fn choose(names: &[String]) -> Result<&str, Error> {
    let is_local = |name: &&str| !name.starts_with(replication::USER_PREFIX);
    let users: Vec<&str> = names.iter().map(String::as_str).filter(is_local).collect();
    if let Some(preferred) = PREFERRED.into_iter().find(|name| users.contains(name)) {
        return Ok(preferred);
    }

    let why = match users[..] {
        [only] => return Ok(only),
        [] => {
            "the bucket needs an owner, and there is no user; create one with `vaultaire access-key create --name USER`"
        }
        _ => "specify the bucket owner with --owner; `vaultaire user list` shows the users",
    };
    Err(Error::Unmet(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(names: &[&str]) -> String {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        choose(&names).map_or_else(|error| error.to_string(), str::to_owned)
    }

    #[test]
    fn the_owner_is_dev_then_admin_then_the_only_user() {
        assert_eq!(chosen(&["admin", "ann", "dev"]), "dev");
        assert_eq!(chosen(&["ann", "admin"]), "admin");
        assert_eq!(chosen(&["remote@us", "ann"]), "ann");
        assert!(chosen(&["ann", "bob"]).contains("--owner"));
        assert!(chosen(&["remote@us"]).contains("access-key create"));
    }
}
