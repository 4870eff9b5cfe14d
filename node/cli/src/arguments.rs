//! Arguments that several commands take, and the files that they name.

pub mod files;
pub mod policy_file;
pub mod s3_url;
pub mod durations;
pub mod price_book;
pub mod functions;
pub mod recovery_secret;
pub mod endpoint;
pub mod quota;
pub mod join_token;
