//! An S3 request and its result, as recorded in a cluster's history. Checkers see nothing else.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub bucket: String,
    /// For listings, the prefix.
    pub key: String,
    #[serde(rename = "ask")]
    pub request: Request,
}

impl Call {
    /// The same call without its condition.
    pub fn unconditional(&self) -> Self {
        let mut call = self.clone();
        if let Request::Put { condition, .. } = &mut call.request {
            *condition = Condition::None;
        }
        call
    }
}

/// The retry headers of a request: `amz-sdk-invocation-id`, and the attempt in `amz-sdk-request`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub invocation: u64,
    pub number: u32,
}

impl Attempt {
    pub fn first(invocation: u64) -> Self {
        Self { invocation, number: 1 }
    }

    pub fn next(self) -> Self {
        Self { number: self.number + 1, ..self }
    }
}

/// A body, which its number and its entity tag both identify. Retries and forked workers repeat one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Body {
    pub number: u64,
    pub etag: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    None,
    Absent,
    Etag(String),
}

/// What a client asks for. `Delete` with an entity tag deletes only an object with this tag. The
/// `body` of `Complete` is the object that results from the parts with these entity tags.
/// `ListVersions` returns all versions with the prefix, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Put {
        body: Body,
        condition: Condition,
    },
    Get,
    Head,
    Delete {
        etag: Option<String>,
    },
    List {
        delimiter: Option<String>,
        page_keys: u32,
    },
    StartUpload,
    Part {
        upload: String,
        part: u32,
        body: Body,
    },
    Complete {
        upload: String,
        parts: Vec<String>,
        body: Body,
    },
    Abort {
        upload: String,
    },
    ListVersions,
    /// Asks for the deletion of a version that is locked.
    DeleteVersion {
        version: String,
    },
}

impl Request {
    pub fn kind(&self) -> RequestKind {
        match self {
            Request::Put { condition: Condition::None, .. } => RequestKind::Put,
            Request::Put { condition: Condition::Absent, .. } => RequestKind::Create,
            Request::Put { condition: Condition::Etag(_), .. } => RequestKind::Swap,
            Request::Get => RequestKind::Get,
            Request::Head => RequestKind::Head,
            Request::Delete { .. } => RequestKind::Delete,
            Request::List { .. } => RequestKind::List,
            Request::StartUpload => RequestKind::StartUpload,
            Request::Part { .. } => RequestKind::Part,
            Request::Complete { .. } => RequestKind::Complete,
            Request::Abort { .. } => RequestKind::Abort,
            Request::ListVersions => RequestKind::ListVersions,
            Request::DeleteVersion { .. } => RequestKind::DeleteVersion,
        }
    }

    /// Whether it may change the object at its key.
    pub fn is_write(&self) -> bool {
        matches!(self, Request::Put { .. } | Request::Complete { .. } | Request::Delete { .. })
    }

    /// The object at the key after success.
    pub fn body(&self) -> Option<&Body> {
        match self {
            Request::Put { body, .. } | Request::Complete { body, .. } => Some(body),
            _ => None,
        }
    }
}

/// The kinds of requests that a run must cover. `Create` and `Swap` are conditional PUTs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestKind {
    Put,
    Create,
    Swap,
    Get,
    Head,
    Delete,
    List,
    StartUpload,
    Part,
    Complete,
    Abort,
    ListVersions,
    DeleteVersion,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Done(WriteResult),
    Found(ReadResult),
    Missing,
    Listed { keys: Vec<Listed>, prefixes: Vec<String> },
    Started { upload: String },
    Versions(Vec<Version>),
}

/// The answer to a write. Fields that the server did not send are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteResult {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
    /// The log position in hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// The id of the new version or delete marker in a versioned bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadResult {
    pub etag: String,
    pub bytes: Bytes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Bytes {
    /// As in the answer to HEAD.
    NotRead,
    /// Exactly the body with this number.
    Body(u64),
    /// Any other bytes.
    Foreign { size_bytes: u64, sha256: String },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub key: String,
    pub etag: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub key: String,
    pub version: String,
    /// Absent for a delete marker.
    pub etag: Option<String>,
    pub latest: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It was acknowledged.
    Ok(Answer),
    /// It had no effect, and will have none.
    Fail { status: u16, code: String },
    /// It may have taken effect or may do so later. The text says why this is unknown.
    Info(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub process: u32,
    pub node: u32,
    pub start_ns: u64,
    /// For an unknown outcome, the time at which the client gave up.
    pub end_ns: u64,
    pub call: Call,
    pub attempt: Option<Attempt>,
    pub end: End,
}
