//! Lists of buckets, objects and versions, a page at a time.

use axum::http::Method;
use vaultaire_router::attributes::url_encode;

use crate::address::link;
use crate::problem::PageResult;
use crate::s3::S3;
use crate::s3::xml::Element;

/// The entries in a page that is displayed, and in one for batch work.
pub const SHOWN_MAX: usize = 100;
pub const PAGE_MAX: usize = 1000;

/// An object, one of its versions, or a delete marker.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    pub key: String,
    /// Empty in lists of objects.
    pub version: String,
    pub is_marker: bool,
    pub size_bytes: u64,
    pub modified_ms: u64,
    pub etag: String,
    pub class: String,
}

#[derive(Clone, Copy)]
pub struct ListScope<'a> {
    pub bucket: &'a str,
    pub prefix: &'a str,
    pub delimiter: &'a str,
    /// The key or folder after which the list begins.
    pub after: &'a str,
    pub limit: usize,
}

impl<'a> ListScope<'a> {
    /// The direct contents of a folder.
    pub fn folder(bucket: &'a str, prefix: &'a str, after: &'a str) -> Self {
        Self { bucket, prefix, delimiter: "/", after, limit: SHOWN_MAX }
    }

    /// Everything below a folder.
    pub fn tree(bucket: &'a str, prefix: &'a str, after: &'a str) -> Self {
        Self { bucket, prefix, delimiter: "", after, limit: PAGE_MAX }
    }
}

#[derive(Debug, Default)]
pub struct Listing<T = Listed> {
    pub folders: Vec<String>,
    pub entries: Vec<T>,
    /// The marker after which the next page begins. Empty: there is none.
    pub next: String,
    pub next_version: String,
}

impl S3 {
    /// The names of the buckets that the person sees, and the token of the next page.
    pub async fn buckets(&self, token: &str, limit: usize) -> PageResult<(Vec<String>, String)> {
        let fields = [("continuation-token", token), ("max-buckets", &limit.to_string())];
        let root = self.request(Method::GET, Ok(link("/", &fields))).xml().await?;
        let names = root
            .all("Buckets")
            .flat_map(|all| &all.children)
            .map(|bucket| bucket.text("Name").to_owned());
        Ok((names.collect(), root.text("ContinuationToken").to_owned()))
    }

    pub async fn objects(&self, scope: ListScope<'_>) -> PageResult<Listing> {
        self.list(scope, "", &[("marker", scope.after)]).await
    }

    pub async fn versions(&self, scope: ListScope<'_>, after_version: &str) -> PageResult<Listing> {
        self.list(
            scope,
            "versions&",
            &[("key-marker", scope.after), ("version-id-marker", after_version)],
        )
        .await
    }

    async fn list(
        &self,
        scope: ListScope<'_>,
        kind: &str,
        markers: &[(&str, &str)],
    ) -> PageResult<Listing> {
        // Policies for home folders allow an empty prefix, which is not the same as none.
        let start = format!(
            "{kind}encoding-type=url&max-keys={}&prefix={}",
            scope.limit,
            url_encode(scope.prefix)
        );
        let root = self
            .bucket(Method::GET, scope.bucket, &start)
            .query(&[("delimiter", scope.delimiter)])
            .query(markers)
            .xml()
            .await?;
        let folders: Vec<_> =
            root.all("CommonPrefixes").map(|folder| folder.key("Prefix")).collect();
        let entries: Vec<_> = root.children.iter().filter_map(listed).collect();
        let last = folders.last().max(entries.last().map(|entry| &entry.key));
        let next = last.filter(|_| root.text("IsTruncated") == "true").cloned().unwrap_or_default();
        Ok(Listing {
            folders,
            entries,
            next,
            next_version: root.text("NextVersionIdMarker").to_owned(),
        })
    }
}

fn listed(element: &Element) -> Option<Listed> {
    matches!(element.name.as_str(), "Contents" | "Version" | "DeleteMarker").then(|| Listed {
        key: element.key("Key"),
        version: element.text("VersionId").to_owned(),
        is_marker: element.name == "DeleteMarker",
        size_bytes: element.text("Size").parse().unwrap_or(0),
        modified_ms: element.time_ms("LastModified"),
        etag: element.text("ETag").to_owned(),
        class: element.text("StorageClass").to_owned(),
    })
}
