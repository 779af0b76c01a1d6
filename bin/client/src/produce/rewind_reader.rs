//! A buffered reader that can take back bytes.

use std::io::{self, BufRead, BufReader, Read};

/// A reader that reports whether its buffer is empty.
pub trait BufferedInput: BufRead + Send {
    /// Returns true if the next read may block.
    fn is_buffer_empty(&self) -> bool;
}

impl<R: Read + Send> BufferedInput for BufReader<R> {
    fn is_buffer_empty(&self) -> bool {
        self.buffer().is_empty()
    }
}

/// A reader with bytes that were taken back in front of it.
pub struct RewindReader<R> {
    input: R,
    returned: Vec<u8>,
    /// Number of bytes of `returned` that were read again.
    at: usize,
}

impl<R: BufRead> RewindReader<R> {
    pub fn new(input: R) -> RewindReader<R> {
        RewindReader { input, returned: Vec::new(), at: 0 }
    }

    /// Takes back the bytes that were read last. The next read returns them again.
    pub fn unread(&mut self, bytes: &[u8]) {
        if self.returned[..self.at].ends_with(bytes) {
            self.at -= bytes.len();
            return;
        }
        self.returned.splice(..self.at, bytes.iter().copied());
        self.at = 0;
    }
}

impl<R: BufRead> Read for RewindReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(into)?;
        self.consume(read);
        Ok(read)
    }
}

impl<R: BufRead> BufRead for RewindReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.at < self.returned.len() {
            return Ok(&self.returned[self.at..]);
        }
        self.returned.clear();
        self.at = 0;
        self.input.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        match self.at < self.returned.len() {
            true => self.at += bytes,
            false => self.input.consume(bytes),
        }
    }
}

impl<R: BufferedInput> BufferedInput for RewindReader<R> {
    fn is_buffer_empty(&self) -> bool {
        self.at == self.returned.len() && self.input.is_buffer_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unread_bytes_are_read_again_in_order() {
        let mut input = RewindReader::new(BufReader::with_capacity(2, &b"abcdefgh"[..]));
        let mut three = [0; 3];
        input.read_exact(&mut three).unwrap();
        input.unread(b"bc");
        input.read_exact(&mut three).unwrap();
        assert_eq!(&three, b"bcd");
        input.unread(b"cd");
        input.read_exact(&mut three[..1]).unwrap();
        input.unread(b"c");
        input.unread(b"");
        let mut rest = String::new();
        input.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "cdefgh");
    }
}
