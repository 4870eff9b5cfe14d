//! Brings the principals in a policy's text into one spelling, before the policy is parsed.

use vaultaire_proto::policy::resource::is_whole_account;

/// The text before the account in a user's ARN, and the account that this server uses there.
pub(super) const IAM: &str = ":iam::";

pub(super) const ACCOUNT: &str = "000000000000";

/// Rewrites the account in every user ARN of a policy, including its conditions, to that of `user_arn`. The
/// cluster has one namespace of users, so a policy may name them with any account. Otherwise a policy that
/// denies everything to all but one user would lock out that user too. An ARN of a whole account stands for
/// one user, and is left unchanged.
pub fn with_one_account(policy: &str) -> String {
    let policy = without_optional_escapes(policy);
    let mut pieces = policy.split(IAM);
    let mut written = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let piece = &with_usual_wildcard(piece);
        written.push_str(IAM);
        let account = piece.find(|character: char| !character.is_ascii_digit());
        match account.and_then(|end| piece.split_at_checked(end)) {
            Some((account, rest)) if !account.is_empty() && names_principal(rest) => {
                written.push_str(ACCOUNT);
                written.push_str(rest);
            }
            Some(_) | None => written.push_str(piece),
        }
    }
    written
}

/// JSON can escape any character of an ARN, and PHP's encoder escapes every slash.
fn without_optional_escapes(json: &str) -> String {
    let mut plain = String::with_capacity(json.len());
    let mut rest = json;

    while let Some((before, escape)) = rest.split_once('\\') {
        plain.push_str(before);

        let code = escape.strip_prefix("u00").and_then(|digits| digits.get(..2));
        let coded = code.and_then(|digits| u8::from_str_radix(digits, 16).ok()).map(char::from);
        let (text, length) = match (escape.as_bytes().first(), coded) {
            (Some(b'/'), _) => ("/".to_owned(), 1),
            (Some(b'\\'), _) => (r"\\".to_owned(), 1),
            (_, Some(one)) if one.is_ascii_graphic() && !"\"\\".contains(one) => {
                (one.to_string(), 5)
            }
            (_, Some(_) | None) => (r"\".to_owned(), 0),
        };

        plain.push_str(&text);
        rest = escape.get(length..).unwrap_or_default();
    }
    plain + rest
}

/// Spells a pattern for all principals of an account as the evaluator recognizes it. `piece` is the text of
/// a policy from the account of an ARN on.
fn with_usual_wildcard(piece: &str) -> String {
    let (arn, rest) = piece.split_at(piece.find('"').unwrap_or(piece.len()));
    match arn.split_once(':') {
        Some((account, "*/*" | "**")) => format!("{account}:*{rest}"),
        Some((account, "user*")) => format!("{account}:user/*{rest}"),
        Some((account, "role*")) => format!("{account}:role/*{rest}"),
        Some(_) | None => piece.to_owned(),
    }
}

/// `rest` is the text of a policy after the account of an ARN.
fn names_principal(rest: &str) -> bool {
    let path = rest.strip_prefix(':').and_then(|rest| rest.split('"').next());
    path.is_some_and(|path| !path.starts_with("root") && !is_whole_account(path))
}
