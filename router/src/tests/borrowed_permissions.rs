//! Requests that would give their sender more permissions than the policies do.

use crate::test_support::access::{policy, statement};
use crate::test_support::world::World;

fn rule_into(bucket: &str) -> String {
    format!(
        "<ReplicationConfiguration><Role>arn:aws:iam::000000000000:role/us</Role><Rule><Status>Enabled</Status>\
         <Destination><Bucket>arn:aws:s3:::{bucket}</Bucket></Destination></Rule></ReplicationConfiguration>"
    )
}

#[tokio::test]
async fn a_replication_rule_needs_every_permission_or_pass_role() {
    let world = World::with_photos().await;
    let everything = |bucket: &str| statement("Allow", "s3:*", &format!("{bucket}*"), "");
    let secret = statement("Deny", "s3:GetObject", "photos/secret/*", "");
    let configure = statement("Allow", "s3:PutReplicationConfiguration", "photos", "");
    let on_role = |effect: &str, action: &str, role: &str| {
        format!(
            r#"{{"Effect": "{effect}", "Action": "{action}", "Resource": "arn:aws:iam::*:role/{role}"}}"#
        )
    };

    let passing = |action: &str, denied: &str| {
        let deny = statement("Deny", action, denied, "");
        vec![everything(""), on_role("Allow", "iam:PassRole", "us"), deny]
    };

    for (keys, statements, destination, is_allowed) in [
        (&world.bob, passing("s3:PutObject", "payroll/*"), "payroll", false),
        (&world.bob, passing("s3:PutObject", "pay*/2027/*"), "payroll", false),
        (&world.bob, passing("s3:GetObject", "photos/secret"), "payroll", false),
        (&world.bob, passing("s3:GetObject", "photos/secret"), "photos", true),
        (&world.bob, passing("s3:GetObject*", "*/*"), "payroll", true),
        (&world.bob, passing("s3:PutObject", "payroll-old/*"), "payroll", true),
        (&world.bob, vec![everything("photos")], "photos", false),
        (&world.ann, vec![everything("photos")], "photos", true),
        (&world.bob, vec![everything("")], "payroll", false),
        (&world.ann, vec![everything("")], "payroll", true),
        (&world.ann, vec![everything("photos")], "payroll", false),
        (&world.ann, vec![everything(""), secret.clone()], "photos", false),
        (
            &world.ann,
            vec![everything(""), secret, on_role("Allow", "iam:PassRole", "us")],
            "payroll",
            true,
        ),
        (&world.ann, vec![everything(""), on_role("Deny", "iam:*", "*")], "photos", false),
        (&world.bob, vec![configure.clone()], "photos", false),
        (
            &world.bob,
            vec![configure.clone(), on_role("Allow", "iam:PassRole", "ap")],
            "photos",
            false,
        ),
        (&world.bob, vec![configure, on_role("Allow", "iam:PassRole", "us")], "photos", true),
    ] {
        world.set_user_policy(keys, &statements).await;
        let answer = world.put("/photos?replication").by(keys).body(rule_into(destination)).await;

        // An allowed rule fails later, since the bucket is not versioned.
        match is_allowed {
            true => answer.refused(400, "InvalidRequest"),
            false => answer.refused(403, "AccessDenied"),
        };
    }
}

#[tokio::test]
async fn a_bucket_policy_lets_no_guest_change_it() {
    let world = World::with_photos().await;
    let public = policy(&[statement("Allow", "s3:*", "photos", "")])
        .replace(r#""Effect""#, r#""Principal": "*", "Effect""#);
    world.delete("/photos?publicAccessBlock").await.expect(204);
    world.put("/photos?policy").body(public).await.expect(204);

    world.get("/photos").by_nobody().await.expect(200);
    world.delete("/photos?policy").by_nobody().await.refused(403, "AccessDenied");
    world.delete("/photos?policy").by(&world.bob).await.refused(403, "AccessDenied");
}

#[tokio::test]
async fn the_number_of_tags_needs_the_permission_to_read_them() {
    let world = World::with_photos().await;
    world.put("/photos/tagged").header("x-amz-tagging", "a=b").body("x").await.expect(200);

    for (action, is_shown) in [("s3:GetObject", false), ("s3:GetObject*", true)] {
        world.set_user_policy(&world.bob, &[statement("Allow", action, "photos/*", "")]).await;
        let answer = world.get("/photos/tagged").by(&world.bob).await.expect(200);

        assert_eq!(answer.headers.contains_key("x-amz-tagging-count"), is_shown);
    }
}
