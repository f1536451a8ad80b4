//! The syntax of JSON (RFC 8259), for callers that build their own values in one pass.

use super::scan::plain_length;

/// The text is not JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid JSON at byte {at}: expected {expected}")]
pub struct SyntaxError {
    /// The offset in the text.
    pub at: usize,
    /// What would have been valid there.
    pub expected: Expected,
}

/// What a [`SyntaxError`] has not found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain them")]
pub enum Expected {
    #[error("a name in double quotes")]
    Name,
    #[error("',' or '{0}'")]
    CommaOr(char),
    #[error("a digit")]
    Digit,
    #[error("a closing quote")]
    ClosingQuote,
    #[error("{0}")]
    Other(&'static str),
}

/// A position in JSON text or bytes. The reader neither allocates nor recurses. The caller limits the depth, decodes
/// strings and numbers, and decides about duplicate names and text after the value.
#[derive(Debug)]
pub struct Reader<'a, T: ?Sized = str> {
    /// The whole input.
    pub text: &'a T,
    /// The offset of the next byte. Methods may panic if it is past the end.
    pub at: usize,
}

impl<'a, T: AsRef<[u8]> + ?Sized> Reader<'a, T> {
    /// Starts at the first byte.
    pub fn new(text: &'a T) -> Self {
        Self { text, at: 0 }
    }

    /// Returns an error at the current position.
    pub fn error(&self, expected: Expected) -> SyntaxError {
        SyntaxError { at: self.at, expected }
    }

    /// Returns the bytes that have not been consumed.
    pub fn rest(&self) -> &'a [u8] {
        &self.text.as_ref()[self.at..]
    }

    /// Skips whitespace, and returns the next byte.
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            match self.text.as_ref().get(self.at) {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                byte => return byte.copied(),
            }
        }
    }

    /// Consumes `bytes` if they are next, without skipping whitespace.
    pub fn accept(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.rest().starts_with(bytes);
        self.at += if is_next { bytes.len() } else { 0 };
        is_next
    }

    /// Consumes `true`, `false` or `null`. Fails as if no other value could be next.
    pub fn literal(&mut self) -> Result<Option<bool>, SyntaxError> {
        match self.peek() {
            Some(b'n') if self.accept(b"null") => Ok(None),
            Some(b't') if self.accept(b"true") => Ok(Some(true)),
            Some(b'f') if self.accept(b"false") => Ok(Some(false)),
            _ => Err(self.error(Expected::Other("a value"))),
        }
    }

    /// Moves to the next item of an array or the next name of an object, or consumes the bracket `close` and returns
    /// false. For the first item, the opening bracket must be next.
    pub fn next_item(&mut self, close: u8, is_first: bool) -> Result<bool, SyntaxError> {
        self.at += usize::from(is_first);
        match self.peek() {
            Some(b',') if !is_first => self.at += 1,
            next if next == Some(close) => {
                self.at += 1;
                return Ok(false);
            }
            _ if is_first => {}
            _ => return Err(self.error(Expected::CommaOr(close.into()))),
        }
        if close == b'}' && self.peek() != Some(b'"') { Err(self.error(Expected::Name)) } else { Ok(true) }
    }

    /// Consumes the colon after a name.
    pub fn colon(&mut self) -> Result<(), SyntaxError> {
        self.peek();
        if self.accept(b":") { Ok(()) } else { Err(self.error(Expected::Other("':'"))) }
    }

    /// Consumes the number that is next. Unlike in the RFC, it may have leading zeros.
    pub fn skip_number(&mut self) -> Result<(), SyntaxError> {
        self.accept(b"-");
        self.digits()?;
        if self.accept(b".") {
            self.digits()?;
        }
        if let [b'e' | b'E', exponent @ ..] = self.rest() {
            self.at += 1 + usize::from(matches!(exponent, [b'+' | b'-', ..]));
            self.digits()?;
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), SyntaxError> {
        let count = self.rest().iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count == 0 { Err(self.error(Expected::Digit)) } else { Ok(()) }
    }

    /// Consumes the string whose opening quote is next, without validating it. Returns whether it has escapes.
    pub fn skip_string(&mut self) -> Result<bool, SyntaxError> {
        self.at += 1;
        // Until the closing quote is found, `at` moves only past escapes.
        let (start, mut end) = (self.at, self.at);
        loop {
            end += plain_length(self.text.as_ref().get(end..).unwrap_or_default());
            match self.text.as_ref().get(end) {
                Some(b'"') => return Ok(std::mem::replace(&mut self.at, end + 1) > start),
                Some(b'\\') => (self.at, end) = (end + 2, end + 2),
                Some(_) => end += 1,
                None => return Err(self.error(Expected::ClosingQuote)),
            }
        }
    }
}
