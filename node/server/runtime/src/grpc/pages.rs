//! Page sizes and page tokens for the list calls of the admin API.

use vaultaire_cluster::error::Error;

/// The requested page size, within the server's limit. Zero requests the limit.
pub fn page_size(asked: u32, most: usize) -> usize {
    match usize::try_from(asked) {
        Ok(0) | Err(_) => most,
        Ok(asked) => asked.min(most),
    }
}

/// The error for a page token that this server did not issue.
pub fn bad_token() -> Error {
    Error::Usage(
        "the page token was not issued by this server; start from the first page".to_owned(),
    )
}
