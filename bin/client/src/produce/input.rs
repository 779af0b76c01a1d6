//! Opens files and standard input, decompresses them and converts them to UTF-8.

use super::progress::UploadProgress;
use super::record::InputError;
use super::rewind_reader::BufferedInput;
use encoding_rs::{Encoding, UTF_8, UTF_16BE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use pyralog_text::failure::{Failure, FailureStatus};
use std::fs::File;
use std::io::{self, BufReader, Cursor, IsTerminal, Read};
use std::path::Path;

const BUFFER_BYTES: usize = 64 * 1024;

pub struct InputFile {
    reader: Box<dyn Read + Send>,
    packing: FileCompression,
    /// Encoding from the command line. A byte-order mark overrides it.
    pub encoding: Option<&'static Encoding>,
    /// Compressed size in bytes, if known.
    pub bytes: Option<u64>,
    /// True if standard input is a terminal.
    pub is_typed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileCompression {
    None,
    Zstd,
    Gzip,
}

impl FileCompression {
    /// Detects the compression by the file extension.
    fn of(path: &Path) -> FileCompression {
        match path.extension().and_then(|ending| ending.to_str()) {
            Some("zst" | "zstd") => FileCompression::Zstd,
            Some("gz" | "gzip") => FileCompression::Gzip,
            _ => FileCompression::None,
        }
    }
}

impl InputFile {
    /// Opens a file, or standard input for `-`.
    pub fn open(path: &Path) -> Result<InputFile, Failure> {
        if path.as_os_str() == "-" {
            let is_typed = io::stdin().is_terminal();
            let reader = Box::new(io::stdin());
            let packing = FileCompression::None;
            return Ok(InputFile { reader, packing, encoding: None, bytes: None, is_typed });
        }
        let name = path.display();
        let unreadable = |error: io::Error| {
            Failure::new(FailureStatus::NotFound, format!("cannot read {name}: {error}"))
        };
        let file = File::open(path).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if metadata.is_dir() {
            return Err(Failure::new(
                FailureStatus::Usage,
                format!("{name} is a directory; specify a file"),
            ));
        }
        let bytes = metadata.is_file().then_some(metadata.len());
        let (reader, packing) = (Box::new(file), FileCompression::of(path));
        Ok(InputFile { reader, packing, encoding: None, bytes, is_typed: false })
    }

    /// Opens a file that is embedded in the program. Its extension selects the compression.
    pub fn embedded(name: &str, bytes: &'static [u8]) -> InputFile {
        let (reader, packing) = (Box::new(bytes), FileCompression::of(Path::new(name)));
        let bytes = Some(bytes.len() as u64);
        InputFile { reader, packing, encoding: None, bytes, is_typed: false }
    }

    /// Returns the decompressed input as UTF-8 without a byte-order mark. Compressed bytes count
    /// as progress. Without a byte-order mark and a given encoding, bytes are not changed.
    pub fn decode(self, progress: &UploadProgress) -> Result<impl BufferedInput + use<>, Failure> {
        let counted = progress.counting(self.reader);
        let mut reader: Box<dyn Read + Send> = match self.packing {
            FileCompression::None => Box::new(counted),
            FileCompression::Zstd => {
                Box::new(zstd::Decoder::new(counted).map_err(Failure::failed)?)
            }
            FileCompression::Gzip => Box::new(flate2::read::MultiGzDecoder::new(counted)),
        };
        let start = read_start(&mut reader).map_err(InputError::from)?;
        let mark = Encoding::for_bom(&start)
            .filter(|(marked, _)| *marked == UTF_8 || has_utf16_lines(&start, *marked == UTF_16BE));
        let encoding = mark.map(|(marked, _)| marked).or(self.encoding);
        let mark_bytes = mark.map_or(0, |(_, bytes)| bytes);
        let reader = Cursor::new(start).chain(reader);
        let reader: Box<dyn Read + Send> = match encoding {
            None => Box::new(reader),
            Some(encoding) if encoding == UTF_8 => {
                let mut reader = reader;
                reader.get_mut().0.set_position(mark_bytes as u64);
                Box::new(reader)
            }
            Some(_) => Box::new(DecodeReaderBytesBuilder::new().encoding(encoding).build(reader)),
        };
        Ok(BufReader::with_capacity(BUFFER_BYTES, reader))
    }
}

/// Reads the start of the input. Reads again only while the bytes may be an incomplete byte-order
/// mark.
fn read_start(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    const MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
    let mut start = vec![0; BUFFER_BYTES];
    let mut bytes = 0;
    loop {
        let read = match reader.read(&mut start[bytes..]) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => read?,
        };
        bytes += read;
        let is_part = |mark: &&[u8]| bytes < mark.len() && mark.starts_with(&start[..bytes]);
        if read == 0 || !MARKS.iter().any(is_part) {
            start.truncate(bytes);
            return Ok(start);
        }
    }
}

/// Returns true if line ends are encoded in UTF-16. Other binary data may start with the same
/// bytes as a byte-order mark.
fn has_utf16_lines(start: &[u8], is_big_endian: bool) -> bool {
    let line_end = if is_big_endian { [0, b'\n'] } else { [b'\n', 0] };
    !start.contains(&b'\n') || start.as_chunks().0.contains(&line_end)
}

/// Fails if the input starts like a known binary format, or like UTF-16 without a
/// byte-order mark.
pub fn check_format(start: &[u8]) -> Result<(), InputError> {
    let (message, help) = match start {
        [b'P', b'K', 3, 4, ..] => {
            ("the input is a ZIP archive, such as an Excel workbook", "save the table as CSV first")
        }
        [b'P', b'A', b'R', b'1', 0x15, ..] => {
            ("the input is a Parquet file", "save it as CSV first")
        }
        [0x1f, 0x8b, ..] => (
            "the input is compressed",
            "decompress it with `gzip -dc`, or rename the file to end in .gz",
        ),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => (
            "the input is compressed",
            "decompress it with `zstd -dc`, or rename the file to end in .zst",
        ),
        // In UTF-16 every other byte of Latin letters is zero.
        [0, 1..=255, ..] => (UTF16_WITHOUT_MARK, "use --encoding utf-16be"),
        [1..=255, 0, ..] => (UTF16_WITHOUT_MARK, "use --encoding utf-16le"),
        _ => return Ok(()),
    };
    Err(InputError::Fatal(Failure::new(FailureStatus::Usage, message).help(help)))
}

const UTF16_WITHOUT_MARK: &str = "the input looks like UTF-16 without a byte-order mark";

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn read(name: &str, bytes: &[u8]) -> io::Result<String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let input = InputFile::open(&path).unwrap();
        assert_eq!(input.bytes, Some(bytes.len() as u64));
        let mut text = String::new();
        let unpacked = input.decode(&UploadProgress::hidden());
        let mut unpacked = unpacked.map_err(|failure| io::Error::other(failure.to_string()))?;
        unpacked.read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn files_are_decompressed_by_their_extension() {
        let text = "a,b\n".repeat(50_000);
        let zstd = zstd::encode_all(text.as_bytes(), 3).unwrap();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(text.as_bytes()).unwrap();
        let gzip = gzip.finish().unwrap();
        assert_eq!(read("a.csv.zst", &zstd).unwrap(), text);
        assert_eq!(read("a.csv.gz", &gzip).unwrap(), text);
        // Concatenated files, as by `cat a.gz b.gz`.
        assert_eq!(read("ab.gz", &[&gzip[..], &gzip].concat()).unwrap(), text.repeat(2));
        assert_eq!(read("ab.zst", &[&zstd[..], &zstd].concat()).unwrap(), text.repeat(2));
        assert_eq!(read("a.csv", text.as_bytes()).unwrap(), text);
        let message = read("a.zst", text.as_bytes()).unwrap_err().to_string();
        assert!(message.contains("cannot read the input"), "{message}");
        assert!(read("a.gz", &gzip[..gzip.len() / 2]).is_err());
        assert!(read("a.zst", &zstd[..zstd.len() / 2]).is_err());
    }

    #[test]
    fn byte_order_marks_determine_the_encoding() {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| {
            "\u{feff}Zoë,1\n".encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
        };
        assert_eq!(read("a.csv", &utf16(u16::to_le_bytes)).unwrap(), "Zoë,1\n");
        assert_eq!(read("a.csv", &utf16(u16::to_be_bytes)).unwrap(), "Zoë,1\n");
        assert_eq!(read("a.csv", "\u{feff}Zoë,1\n".as_bytes()).unwrap(), "Zoë,1\n");
        assert_eq!(read("a.csv", b"1").unwrap(), "1");
        assert_eq!(read("a.csv", &utf16(u16::to_le_bytes)[..8]).unwrap(), "Zoë");
        // Binary data that starts with the bytes of a byte-order mark.
        let bytes = b"\xff\xfe\n\nplain\0\n";
        let mut unpacked = Vec::new();
        let input = InputFile::embedded("a", bytes).decode(&UploadProgress::hidden());
        input.unwrap().read_to_end(&mut unpacked).unwrap();
        assert_eq!(unpacked, bytes);
        let packed = zstd::encode_all(&utf16(u16::to_le_bytes)[..], 3).unwrap();
        assert_eq!(read("a.csv.zst", &packed).unwrap(), "Zoë,1\n");
        assert!(check_format(&utf16(u16::to_le_bytes)[2..]).is_err());
        assert!(check_format(&utf16(u16::to_be_bytes)[2..]).is_err());
        assert!(check_format(b"ab").is_ok());
        for other in [&b"PK\x03\x04"[..], b"PAR1\x15\x04", &packed, b"\x1f\x8b\x08"] {
            assert!(check_format(other).is_err(), "{other:?}");
        }
    }

    #[test]
    fn an_encoding_can_be_specified() {
        let mut input = InputFile::embedded("a.csv", b"Zo\xeb\n");
        input.encoding = Encoding::for_label(b"windows-1252");
        let mut text = String::new();
        input.decode(&UploadProgress::hidden()).unwrap().read_to_string(&mut text).unwrap();
        assert_eq!(text, "Zoë\n");
        // Without an encoding, invalid bytes are not changed.
        let mut bytes = Vec::new();
        let input = InputFile::embedded("a.csv", b"Zo\xeb\n");
        input.decode(&UploadProgress::hidden()).unwrap().read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, b"Zo\xeb\n");
    }

    #[test]
    fn unreadable_files_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(InputFile::open(folder.path()).err().unwrap().status, FailureStatus::Usage);
        let missing = InputFile::open(&folder.path().join("x.csv")).err().unwrap();
        assert!(missing.to_string().contains("cannot read"));
    }
}
