//! Chooses the media type of a GraphQL response from the request's `Accept` header.

use axum::http::HeaderMap;

const JSON: &str = "application/json";
const GRAPHQL_RESPONSE: &str = "application/graphql-response+json";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaType {
    /// An invalid query has status 200.
    Json,
    /// An invalid query has status 400.
    GraphqlResponse,
}

/// One entry of `Accept`, such as `application/*;q=0.5`.
struct MediaRange<'a> {
    name: &'a str,
    quality: f32,
}

impl MediaType {
    /// None: the client has excluded JSON, and does not accept the other type either.
    ///
    /// Released clients rely on the statuses of `application/json`, so wildcards select it. So does
    /// a header that names only unrelated types, which the specification lets a server disregard.
    pub fn negotiate(headers: &HeaderMap) -> Option<Self> {
        let lines = headers.get_all("accept").into_iter().filter_map(|line| line.to_str().ok());
        let ranges: Vec<_> =
            lines.flat_map(|line| line.split(',')).filter_map(MediaRange::parse).collect();
        let quality_of = |name: &str| {
            let range = ranges.iter().find(|range| range.name.eq_ignore_ascii_case(name));
            range.map(|range| range.quality)
        };

        let wildcard = quality_of("application/*").or(quality_of("*/*"));
        let json = quality_of(JSON).or(wildcard);
        let graphql = quality_of(GRAPHQL_RESPONSE);

        if json.is_some_and(|quality| quality <= 0.0) {
            let is_accepted = graphql.or(wildcard).is_some_and(|quality| quality > 0.0);
            return is_accepted.then_some(Self::GraphqlResponse);
        }

        let is_preferred =
            graphql.is_some_and(|quality| quality > 0.0 && quality >= json.unwrap_or(0.0));
        Some(if is_preferred { Self::GraphqlResponse } else { Self::Json })
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::Json => JSON,
            Self::GraphqlResponse => "application/graphql-response+json; charset=utf-8",
        }
    }
}

impl<'a> MediaRange<'a> {
    /// None: its quality is not a number from 0 to 1.
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        let name = parts.next()?;

        let given = parts.find_map(|part| part.strip_prefix("q=").or(part.strip_prefix("Q=")));
        let quality: f32 = given.unwrap_or("1").parse().ok()?;
        (0.0..=1.0).contains(&quality).then_some(Self { name, quality })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn negotiated(lines: &[&str]) -> Option<MediaType> {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append("accept", line.parse().unwrap());
        }
        MediaType::negotiate(&headers)
    }

    #[test]
    fn json_is_the_default() {
        assert_eq!(negotiated(&[]), Some(MediaType::Json));
        for accept in [
            "",
            "*/*",
            "application/*",
            "text/html",
            "application/json, text/plain, */*",
            "application/json;q=0.5, */*",
            "application/graphql-response+json;q=0.5, application/json",
            "application/graphql-response+json;q=0.5, */*",
            "application/graphql-response+json;q=0",
            "application/graphql-response+json;q=NaN",
        ] {
            assert_eq!(negotiated(&[accept]), Some(MediaType::Json), "{accept}");
        }
    }

    #[test]
    fn clients_can_prefer_the_graphql_type() {
        let expected = Some(MediaType::GraphqlResponse);
        assert_eq!(negotiated(&["application/json;q=0.9", GRAPHQL_RESPONSE]), expected);
        for accept in [
            "Application/GraphQL-Response+JSON; charset=utf-8",
            "application/graphql-response+json, application/json",
            "application/graphql-response+json; q=0.2, */*; q=0.1",
            "application/json;q=0, */*",
        ] {
            assert_eq!(negotiated(&[accept]), expected, "{accept}");
        }
    }

    #[test]
    fn only_an_explicit_exclusion_is_refused() {
        for accept in ["application/json;q=0", "text/html, */*;q=0"] {
            assert_eq!(negotiated(&[accept]), None, "{accept}");
        }
    }
}
