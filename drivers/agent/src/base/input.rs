//! Input files and standard input, read with a size limit.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use bruit::internal::text::decode;

/// The maximum size of a configuration file or a roster file.
pub(crate) const FILE_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of an export that is decoded as a whole. etcd's has about twice the size of short values.
#[cfg(unix)]
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 1 << 30;

/// Returns the name by which error messages refer to an input.
pub(crate) fn name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Opens a file, or standard input if the path is `-`.
pub(crate) fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin().lock()));
    }
    Ok(Box::new(BufReader::new(File::open(path)?)))
}

/// Reads all of an input. Fails as soon as it exceeds `max` bytes, which must be a multiple of 1 MiB.
pub(crate) fn read(input: impl Read, max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(max + 1).read_to_end(&mut bytes)? as u64 > max {
        let text =
            format!("input too large: the limit is {} MiB; check that this is the right file", max >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// Reads and decodes at most `max` bytes of text.
pub(crate) fn read_text(input: impl Read, max: u64) -> Result<String, String> {
    decode(&read(input, max).map_err(|error| error.to_string())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_is_rejected_at_the_size_limit() {
        assert!(read(io::repeat(b'x').take(FILE_BYTES_MAX), FILE_BYTES_MAX).is_ok());
        let error = read_text(io::repeat(b'x'), FILE_BYTES_MAX).expect_err("too large");
        assert!(error.contains("the limit is 1 MiB"), "{error}");
    }
}
