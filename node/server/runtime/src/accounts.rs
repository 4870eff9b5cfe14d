//! Creates users and access keys without an admin call, for start-up, replication and identity.

use vaultaire_cluster::catalog::attribution;
use vaultaire_cluster::catalog::commands::{Proposer, accepted, rejected};
use vaultaire_cluster::data_dir::secrets::{Credentials, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{AccessKey, User};
use vaultaire_proto::{GroupId, Operation, Rejection, Response, UserId};

use crate::grpc::{completed_calls, names};

/// Finds the user of this name, or creates it.
pub async fn ensure_user(proposer: &Proposer, name: &str) -> Result<User, Error> {
    let resource = format!("{}{name}", names::USERS);
    let existing = queries::user_by_name(proposer.catalog(), name).await?;
    if completed_calls::was_deleted(&resource, existing.as_ref().map(|user| user.id.0)).await? {
        return Err(rejected(&resource, Rejection::NoSuchUser));
    }

    // The running call's audit record belongs to its main change, which may still be refused.
    let record = attribution::for_step("CreateUser", &resource).filter(|_| existing.is_none());
    let operation = Operation::CreateUser { name: name.to_owned() };
    let commit = Box::pin(proposer.commit(GroupId::CONTROL, operation));
    let (response, _) = attribution::scope(record, commit).await;

    let found = match response? {
        Response::User(user) => Some(user),
        Response::Rejected(Rejection::AlreadyExists) => {
            queries::user_by_name(proposer.catalog(), name).await?
        }
        other => {
            accepted(&format!("user {name}"), other)?;
            None
        }
    };
    found.ok_or(Error::UnexpectedAnswer { question: "create user" })
}

/// Commits an access key, with its secret encrypted by the key file that all members have.
pub async fn create_key(
    proposer: &Proposer,
    cipher: &SecretCipher,
    user: UserId,
    credentials: &Credentials,
) -> Result<AccessKey, Error> {
    let Credentials { access_key, secret_key } = credentials;
    let subject = format!("access key {access_key}");
    let operation = Operation::CreateAccessKey {
        user,
        access_key: access_key.clone(),
        encrypted_secret: cipher.encrypt_secret_key(access_key, secret_key),
    };
    let response = proposer.commit_accepted(&subject, GroupId::CONTROL, operation).await?;
    let Response::AccessKey(row) = response else {
        return Err(Error::UnexpectedAnswer { question: "create access key" });
    };
    Ok(row)
}
