//! Converts input files to UTF-8 with line feeds. Windows, spreadsheets and old programs write byte order marks,
//! UTF-16, and lines that end with a carriage return alone.

use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

const BUFFER_BYTES: usize = 256 << 10;

/// How much of a file is read to recognize its encoding and its format.
const BEGINNING_BYTES: u64 = 16 << 10;

const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF_16_LE_MARK: &[u8] = b"\xff\xfe";
const UTF_16_BE_MARK: &[u8] = b"\xfe\xff";

/// A file as text, and its beginning once more.
pub struct Text {
    pub beginning: Vec<u8>,
    pub reader: Box<dyn BufRead>,
}

/// Looks at the first bytes once, so that a plain file is neither copied nor checked further.
pub fn text(mut reader: Box<dyn BufRead>) -> io::Result<Text> {
    let mut beginning = first_bytes(&mut reader)?;
    let reader: Box<dyn BufRead> = match utf_16_mark(&beginning) {
        Some(mark) => {
            let mark = if beginning.starts_with(mark) { &[][..] } else { mark };
            let marked = mark.chain(Cursor::new(beginning).chain(reader));
            let decoder = DecodeReaderBytesBuilder::new().strip_bom(true).build(marked);
            let mut reader = BufReader::with_capacity(BUFFER_BYTES, decoder);
            beginning = first_bytes(&mut reader)?;
            Box::new(again(&beginning, reader))
        }
        None => {
            if beginning.starts_with(UTF_8_MARK) {
                beginning.drain(..UTF_8_MARK.len());
            }
            Box::new(again(&beginning, reader))
        }
    };
    if beginning.contains(&b'\n') || !beginning.contains(&b'\r') {
        return Ok(Text { beginning, reader });
    }
    beginning.iter_mut().for_each(with_line_feed);
    Ok(Text { beginning, reader: Box::new(BufReader::new(LineFeeds(reader))) })
}

fn first_bytes(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut beginning = Vec::new();
    reader.by_ref().take(BEGINNING_BYTES).read_to_end(&mut beginning)?;
    Ok(beginning)
}

fn again<R: BufRead>(beginning: &[u8], rest: R) -> Chain<Cursor<Vec<u8>>, R> {
    Cursor::new(beginning.to_vec()).chain(rest)
}

/// The mark of UTF-16. Text without one is recognized by its zeros: logs begin with Latin letters.
fn utf_16_mark(beginning: &[u8]) -> Option<&'static [u8]> {
    match beginning {
        [0xff, 0xfe, ..] | [1..=255, 0, 1..=255, 0, ..] => Some(UTF_16_LE_MARK),
        [0xfe, 0xff, ..] | [0, 1..=255, 0, 1..=255, ..] => Some(UTF_16_BE_MARK),
        _ => None,
    }
}

fn with_line_feed(byte: &mut u8) {
    if *byte == b'\r' {
        *byte = b'\n';
    }
}

/// Ends lines with a line feed instead of a carriage return.
struct LineFeeds<R>(R);

impl<R: Read> Read for LineFeeds<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(buffer)?;
        buffer[..read].iter_mut().for_each(with_line_feed);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const TEXT: &str = "bucket,key\nphotos,süß 🍓\n";

    fn read(bytes: Vec<u8>) -> String {
        let Text { beginning, mut reader } = text(Box::new(Cursor::new(bytes))).unwrap();
        let mut all = String::new();
        reader.read_to_string(&mut all).unwrap();
        assert!(all.as_bytes().starts_with(&beginning) && !beginning.is_empty());
        all
    }

    fn utf_16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn text_is_the_same_in_every_encoding() {
        // Longer than what is looked at in the beginning.
        let long = TEXT.repeat(3_000);
        let marked = format!("\u{feff}{long}");
        assert_eq!(read(long.clone().into_bytes()), long);
        assert_eq!(read(marked.clone().into_bytes()), long);
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(read(utf_16(&long, to_bytes)), long);
            assert_eq!(read(utf_16(&marked, to_bytes)), long);
        }
    }

    #[test]
    fn carriage_returns_alone_end_lines_too() {
        let long = TEXT.repeat(3_000);
        assert_eq!(read(long.replace('\n', "\r").into_bytes()), long);
        let of_windows = long.replace('\n', "\r\n");
        assert_eq!(read(of_windows.clone().into_bytes()), of_windows);
    }
}
