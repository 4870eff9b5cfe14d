//! Parses the forms in which users can name a source bucket for `vaultaire adopt`, such as an ARN or a provider's URL.

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Source {
    pub bucket: String,
    /// None: AWS, or what the options say.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub is_azure: bool,
}

/// The S3-compatible endpoint of Google Cloud Storage, which takes an HMAC key.
const GOOGLE: &str = "https://storage.googleapis.com";
const AZURE: &str = ".blob.core.";

impl Source {
    /// None: it is a bare name.
    pub fn parse(text: &str) -> Result<Option<Self>, String> {
        let text = text.trim();
        if let Some(arn) = text.strip_prefix("arn:") {
            let path = arn
                .split_once(":s3:::")
                .ok_or("only the ARN of a bucket can be adopted, such as arn:aws:s3:::photos")?;
            return Self::at(path.1, None, None).map(Some);
        }
        let Some((scheme, rest)) = text.split_once("://") else { return Ok(None) };

        // Later errors and the audit log repeat the bucket and the endpoint.
        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
        let is_web = scheme.to_ascii_lowercase().starts_with("http");
        if address.contains('@') || !(is_web || query.is_empty()) {
            return Err(
                "the URL cannot contain credentials; use --access-key and --secret-key-file"
                    .to_owned(),
            );
        }

        let source = match scheme.to_ascii_lowercase().as_str() {
            "s3" | "s3a" => Self::at(rest, None, None),
            "gs" => Self::at(rest, Some(GOOGLE.to_owned()), Some("auto")),
            "az" => Self::at(rest, None, None).map(|source| Self { is_azure: true, ..source }),
            scheme @ ("http" | "https") => Self::of_address(scheme, rest),
            _ => Err(format!(
                "{scheme}:// cannot be adopted; write s3://BUCKET, gs://BUCKET or az://CONTAINER"
            )),
        };
        source.map(Some)
    }

    /// The account and endpoint of an Azure container: from the given endpoint, or else from the account.
    pub fn azure(
        endpoint: Option<String>,
        account: Option<&str>,
    ) -> Result<(String, String), String> {
        let host = endpoint.as_deref().and_then(|url| url.split_once("://")).map(|(_, host)| host);
        let account = host.and_then(|host| Some(host.split_once(AZURE)?.0)).or(account).ok_or(
            "specify the account: https://ACCOUNT.blob.core.windows.net/CONTAINER, or \
             --access-key ACCOUNT with --secret-key-file",
        )?;
        let account = account.to_owned();
        Ok((endpoint.unwrap_or_else(|| format!("https://{account}{AZURE}windows.net")), account))
    }

    fn of_address(scheme: &str, rest: &str) -> Result<Self, String> {
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        let host = host.to_ascii_lowercase();
        if host.ends_with("console.aws.amazon.com") {
            let region = query.split(['&', '#']).find_map(|pair| pair.strip_prefix("region="));
            let path = path
                .strip_prefix("s3/buckets/")
                .ok_or("open the bucket in the AWS console, and copy that URL")?;
            return Self::at(path, None, region);
        }
        let Some(front) =
            host.strip_suffix(".amazonaws.com").or(host.strip_suffix(".amazonaws.com.cn"))
        else {
            let source = Self::at(path, Some(format!("{scheme}://{host}")), None)?;
            return Ok(Self { is_azure: host.contains(AZURE), ..source });
        };
        let labels: Vec<&str> = front.split('.').collect();
        let service = labels.iter().rposition(|label| *label == "s3" || label.starts_with("s3-"));
        let (bucket, service) =
            labels.split_at(service.ok_or("this is not an S3 URL; write s3://BUCKET")?);
        // If the address has no region, the provider reports it later.
        let region = service.last().copied().filter(|_| service.len() > 1);
        match bucket.is_empty() {
            true => Self::at(path, None, region),
            false => Self::at(&format!("{}/{path}", bucket.join(".")), None, region),
        }
    }

    fn at(path: &str, endpoint: Option<String>, region: Option<&str>) -> Result<Self, String> {
        match path.split_once('/').unwrap_or((path, "")) {
            ("", _) => {
                Err("the bucket name is missing; write s3://BUCKET, and add --endpoint URL unless the bucket is at AWS"
                    .to_owned())
            }
            (bucket, "" | "*") => Ok(Self {
                bucket: bucket.to_owned(),
                endpoint,
                region: region.map(str::to_owned),
                is_azure: false,
            }),
            (bucket, _) => Err(format!(
                "only whole buckets can be adopted; write s3://{bucket}, and use a policy to \
                 limit users to a prefix"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_found_in_what_people_paste() {
        let eu = Some("eu-central-1");
        for (text, endpoint, region) in [
            ("s3://my.photos", None, None),
            (" S3://my.photos/ ", None, None),
            ("arn:aws:s3:::my.photos/*", None, None),
            ("gs://my.photos", Some(GOOGLE), Some("auto")),
            ("https://my.photos.s3.amazonaws.com", None, None),
            ("https://my.photos.s3.eu-central-1.amazonaws.com/", None, eu),
            ("https://s3.dualstack.eu-central-1.amazonaws.com/my.photos", None, eu),
            (
                "https://eu-west-1.console.aws.amazon.com/s3/buckets/my.photos?region=eu-central-1&tab=objects",
                None,
                eu,
            ),
            (
                "https://store.example.com:9000/my.photos",
                Some("https://store.example.com:9000"),
                None,
            ),
        ] {
            let (bucket, endpoint, region) =
                ("my.photos".into(), endpoint.map(Into::into), region.map(Into::into));
            assert_eq!(
                Source::parse(text),
                Ok(Some(Source { bucket, endpoint, region, is_azure: false })),
                "{text}"
            );
        }
        assert_eq!(Source::parse("photos"), Ok(None));
        let url = "https://company.blob.core.windows.net".to_owned();
        let source = Source::parse(&format!("{url}/photos")).ok().flatten().unwrap_or_default();
        assert!(source.is_azure && source.bucket == "photos");
        for (endpoint, account) in [(source.endpoint, None), (None, Some("company"))] {
            assert_eq!(Source::azure(endpoint, account), Ok((url.clone(), "company".to_owned())));
        }
        for text in [
            "s3://",
            "s3://photos/2024/",
            "ftp://photos",
            "arn:aws:s3:eu-west-1:1:accesspoint/a",
            "https://store.example.com",
        ] {
            assert!(Source::parse(text).is_err(), "{text}");
        }
    }
}
