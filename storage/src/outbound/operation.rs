//! Names a request to an object store for the counters. The names are S3's, also for the equivalent
//! requests to Azure and Google, and they separate the requests that providers price differently.

use http::Request;

/// `bucket_depth` is the number of path segments before the key: 1 for path-style requests, and 0 if
/// the bucket is part of the host name.
pub fn of<B>(request: &Request<B>, bucket_depth: usize) -> &'static str {
    let key = request.uri().path().splitn(bucket_depth + 2, '/').nth(bucket_depth + 1);
    let query = request.uri().query().unwrap_or_default();
    let has = |wanted: &str| {
        query.split('&').any(|pair| pair == wanted || pair.split('=').next() == Some(wanted))
    };

    let method = request.method().as_str();
    if key.is_none_or(str::is_empty) {
        let listing = ["", "list-type", "comp=list", "prefix", "delimiter", "marker", "max-keys"];
        return match method {
            "HEAD" => "HeadBucket",
            "GET" if has("versions") => "ListObjectVersions",
            "GET" if has("uploads") => "ListMultipartUploads",
            "GET" if bucket_depth > 0 && request.uri().path() == "/" => "ListBuckets",
            "GET" if listing.into_iter().any(has) => "ListObjects",
            "GET" => "GetBucketConfiguration",
            "POST" if has("delete") => "DeleteObjects",
            _ => "Other",
        };
    }

    let is_copy = ["x-amz-copy-source", "x-goog-copy-source", "x-ms-copy-source"]
        .into_iter()
        .any(|name| request.headers().contains_key(name));
    let is_about_tags = has("tagging") || has("comp=tags");
    let is_about_settings = ["acl", "attributes", "retention", "legal-hold"].into_iter().any(has);
    match method {
        "HEAD" => "HeadObject",
        "GET" if is_about_tags => "GetObjectTagging",
        "GET" if is_about_settings => "GetObjectConfiguration",
        "GET" if has("uploadId") => "ListParts",
        "GET" => "GetObject",
        "PUT" if is_about_tags => "PutObjectTagging",
        "PUT" if is_about_settings => "PutObjectConfiguration",
        "PUT" if has("uploadId") && is_copy => "UploadPartCopy",
        "PUT" if has("uploadId") || has("comp=block") => "UploadPart",
        "PUT" if has("comp=blocklist") => "CompleteMultipartUpload",
        "PUT" if has("comp=tier") => "SetBlobTier",
        "PUT" if is_copy => "CopyObject",
        "PUT" => "PutObject",
        "POST" if has("uploads") => "CreateMultipartUpload",
        "POST" if has("uploadId") => "CompleteMultipartUpload",
        "POST" if has("restore") => "RestoreObject",
        "DELETE" if is_about_tags => "DeleteObjectTagging",
        "DELETE" if has("uploadId") => "AbortMultipartUpload",
        "DELETE" => "DeleteObject",
        _ => "Other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_named_as_providers_price_them() {
        for (method, target, bucket_depth, expected) in [
            ("GET", "/bucket/key", 1, "GetObject"),
            ("GET", "/key?versionId=tagging", 0, "GetObject"),
            ("GET", "/bucket//", 1, "GetObject"),
            ("GET", "/bucket", 1, "ListObjects"),
            ("GET", "/?list-type=2", 0, "ListObjects"),
            ("GET", "/?prefix=b", 1, "ListBuckets"),
            ("GET", "/account/box?restype=container&comp=list", 2, "ListObjects"),
            ("GET", "/bucket?versions=&prefix=a", 1, "ListObjectVersions"),
            ("GET", "/bucket?lifecycle=", 1, "GetBucketConfiguration"),
            ("PUT", "/bucket/key?tagging=", 1, "PutObjectTagging"),
            ("PUT", "/bucket/key?partNumber=1&uploadId=u", 1, "UploadPart"),
            ("PUT", "/box/key?comp=blocklist", 1, "CompleteMultipartUpload"),
            ("DELETE", "/bucket/key?uploadId=u", 1, "AbortMultipartUpload"),
        ] {
            let request = Request::builder().method(method).uri(target).body(());
            let request = request.expect("the requests are valid");
            assert_eq!(of(&request, bucket_depth), expected, "{method} {target}");
        }
    }
}
