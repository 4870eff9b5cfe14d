//! One access of a log (a read, write or deletion of an object), in a compact form that is the same for all log
//! formats.

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LoggedOperation {
    Put,
    Get,
    Delete,
    /// An inventory lists the object, but its PUT is not in the log. Always the first access.
    Listed,
}

impl LoggedOperation {
    /// The name for messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "PUT",
            Self::Get => "GET",
            Self::Delete => "DELETE",
            Self::Listed => "in the inventory",
        }
    }

    /// Whether a new version of the object begins.
    pub fn begins(self) -> bool {
        matches!(self, Self::Put | Self::Listed)
    }
}

/// An optional number of bytes that takes no more memory than a plain one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ByteCount(pub(super) u64);

impl ByteCount {
    pub(super) fn new(bytes: Option<u64>) -> Self {
        Self(bytes.unwrap_or(u64::MAX))
    }

    fn get(self) -> Option<u64> {
        (self.0 != u64::MAX).then_some(self.0)
    }
}

/// The flags of a read: it has a part of unknown length, the provider uses the bytes itself, or its client is inside
/// the provider's network.
pub(super) const IS_PART: u8 = 128;
pub(super) const IS_SERVER_SIDE: u8 = 64;
pub(super) const IS_INSIDE: u8 = 32;

/// A request, or several range requests that count as one read. Small, as there may be millions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    pub(super) at_s: u32,
    /// An index into `Names::objects`.
    pub object: u32,
    /// The line number, counted through all files of the log.
    pub line: u32,
    pub(super) requests: u16,
    pub operation: LoggedOperation,
    pub(super) flags: u8,
    pub(super) size: ByteCount,
    pub(super) sent: ByteCount,
}

impl Access {
    /// A single request. `at_s` is at most `TIME_MAX_S`.
    pub fn new(at_s: u64, object: u32, operation: LoggedOperation, line: u32) -> Self {
        Self {
            at_s: u32::try_from(at_s).unwrap_or(u32::MAX),
            object,
            line,
            requests: 1,
            operation,
            flags: 0,
            size: ByteCount::new(None),
            sent: ByteCount::new(None),
        }
    }

    #[must_use]
    pub fn with_bytes(self, size_bytes: Option<u64>, sent_bytes: Option<u64>) -> Self {
        Self { size: ByteCount::new(size_bytes), sent: ByteCount::new(sent_bytes), ..self }
    }

    #[must_use]
    pub fn with_requests(self, requests: u16) -> Self {
        Self { requests, ..self }
    }

    /// Seconds since 1970.
    pub fn at_s(&self) -> u64 {
        u64::from(self.at_s)
    }

    /// The size of the whole object. None: the line does not contain it.
    pub fn size_bytes(&self) -> Option<u64> {
        self.size.get()
    }

    /// None: the whole object was sent.
    pub fn sent_bytes(&self) -> Option<u64> {
        self.sent.get()
    }

    pub(super) fn is_part(&self) -> bool {
        self.flags & IS_PART != 0
    }

    /// Whether it reads the source of a copy or a query, so that the bytes do not reach the client.
    pub fn is_server_side(&self) -> bool {
        self.flags & IS_SERVER_SIDE != 0
    }

    /// Whether the log shows that its client is inside the provider's network.
    pub fn is_inside(&self) -> bool {
        self.flags & IS_INSIDE != 0
    }

    pub fn requests(&self) -> u32 {
        u32::from(self.requests)
    }
}
