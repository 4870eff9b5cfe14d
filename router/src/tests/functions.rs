//! Permission to call functions. This node has no runner, so a permitted call ends with 501.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::{BucketChange, UserRulesChange};
use vaultaire_proto::row::function::{Function, FunctionInput};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketName, Consistency, Operation, Response, UserId};

use crate::test_support::access::{policy, statement};
use crate::test_support::world::World;

const PERMITTED: u16 = 501;

async fn install_redaction(world: &World, input: FunctionInput) {
    let function = Function {
        name: "redact".to_owned(),
        module: "module".to_owned(),
        sha256: [1; 32],
        content_type: String::new(),
        memory_bytes_max: 1 << 20,
        time_ms_max: 1,
        public_arguments: Vec::new(),
        input,
    };
    let change =
        BucketChange::SetFunction { name: function.name.clone(), function: Some(function) };

    let name = BucketName::parse("photos").unwrap();
    let row = queries::bucket(&*world.catalog, Consistency::Linearizable, name).await.unwrap();
    let changed = world.control(Operation::ChangeBucket { bucket: row.unwrap().id, change }).await;
    let Response::Bucket(row) = changed else { panic!("{changed:?}") };
    settle_bucket(&*world.catalog, row).await.unwrap();
}

#[tokio::test]
async fn a_grant_of_results_excludes_encoded_objects_until_the_input_is_chosen() {
    let world = World::with_photos().await;
    world.put("/photos/packed").header("content-encoding", "gzip").body("x").await.expect(200);

    let id = world.get("/").by(&world.bob).await.expect(200).tag("ID").unwrap();
    let condition = r#""StringEquals": {"vaultaire:Function": "redact"}"#;
    let policy = policy(&[statement("Allow", "s3:GetObject", "photos/*", condition)]);
    let grant = UserRulesChange::UserPolicy { user: UserId(id.parse().unwrap()), policy };
    world.apply(Operation::ChangeUserRules(grant)).await;

    let packed = "/photos/packed?x-function=redact";
    install_redaction(&world, FunctionInput::Unspecified).await;
    world.get(packed).by(&world.bob).await.refused(403, "AccessDenied");
    world.get(packed).await.expect(PERMITTED);
    world.get("/photos/a/k?x-function=redact").by(&world.bob).await.expect(PERMITTED);

    install_redaction(&world, FunctionInput::Decoded).await;
    world.get(packed).by(&world.bob).await.expect(PERMITTED);
}
