//! Decodes the messages of a client that has logged in.

use crate::error::{INVALID_ENCODING, SqlError, SqlResult};

#[derive(Debug)]
pub(crate) enum Request<'a> {
    Query(&'a str),
    Parse {
        statement: &'a str,
        sql: &'a str,
        types: Vec<u32>,
    },
    Bind(Bind<'a>),
    DescribeStatement(&'a str),
    DescribePortal(&'a str),
    /// 0 means all rows.
    Execute {
        portal: &'a str,
        rows_max: u32,
    },
    CloseStatement(&'a str),
    ClosePortal(&'a str),
    Flush,
    Sync,
    Terminate,
}

#[derive(Debug)]
pub(crate) struct Bind<'a> {
    pub(crate) portal: &'a str,
    pub(crate) statement: &'a str,
    pub(crate) formats: Formats,
    pub(crate) values: Vec<Option<&'a [u8]>>,
    pub(crate) result_formats: Formats,
}

/// Which values are binary. There is an entry for each, or one for all, or none if all are text.
#[derive(Debug, Clone, Default)]
pub(crate) struct Formats(pub(crate) Vec<bool>);

impl Formats {
    pub(crate) fn is_binary(&self, position: usize) -> bool {
        self.0.get(position).or(self.0.first()) == Some(&true)
    }

    pub(crate) fn fit(&self, values: usize) -> bool {
        self.0.len() <= 1 || self.0.len() == values
    }
}

impl<'a> Request<'a> {
    pub(crate) fn decode(tag: u8, body: &'a [u8]) -> SqlResult<Request<'a>> {
        let mut fields = Fields(body);
        let request = match tag {
            b'Q' => Request::Query(fields.text()?),
            b'P' => Request::Parse {
                statement: fields.text()?,
                sql: fields.text()?,
                types: fields.list(Fields::u32)?,
            },
            b'B' => Request::Bind(Bind {
                portal: fields.text()?,
                statement: fields.text()?,
                formats: fields.formats()?,
                values: fields.list(Fields::value)?,
                result_formats: fields.formats()?,
            }),
            b'D' | b'C' => match (tag, fields.array()?, fields.text()?) {
                (b'D', [b'S'], name) => Request::DescribeStatement(name),
                (b'D', [b'P'], name) => Request::DescribePortal(name),
                (_, [b'S'], name) => Request::CloseStatement(name),
                (_, [b'P'], name) => Request::ClosePortal(name),
                _ => return Err(malformed()),
            },
            b'E' => Request::Execute { portal: fields.text()?, rows_max: fields.u32()? },
            b'H' => Request::Flush,
            b'S' => Request::Sync,
            b'X' => Request::Terminate,
            _ => {
                return Err(SqlError::protocol(format!(
                    "messages of the type {:?} are not supported",
                    char::from(tag)
                )));
            }
        };
        fields.end().map(|()| request)
    }
}

/// The unread bytes of a message.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn array<const N: usize>(&mut self) -> SqlResult<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| malformed())
    }

    pub(crate) fn u16(&mut self) -> SqlResult<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> SqlResult<u32> {
        self.array().map(u32::from_be_bytes)
    }

    /// A text that ends with a zero byte.
    pub(crate) fn text(&mut self) -> SqlResult<&'a str> {
        let length = self.0.iter().position(|byte| *byte == 0).ok_or_else(malformed)?;
        utf8(&self.take(length + 1)?[..length])
    }

    /// Bytes after their length, which is -1 for NULL.
    pub(crate) fn value(&mut self) -> SqlResult<Option<&'a [u8]>> {
        match self.u32()? {
            u32::MAX => Ok(None),
            length => self.take(length as usize).map(Some),
        }
    }

    pub(crate) fn end(&self) -> SqlResult<()> {
        if self.0.is_empty() { Ok(()) } else { Err(malformed()) }
    }

    /// The vector grows with the items that are really there.
    fn list<T>(&mut self, item: fn(&mut Self) -> SqlResult<T>) -> SqlResult<Vec<T>> {
        (0..self.u16()?).map(|_| item(self)).collect()
    }

    fn formats(&mut self) -> SqlResult<Formats> {
        self.list(|fields| {
            [false, true].get(usize::from(fields.u16()?)).copied().ok_or_else(malformed)
        })
        .map(Formats)
    }

    fn take(&mut self, length: usize) -> SqlResult<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(malformed)
    }
}

pub(crate) fn utf8(bytes: &[u8]) -> SqlResult<&str> {
    str::from_utf8(bytes)
        .map_err(|error| SqlError::new(INVALID_ENCODING, format!("a text is not UTF-8: {error}")))
}

fn malformed() -> SqlError {
    SqlError::protocol("the bytes are malformed")
}
