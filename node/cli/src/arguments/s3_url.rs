//! Parses `s3://BUCKET/KEY`.

use vaultaire_cluster::error::Error;

/// The bucket and the key, or the prefix of keys, in an S3 URL.
pub fn parse(url: &str, is_prefix: bool) -> Result<(&str, &str), Error> {
    let Some(path) = url.strip_prefix("s3://") else {
        return Err(Error::Usage(format!("{url} is not an S3 URL; write it as s3://BUCKET/KEY")));
    };
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    match key.is_empty() && !is_prefix {
        true => Err(Error::Usage(format!(
            "{url} is a bucket: add an object key, or --prefix for all its objects"
        ))),
        false => Ok((bucket, key)),
    }
}
