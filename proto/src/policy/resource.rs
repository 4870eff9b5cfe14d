//! The ARNs in `Resource` and `NotResource`, in the one spelling that requests use.

use super::pattern::Pattern;
use super::{Facts, unsupported};

pub(crate) const S3: &str = "arn:aws:s3:::";
pub(super) const IAM: &str = "arn:aws:iam::000000000000:";

const PARTITIONS: [&str; 4] = ["aws", "aws-cn", "aws-us-gov", "aws-eusc"];

/// The components of an ARN, which may contain wildcards. Its partition does not matter.
pub(super) struct Arn<'a> {
    service: &'a str,
    region: &'a str,
    account: &'a str,
    path: &'a str,
}

/// The bucket and key of an ARN that has no wildcard, region or account before them.
pub(super) fn plain_path(text: &str) -> Option<&str> {
    let (partition, path) = text.strip_prefix("arn:")?.split_once(":s3:::")?;
    PARTITIONS.contains(&partition).then_some(path)
}

/// The pattern of the buckets and keys of an ARN in any spelling.
pub(crate) fn path_in_s3(text: &str) -> Option<&str> {
    let arn = Arn::parse(text)?;
    arn.in_s3().map(|_| arn.path)
}

/// Finds a separator from left to right. A variable, such as `${aws:PrincipalTag/team}`, has its own.
fn outside_variables(separator: char) -> impl FnMut(char) -> bool {
    let mut is_in_variable = false;
    move |character| {
        is_in_variable = character == '{' || is_in_variable && character != '}';
        character == separator && !is_in_variable
    }
}

impl<'a> Arn<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut components = text.strip_prefix("arn:")?.splitn(5, outside_variables(':'));
        let omitted = text.ends_with(":*").then_some("*");
        let mut next = || components.next().or(omitted);

        let partition = next()?;
        let arn = Self { service: next()?, region: next()?, account: next()?, path: next()? };
        PARTITIONS.iter().any(|known| matches(partition, known)).then_some(arn)
    }

    /// The pattern of the buckets and objects that it names.
    pub(super) fn in_s3(&self) -> Option<String> {
        let is_global = matches(self.region, "") && matches(self.account, "");
        let is_bucket = self.account.is_empty() || !unsupported::has_resource(self.path);
        (matches(self.service, "s3") && is_global && is_bucket)
            .then(|| format!("{S3}{}", self.path))
    }

    /// The pattern of the roles and users that it names. They have no paths here, so `role/team/*` is
    /// all roles where that `restricts` access, and none elsewhere.
    pub(super) fn in_iam(&self, restricts: bool) -> Option<String> {
        if !matches(self.service, "iam") {
            return None;
        }

        let segments = Vec::from_iter(self.path.split(outside_variables('/')));
        let [kind, _, .., name] = segments.as_slice() else {
            return Some(format!("{IAM}{}", self.path));
        };

        let is_usable = restricts || !name.contains(['*', '?', '{']);
        is_usable.then(|| format!("{IAM}{kind}/{name}"))
    }

    /// Whether it looks like a bucket with a region or an account, which matches nothing at AWS either.
    pub(super) fn is_malformed_bucket(&self) -> bool {
        self.service.eq_ignore_ascii_case("s3")
            && self.in_s3().is_none()
            && !unsupported::has_resource(self.path)
    }
}

/// Whether the last component of an IAM ARN names all users or roles of its account.
pub fn is_whole_account(path: &str) -> bool {
    ["*", "user/*", "role/*"].contains(&path)
}

/// Whether a value of `aws:PrincipalArn` selects principals by nothing but an account number. Each user is a
/// separate account here, so ignoring the number would select everyone.
pub(super) fn selects_by_account(text: &str) -> bool {
    Arn::parse(text).is_some_and(|arn| {
        let has_number = arn.account.parse::<u64>().is_ok_and(|number| number > 0);
        has_number && matches(arn.service, "iam") && is_whole_account(arn.path)
    })
}

/// The spelling that requests use for a value of `aws:PrincipalArn`, as in [`Arn::in_iam`]. None: it has
/// no other, or differs only in an account number, which the router replaces.
pub(super) fn of_principal(text: &str, restricts: bool, has_variables: bool) -> Option<String> {
    let arn = Arn::parse(text).filter(|arn| matches(arn.region, ""))?;
    let is_number = arn.account.parse::<u64>().is_ok();
    let is_own = has_variables && arn.account.eq_ignore_ascii_case("${aws:PrincipalAccount}");
    if arn.account.contains("${") && !is_own && !restricts {
        return None;
    }

    let spelling = arn.in_iam(restricts)?;
    let is_usual = (text.starts_with("arn:aws:") || text.starts_with("arn:*"))
        && (is_number || arn.account == "*")
        && spelling.strip_prefix(IAM) == Some(arn.path);
    (!is_usual).then_some(spelling)
}

/// Whether a pattern without variables matches a text.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    Pattern::parse(pattern, false).is_ok_and(|pattern| pattern.matches(text, &Facts::new()))
}
