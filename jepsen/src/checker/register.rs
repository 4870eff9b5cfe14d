//! The operations on one key as reads and writes of a register, as the checkers need them.

use std::collections::HashMap;

/// The content of a key: nothing, or the object with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Content(pub u32);

pub const ABSENT: Content = Content(0);

/// What an operation requires of the content, or reveals about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Constraint {
    Is(Content),
    Not(Content),
    /// An acknowledged conditional DELETE. S3 also acknowledges it when the key does not exist.
    IsOrAbsent(Content),
}

impl Constraint {
    pub fn holds(self, content: Content) -> bool {
        match self {
            Constraint::Is(wanted) => content == wanted,
            Constraint::Not(excluded) => content != excluded,
            Constraint::IsOrAbsent(wanted) => content == wanted || content == ABSENT,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpKind {
    /// A PUT or DELETE that took effect, or may have. Its condition then held at this moment.
    Write { content: Content, needs: Option<Constraint> },
    /// A read, or a refused condition, which also reveals the content.
    Read(Constraint),
}

/// The end of an operation of unknown outcome that may take effect at any time.
pub const NEVER_NS: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Op {
    pub process: u32,
    pub start_ns: u64,
    /// The end, or until when an operation of unknown outcome may take effect.
    pub end_ns: u64,
    /// Whether it may also never take effect.
    pub is_unknown: bool,
    pub kind: OpKind,
    /// The log position that the server reported for the object written or read.
    pub position: Option<u128>,
}

impl Op {
    /// The content that it wrote, if it is a write.
    pub fn written(&self) -> Option<Content> {
        match self.kind {
            OpKind::Write { content, .. } => Some(content),
            OpKind::Read(_) => None,
        }
    }

    /// What it required of the content, or revealed about it.
    pub fn constraint(&self) -> Option<Constraint> {
        match self.kind {
            OpKind::Write { needs, .. } => needs,
            OpKind::Read(constraint) => Some(constraint),
        }
    }

    /// The content that must have been there for the operation to get its answer.
    pub fn depends_on(&self) -> Option<Content> {
        match self.constraint()? {
            Constraint::Is(content) => Some(content),
            Constraint::Not(_) | Constraint::IsOrAbsent(_) => None,
        }
    }
}

/// The name of a key that is unique across buckets.
pub fn full_name(bucket: &str, key: &str) -> String {
    format!("{bucket}/{key}")
}

/// The operations of one key, in any order, and names for its contents.
#[derive(Clone, Debug, Default)]
pub struct Register {
    pub ops: Vec<Op>,
    contents: HashMap<String, Content>,
    names: Vec<String>,
}

impl Register {
    /// The content with this entity tag. Different bodies have different tags.
    pub fn content(&mut self, etag: &str) -> Content {
        if let Some(content) = self.contents.get(etag) {
            return *content;
        }
        let content = Content(u32::try_from(self.names.len() + 1).unwrap_or(u32::MAX));
        self.contents.insert(etag.to_owned(), content);
        self.names.push(format!("etag {etag}"));
        content
    }

    /// The content with this entity tag, if any operation mentioned it.
    pub fn known(&self, etag: &str) -> Option<Content> {
        self.contents.get(etag).copied()
    }

    /// Names a content for messages.
    pub fn set_name(&mut self, content: Content, name: String) {
        if let Some(called) = self.names.get_mut(index(content)) {
            *called = name;
        }
    }

    pub fn name(&self, content: Content) -> &str {
        match content {
            ABSENT => "nothing",
            _ => self.names.get(index(content)).map_or("an unnamed content", String::as_str),
        }
    }
}

fn index(content: Content) -> usize {
    usize::try_from(content.0).unwrap_or(usize::MAX).wrapping_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_have_one_number_and_the_latest_name() {
        let mut register = Register::default();
        let one = register.content("a");
        assert_ne!(one, ABSENT);
        assert_ne!(register.content("b"), one);
        assert_eq!(register.content("a"), one);
        assert_eq!(register.name(one), "etag a");
        register.set_name(one, "value 7".to_owned());
        assert_eq!(register.name(one), "value 7");
        assert_eq!(register.name(ABSENT), "nothing");
    }
}
