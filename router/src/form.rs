//! Parses `multipart/form-data` as browsers send it: small fields first, within a bound, then one
//! file as a stream. The modules below check signature and policy.

pub mod measured;
pub mod policy;
pub mod signature;
#[cfg(test)]
mod tests;

use bytes::{Buf, Bytes, BytesMut};
use futures::{Stream, StreamExt};
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use s3s::{Body, StdError};

use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::boxed;
use crate::limits;

/// A form that is being read. Its buffer never holds more than a field and a chunk.
pub struct Form {
    body: Body,
    buffer: BytesMut,
    /// The boundary with the line break before it.
    delimiter: Vec<u8>,
    /// The part of the request's `Content-Length` that has not reached the buffer.
    unread_bytes: Option<u64>,
}

/// The fields before the file, in the order sent, with lower-case names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormFields(Vec<(String, String)>);

/// The form's description of its file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormFile {
    pub name: String,
    pub content_type: Option<String>,
}

struct PartHeaders {
    name: String,
    file: FormFile,
}

impl FormFields {
    /// The value of a field.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Gives a field another value.
    pub fn set(&mut self, name: &str, value: String) {
        for (_, old) in self.0.iter_mut().filter(|(given, _)| given == name) {
            old.clone_from(&value);
        }
    }
}

impl Form {
    /// Opens the form in a body. The headers name the boundary.
    pub fn open(headers: &HeaderMap, body: Body) -> Result<Self, Error> {
        let header = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let boundary = header.and_then(|header| parameter(header, "boundary"));
        let boundary = boundary.filter(|text| !text.is_empty() && text.len() <= 70);
        let boundary = boundary.ok_or_else(|| malformed("the boundary is missing or too long"))?;
        let mut buffer = BytesMut::with_capacity(limits::FORM_FIELDS_BYTES_MAX);
        // The first boundary lacks the line break that the delimiter begins with.
        buffer.extend_from_slice(b"\r\n");

        let delimiter = format!("\r\n--{boundary}").into_bytes();
        let length = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok());
        Ok(Self {
            body,
            buffer,
            delimiter,
            unread_bytes: length.and_then(|text| text.parse().ok()),
        })
    }

    /// The size of the file that comes next, if only the closing boundary follows it.
    pub fn size_if_last(&self) -> Option<u64> {
        let closing_bytes = self.delimiter.len() + b"--\r\n".len();
        let rest_bytes = self.unread_bytes?.checked_add(self.buffer.len() as u64)?;
        rest_bytes.checked_sub(closing_bytes as u64)
    }

    /// Reads the fields up to the file, whose bytes come next.
    pub async fn fields(&mut self) -> Result<(FormFields, FormFile), Error> {
        let delimiter = self.delimiter.clone();
        self.take_until(&delimiter, limits::FORM_FIELDS_BYTES_MAX).await?;
        let mut fields = FormFields::default();
        let mut left_bytes = limits::FORM_FIELDS_BYTES_MAX;
        loop {
            let part = self.part(left_bytes).await?;
            if part.name == "file" {
                return Ok((fields, part.file));
            }
            let value = self.take_until(&delimiter, left_bytes).await?;
            left_bytes = left_bytes.saturating_sub(part.name.len() + value.len());
            let value = String::from_utf8(value.to_vec());
            let value = value.map_err(|_| malformed("a field is not UTF-8"))?;
            if fields.get(&part.name).is_some() {
                return Err(malformed("a field is given twice"));
            }
            fields.0.push((part.name, value));
        }
    }

    /// Reads the headers of the next part.
    async fn part(&mut self, bytes_max: usize) -> Result<PartHeaders, Error> {
        while self.buffer.len() < 2 {
            self.fill().await?;
        }
        if self.buffer.starts_with(b"--") {
            return Err(Error::with(
                Code::InvalidArgument,
                "POST requires exactly one file upload per request.",
            ));
        }
        let head = self.take_until(b"\r\n\r\n", bytes_max).await?;
        let head = std::str::from_utf8(&head).map_err(|_| malformed("a head is not UTF-8"))?;
        let (mut disposition, mut content_type) = (None, None);
        for line in head.split("\r\n") {
            match line.split_once(':') {
                Some((name, value)) if name.eq_ignore_ascii_case("content-disposition") => {
                    disposition = Some(value);
                }
                Some((name, value)) if name.eq_ignore_ascii_case("content-type") => {
                    content_type = Some(value.trim().to_owned());
                }
                Some(_) | None => {}
            }
        }
        let disposition = disposition.ok_or_else(|| malformed("a part has no name"))?;
        let name = parameter(disposition, "name").ok_or_else(|| malformed("a part has no name"))?;
        let file_name = parameter(disposition, "filename").unwrap_or_default();
        Ok(PartHeaders {
            name: name.to_ascii_lowercase(),
            file: FormFile { name: base_name(&file_name).to_owned(), content_type },
        })
    }

    /// Returns the bytes before a pattern, and skips the pattern. Bytes are not searched twice:
    /// otherwise a form that arrives byte by byte would take quadratic time.
    async fn take_until(&mut self, pattern: &[u8], bytes_max: usize) -> Result<Bytes, Error> {
        let mut searched_bytes = 0;
        loop {
            if let Some(place) = find(&self.buffer, pattern, searched_bytes) {
                let found = self.buffer.split_to(place).freeze();
                self.buffer.advance(pattern.len());
                return Ok(found);
            }
            if self.buffer.len() > bytes_max.saturating_add(pattern.len()) {
                return Err(Error::new(Code::MaxPostPreDataLengthExceededError));
            }
            // The end of the buffer may be the beginning of the pattern.
            searched_bytes = (self.buffer.len() + 1).saturating_sub(pattern.len());
            self.fill().await?;
        }
    }

    async fn fill(&mut self) -> Result<(), Error> {
        match self.body.next().await {
            Some(Ok(chunk)) => {
                self.buffer.extend_from_slice(&chunk);
                self.unread_bytes =
                    self.unread_bytes.and_then(|unread| unread.checked_sub(chunk.len() as u64));
                Ok(())
            }
            Some(Err(error)) => Err(Error::from_body(error.as_ref())),
            None => Err(Error::new(Code::IncompleteBody)),
        }
    }

    /// The file's bytes. What follows the file is ignored, as S3 does.
    pub fn file(self) -> impl Stream<Item = Result<Bytes, StdError>> + Send {
        futures::stream::try_unfold(Some(self), |form| async {
            let Some(mut form) = form else { return Ok(None) };
            loop {
                if let Some(place) = find(&form.buffer, &form.delimiter, 0) {
                    let last = form.buffer.split_to(place).freeze();
                    form.epilogue().await;
                    return Ok(Some((last, None)));
                }
                // The end of the buffer may be the beginning of the delimiter.
                let safe = (form.buffer.len() + 1).saturating_sub(form.delimiter.len());
                if safe > 0 {
                    let bytes = form.buffer.split_to(safe).freeze();
                    return Ok(Some((bytes, Some(form))));
                }
                form.fill().await.map_err(boxed)?;
            }
        })
    }

    /// Reads a little further, so that the connection can be used again.
    async fn epilogue(&mut self) {
        let mut bytes = 0_usize;
        while let Some(Ok(chunk)) = self.body.next().await {
            bytes = bytes.saturating_add(chunk.len());
            if bytes > limits::FORM_FIELDS_BYTES_MAX {
                return;
            }
        }
    }
}

fn malformed(why: &'static str) -> Error {
    Error::with(
        Code::MalformedPOSTRequest,
        format!("The body of your POST request is not well-formed multipart/form-data: {why}."),
    )
}

/// The first position of the pattern at or after `from`.
fn find(bytes: &[u8], pattern: &[u8], mut from: usize) -> Option<usize> {
    let first = *pattern.first()?;
    while let Some(rest) = bytes.get(from..) {
        let place = from + rest.iter().position(|byte| *byte == first)?;
        if bytes.get(place..)?.starts_with(pattern) {
            return Some(place);
        }
        from = place + 1;
    }
    None
}

/// A parameter of a header such as `form-data; name="key"`. Browsers write `%22` for a quote inside
/// a value.
fn parameter(header: &str, wanted: &str) -> Option<String> {
    let mut rest = header.split_once(';')?.1;
    loop {
        let (name, value) = rest.split_once('=')?;
        let (value, after) = match value.trim_start().strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => value.split_at(value.find(';').unwrap_or(value.len())),
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(value.trim().to_owned());
        }
        rest = after.split_once(';')?.1;
    }
}

/// Some browsers send the whole path of the file.
fn base_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}
