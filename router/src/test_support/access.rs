//! Policies, identities and local clients for tests of access control.

use http::Request;
use s3s::Body;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::row::{AccessKey, Bucket};
use vaultaire_proto::{BucketName, Consistency, Operation, Response};

use super::sign::Keys;
use super::world::{TestResponse, World};
use crate::access;
use crate::local::LocalClient;

/// A statement about `arn:aws:s3:::{path}`. `condition` is the content of its `Condition`.
pub fn statement(effect: &str, action: &str, path: &str, condition: &str) -> String {
    format!(
        r#"{{"Effect": "{effect}", "Action": "{action}", "Resource": "arn:aws:s3:::{path}", "Condition": {{{condition}}}}}"#
    )
}

pub fn policy(statements: &[String]) -> String {
    format!(r#"{{"Version": "2012-10-17", "Statement": [{}]}}"#, statements.join(","))
}

/// The same for a bucket, about one user.
pub fn policy_about(user: &str, statements: &[String]) -> String {
    let principal = format!(r#""Principal": {{"AWS": "arn:aws:iam::1:user/{user}"}}, "Effect""#);
    policy(statements).replace(r#""Effect""#, &principal)
}

pub async fn get(client: &LocalClient, uri: &str) -> TestResponse {
    TestResponse::of(client.send(Request::get(uri).body(Body::empty()).unwrap()).await).await
}

impl World {
    /// A cluster with identity commands, in which Ann has the objects `a/k` and `b/k` in `photos`.
    pub async fn with_photos() -> Self {
        let world = Self::with_bucket("photos").await;
        world.apply(Operation::RaiseCommandLevel { command_level: IDENTITY_LEVEL }).await;
        world.put("/photos/a/k").body("a").await.expect(200);
        world.put("/photos/b/k").body("b").await.expect(200);
        world
    }

    pub async fn apply(&self, operation: impl Into<Operation>) {
        let response = self.control(operation.into()).await;
        assert!(!matches!(response, Response::Rejected(_)), "{response:?}");
    }

    pub async fn key_row(&self, keys: &Keys) -> AccessKey {
        let row =
            queries::access_key(&*self.catalog, Consistency::Linearizable, keys.access.clone());
        row.await.unwrap().unwrap()
    }

    pub async fn photos(&self) -> Bucket {
        let name = BucketName::parse("photos").unwrap();
        access::read(self.service.context(), &name).await.unwrap().unwrap()
    }

    pub async fn set_user_policy(&self, keys: &Keys, statements: &[String]) {
        let user = self.key_row(keys).await.user;
        let change = UserRulesChange::UserPolicy { user, policy: policy(statements) };
        self.apply(Operation::ChangeUserRules(change)).await;
    }

    pub fn local(&self) -> LocalClient {
        LocalClient::of_cluster(self.service.clone())
    }
}
