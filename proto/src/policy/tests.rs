//! The examples of AWS's documentation, what is refused, and random policies against a plain model.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod model;
mod pasted;

use super::{Decision, Facts, Policy, Principal, Request};

const ANN: Principal<'_> = Principal::User { id: 11, name: "ann" };
const BOB: Principal<'_> = Principal::User { id: 12, name: "bob" };

fn parsed(statements: &str) -> Policy {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    Policy::parse(&text, "photos").unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn facts(pairs: &[(&str, &str)]) -> Facts {
    let mut facts = Facts::new();
    for (key, value) in pairs {
        facts.entry((*key).to_owned()).or_default().push((*value).to_owned());
    }
    facts
}

/// `allow`, `deny` or `-`, as the policy decides about an action on a key, or on the bucket.
fn decided(
    policy: &Policy,
    principal: Principal<'_>,
    action: &str,
    key: &str,
    pairs: &[(&str, &str)],
) -> &'static str {
    let resource = match key {
        "" => "arn:aws:s3:::photos".to_owned(),
        key => format!("arn:aws:s3:::photos/{key}"),
    };
    let facts = facts(pairs);
    let request = Request { principal, action, resource: &resource, facts: &facts };
    match policy.decide(&request) {
        Decision::Allowed(_) => "allow",
        Decision::Denied(_) => "deny",
        Decision::Silent => "-",
    }
}

#[test]
fn everyone_may_read_a_website() {
    let policy = parsed(
        r#"{"Sid": "PublicRead", "Effect": "Allow", "Principal": "*",
            "Action": ["s3:GetObject", "s3:GetObjectVersion"], "Resource": ["arn:aws:s3:::photos/*"]}"#,
    );
    assert_eq!(decided(&policy, Principal::Anonymous, "s3:GetObject", "a/b.jpg", &[]), "allow");
    assert_eq!(decided(&policy, ANN, "s3:GetObject", "a", &[]), "allow");
    assert_eq!(decided(&policy, Principal::Anonymous, "s3:PutObject", "a", &[]), "-");
    assert_eq!(decided(&policy, Principal::Anonymous, "s3:ListBucket", "", &[]), "-");
    assert!(policy.is_public());
}

#[test]
fn a_denial_wins_wherever_it_stands() {
    let allow = r#"{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::111122223333:user/ann"},
        "Action": "s3:*", "Resource": ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]}"#;
    let deny = r#"{"Effect": "Deny", "Principal": "*", "Action": "s3:*",
        "Resource": ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"],
        "Condition": {"Bool": {"aws:SecureTransport": "false"}}}"#;
    for statements in [format!("{allow},{deny}"), format!("{deny},{allow}")] {
        let policy = parsed(&statements);
        let over = |encrypted: &'static str| [("aws:securetransport", encrypted)];
        assert_eq!(decided(&policy, ANN, "s3:PutObject", "k", &over("true")), "allow");
        assert_eq!(decided(&policy, ANN, "s3:PutObject", "k", &over("false")), "deny");
        assert_eq!(decided(&policy, BOB, "s3:PutObject", "k", &over("true")), "-");
        assert!(!policy.is_public());
    }
}

#[test]
fn addresses_are_compared_by_network() {
    let policy = parsed(
        r#"{"Sid": "IPAllow", "Effect": "Deny", "Principal": "*", "Action": "s3:*",
            "Resource": ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"],
            "Condition": {"NotIpAddress": {"aws:SourceIp": ["192.0.2.0/24", "2001:db8:1234::/48"]}}}"#,
    );
    for (address, decision) in [
        ("192.0.2.17", "-"),
        ("::ffff:192.0.2.17", "-"),
        ("192.0.3.17", "deny"),
        ("2001:db8:1234:5::1", "-"),
        ("2001:db8:1235::1", "deny"),
    ] {
        let from = [("aws:sourceip", address)];
        assert_eq!(decided(&policy, ANN, "s3:GetObject", "k", &from), decision, "{address}");
    }
}

#[test]
fn each_user_has_a_folder_whatever_the_name() {
    let policy = parsed(
        r#"{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "s3:ListBucket",
            "Resource": "arn:aws:s3:::photos",
            "Condition": {"StringLike": {"s3:prefix": ["", "home/${aws:username}/*"]}}},
           {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": ["s3:GetObject", "s3:PutObject"],
            "Resource": "arn:aws:s3:::photos/home/${aws:username}/*"}"#,
    );
    assert!(policy.keys().eq(["aws:username", "s3:prefix"]), "all that it has to be told");
    for (name, key, decision) in [
        ("ann", "home/ann/a", "allow"),
        ("ann", "home/bob/a", "-"),
        ("*", "home/ann/a", "-"),
        ("*", "home/*/a", "allow"),
    ] {
        let who = [("aws:username", name)];
        assert_eq!(decided(&policy, ANN, "s3:GetObject", key, &who), decision, "{name} {key}");
        let list = [("aws:username", name), ("s3:prefix", key)];
        assert_eq!(decided(&policy, ANN, "s3:ListBucket", "", &list), decision, "{name} {key}");
    }
    assert_eq!(decided(&policy, Principal::Anonymous, "s3:GetObject", "home//a", &[]), "-");
}

#[test]
fn conditions_hold_as_documented() {
    let holds = |condition: &str, pairs: &[(&str, &str)]| {
        let policy = parsed(&format!(
            r#"{{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*",
                "Condition": {condition}}}"#
        ));
        decided(&policy, ANN, "s3:PutObject", "k", pairs) == "allow"
    };
    let class = |value| [("s3:x-amz-storage-class", value)];
    let keys = |number| [("s3:max-keys", number)];
    let now = |time| [("aws:currenttime", time)];
    let tags = [("s3:requestobjecttagkeys", "a"), ("s3:requestobjecttagkeys", "b")];
    for (condition, pairs, expected) in [
        (r#"{"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}}"#, &class("GLACIER")[..], true),
        (r#"{"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}}"#, &class("glacier"), false),
        (r#"{"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}}"#, &[], false),
        (r#"{"StringEquals": {"s3:x-amz-storage-class": "G*"}}"#, &class("GLACIER"), false),
        (r#"{"StringLike": {"s3:x-amz-storage-class": "G?ACIE*"}}"#, &class("GLACIER"), true),
        (r#"{"StringEqualsIfExists": {"s3:x-amz-storage-class": "GLACIER"}}"#, &[], true),
        (r#"{"StringNotEquals": {"s3:x-amz-storage-class": ["A", "B"]}}"#, &class("B"), false),
        (r#"{"StringNotEquals": {"s3:x-amz-storage-class": ["A", "B"]}}"#, &class("C"), true),
        (r#"{"StringNotEquals": {"s3:x-amz-storage-class": "A"}}"#, &[], true),
        (
            r#"{"StringEqualsIgnoreCase": {"s3:x-amz-storage-class": "glacier"}}"#,
            &class("GLACIER"),
            true,
        ),
        (r#"{"Null": {"s3:x-amz-storage-class": "true"}}"#, &[], true),
        (r#"{"Null": {"s3:x-amz-storage-class": false}}"#, &class("A"), true),
        (r#"{"NumericLessThanEquals": {"s3:max-keys": 10}}"#, &keys("10"), true),
        (r#"{"NumericLessThanEquals": {"s3:max-keys": "10"}}"#, &keys("11"), false),
        (
            r#"{"DateLessThan": {"aws:CurrentTime": "2026-12-31T00:00:00Z"}}"#,
            &now("2026-12-30T23:59:59Z"),
            true,
        ),
        (
            r#"{"DateLessThan": {"aws:CurrentTime": "2026-12-31T00:00:00+02:00"}}"#,
            &now("2026-12-30T23:59:59Z"),
            false,
        ),
        (
            r#"{"DateGreaterThan": {"aws:EpochTime": 1798675200}}"#,
            &[("aws:epochtime", "1798675201")],
            true,
        ),
        (
            r#"{"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": ["a", "b", "c"]}}"#,
            &tags,
            true,
        ),
        (r#"{"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": ["a"]}}"#, &tags, false),
        (r#"{"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": ["a"]}}"#, &[], true),
        (r#"{"ForAnyValue:StringEquals": {"s3:RequestObjectTagKeys": ["a"]}}"#, &tags, true),
        (r#"{"ForAnyValue:StringEquals": {"s3:RequestObjectTagKeys": ["a"]}}"#, &[], false),
        (
            r#"{"StringLike": {"aws:Referer": ["https://www.example.com/*"]}}"#,
            &[("aws:referer", "https://www.example.com/x")],
            true,
        ),
    ] {
        assert_eq!(holds(condition, pairs), expected, "{condition} of {pairs:?}");
    }
}

#[test]
fn public_is_what_no_condition_limits_to_known_senders() {
    let read =
        r#""Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*""#;
    for (rest, expected) in [
        (r#""Principal": "*""#, true),
        (r#""Principal": {"AWS": ["arn:aws:iam::1:user/ann", "*"]}"#, true),
        (r#""Principal": {"AWS": "11"}"#, false),
        (r#""Principal": "*", "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}"#, false),
        (r#""Principal": "*", "Condition": {"IpAddress": {"aws:SourceIp": "0.0.0.0/0"}}"#, true),
        (
            r#""Principal": "*", "Condition": {"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}"#,
            true,
        ),
        (r#""Principal": "*", "Condition": {"StringEquals": {"aws:username": "ann"}}"#, false),
        (r#""Principal": "*", "Condition": {"StringLike": {"aws:username": "*"}}"#, true),
        (
            r#""Principal": "*", "Condition": {"StringEquals": {"aws:SourceIp": "${aws:SourceIp}"}}"#,
            true,
        ),
        (
            r#""Principal": "*", "Condition": {"ForAllValues:StringEquals": {"aws:username": "ann"}}"#,
            true,
        ),
        (r#""Principal": "*", "Condition": {"StringLike": {"aws:Referer": "https://a"}}"#, true),
    ] {
        assert_eq!(parsed(&format!("{{{read}, {rest}}}")).is_public(), expected, "{rest}");
    }
}

#[test]
fn what_could_not_work_is_refused_with_the_reason() {
    let statement = |change: &dyn Fn(&str) -> String| {
        let fine = r#"{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}"#;
        format!(r#"{{"Version": "2012-10-17", "Statement": {}}}"#, change(fine))
    };
    let with = |from: &'static str, to: &'static str| {
        let text = statement(&|fine| fine.replace(from, to));
        assert!(!text.contains(from) || to.contains(from), "{from} is not in the statement");
        text
    };
    assert!(Policy::parse(&statement(&str::to_owned), "photos").is_ok());
    for (text, reason) in [
        (String::new(), "first byte"),
        ("{".to_owned(), "invalid Json"),
        (r#"{"Statement": []}"#.to_owned(), "no statement"),
        (r#"{"Version": "2026-01-01", "Statement": []}"#.to_owned(), "version"),
        (" ".repeat(20 * 1024 + 1), "maximum allowed size"),
        (with(r#""Effect": "Allow""#, r#""Effect": "allow""#), "effect"),
        (with(r#""Principal": "*","#, ""), "Missing required field Principal"),
        (with(r#""Principal""#, r#""NotPrincipal""#), "NotPrincipal"),
        (with(r#""*""#, r#"{"AWS": "arn:aws:iam::1:group/a"}"#), "Invalid principal"),
        (with("s3:GetObject", "s3:GetObjects"), "invalid action"),
        (with("s3:GetObject", "s3:ListBucket"), "does not apply"),
        (with("photos/*", "other/*"), "invalid resource"),
        (with("arn:aws:s3:::photos/*", "photos/*"), "invalid resource"),
        (with(r#""Effect""#, r#""Effekt": 1, "Effect""#), "invalid Json"),
        (with(r#""Effect""#, r#""Effect": "Deny", "Effect""#), "duplicate"),
        (
            with(
                r#""Effect""#,
                r#""Condition": {"StringEquals": {"aws:Nonsense": "x"}}, "Effect""#,
            ),
            "condition key",
        ),
        (
            with(r#""Effect""#, r#""Condition": {"StringIs": {"s3:prefix": "x"}}, "Effect""#),
            "Condition type",
        ),
        (
            with(r#""Effect""#, r#""Condition": {"IpAddress": {"aws:SourceIp": "x"}}, "Effect""#),
            "not an address",
        ),
    ] {
        let refused = Policy::parse(&text, "photos").unwrap_err().to_string();
        assert!(refused.contains(reason), "{reason}: {refused}");
    }
}

#[test]
fn policies_of_users_name_no_principal_and_any_bucket() {
    let policy = Policy::parse_of_user(
        r#"{"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Action": ["s3:ListAllMyBuckets", "kms:Decrypt"], "Resource": "*"},
            {"Effect": "Allow", "Action": "s3:Get*", "Resource": "arn:aws:s3:::photos/*"},
            {"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/private/*"}]}"#,
    );
    let policy = policy.unwrap();
    assert_eq!(decided(&policy, ANN, "s3:GetObject", "a", &[]), "allow");
    assert_eq!(decided(&policy, ANN, "s3:GetObject", "private/a", &[]), "deny");
    assert_eq!(decided(&policy, ANN, "s3:PutObject", "a", &[]), "-");
    assert_eq!(decided(&policy, ANN, "s3:ListAllMyBuckets", "", &[]), "allow");
    for (statement, why) in [
        (
            r#"{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "*"}"#,
            "principal",
        ),
        (r#"{"Effect": "Allow", "Action": "s3:GetObjcet", "Resource": "*"}"#, "invalid action"),
        (r#"{"Effect": "Allow", "Action": "s3:*", "Resource": "photos"}"#, "invalid resource"),
    ] {
        let text = format!(r#"{{"Statement": [{statement}]}}"#);
        let error = Policy::parse_of_user(&text).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    let of_bucket = r#"{"Statement": [{"Effect": "Allow", "Principal": "*",
        "Action": "s3:ListAllMyBuckets", "Resource": "arn:aws:s3:::photos"}]}"#;
    assert!(Policy::parse(of_bucket, "photos").is_err());
}

#[test]
fn permissions_to_the_cluster_are_given_only_by_name() {
    let text =
        |rest: &str| format!(r#"{{"Statement": {{"Effect": "Allow", "Resource": "*", {rest}}}}}"#);
    let facts = &Facts::new();
    let request = Request {
        principal: Principal::Anonymous,
        action: super::actions::OPERATE,
        resource: "*",
        facts,
    };
    for (rest, is_given) in [
        (r#""Action": "vaultaire:Operate""#, true),
        (r#""Action": ["s3:*", "Vaultaire:*"]"#, true),
        (r#""Action": "*""#, false),
        (r#""Action": ["*", "vaultaire:View"]"#, false),
        (r#""NotAction": "vaultaire:View""#, false),
        (
            r#""Action": "vaultaire:*", "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}"#,
            false,
        ),
    ] {
        let policy = Policy::parse_of_user(&text(rest)).unwrap();
        assert_eq!(policy.decide(&request) != Decision::Silent, is_given, "{rest}");
    }
    assert!(Policy::parse_of_user(&text(r#""Action": "vaultaire:Veiw""#)).is_err());
    assert!(
        Policy::parse(&text(r#""Principal": "*", "Action": "vaultaire:View""#), "photos").is_err()
    );
}
