//! The peers file. Each line has one or more comma-separated `host:port` entries, and `#` starts a comment.
//! An invalid line is reported with its number and skipped. While the file is unreadable, the previous peers
//! stay in use.
//!
//! Changes are detected by content, because copy tools may preserve the modification time and the length.

use std::fs;
use std::io::Read;
use std::path::PathBuf;

use crate::base::seed::{Seed, split_list};
use crate::base::text::decode_lossy;
use crate::base::trouble::{BadLine, Trouble};

/// The maximum number of bytes read from a peers file. Further lines are ignored with a warning.
const FILE_BYTES_MAX: usize = 256 * 1024;

/// A peers file and its last content.
#[derive(Debug)]
pub(crate) struct PeersFile {
    path: PathBuf,
    last_content: Option<Vec<u8>>,
    last_read_failed: bool,
    pub(crate) peers: Vec<Seed>,
    /// What is wrong with the file as of the last read.
    pub(crate) errors: Vec<Trouble>,
}

impl PeersFile {
    pub(crate) const fn new(path: PathBuf) -> Self {
        Self { path, last_content: None, last_read_failed: false, peers: Vec::new(), errors: Vec::new() }
    }

    /// Returns whether the last read succeeded.
    pub(crate) const fn last_read_succeeded(&self) -> bool {
        self.last_content.is_some()
    }

    /// Reloads the peers if the file has changed, and returns the errors found. Only the first of consecutive
    /// read failures is reported.
    pub(crate) fn refresh(&mut self) -> Vec<Trouble> {
        match self.read() {
            Ok(bytes) => {
                self.last_read_failed = false;
                if self.last_content.as_ref() == Some(&bytes) {
                    return Vec::new();
                }

                self.errors = self.load(&bytes);
                self.last_content = Some(bytes);
                self.errors.clone()
            }
            Err(_) if self.last_read_failed => Vec::new(),
            Err(error) => {
                self.last_read_failed = true;
                self.last_content = None;
                self.errors = vec![self.trouble(error.to_string())];
                self.errors.clone()
            }
        }
    }

    fn trouble(&self, error: String) -> Trouble {
        Trouble::PeersFile { path: self.path.clone(), error }
    }

    /// Reads the file up to one byte beyond the size limit, so that an oversized file can be detected.
    fn read(&self) -> std::io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        fs::File::open(&self.path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Replaces the peers with the entries in the file's content.
    fn load(&mut self, bytes: &[u8]) -> Vec<Trouble> {
        let is_oversized = bytes.len() > FILE_BYTES_MAX;
        let last_line_end = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
        let end = if is_oversized { last_line_end(bytes) } else { bytes.len() };

        match decode_lossy(&bytes[..end]) {
            Ok(text) => {
                let mut troubles = self.parse(&text);
                if self.peers.is_empty() && troubles.is_empty() {
                    troubles.push(self.trouble("it lists no peers".to_owned()));
                }
                if is_oversized {
                    let max = FILE_BYTES_MAX / 1024;
                    troubles.push(self.trouble(format!("only the lines in its first {max} KiB are used")));
                }
                troubles
            }
            Err(error) => vec![self.trouble(error)],
        }
    }

    fn parse(&mut self, text: &str) -> Vec<Trouble> {
        self.peers.clear();
        let mut troubles = Vec::new();

        for (i, line) in text.lines().enumerate() {
            let entry = line.split('#').next().unwrap_or_default();
            match split_list(entry).map(str::parse).collect::<Result<Vec<Seed>, _>>() {
                Ok(seeds) => self.peers.extend(seeds),
                Err(error) => {
                    troubles.push(Trouble::PeersLine(BadLine {
                        path: self.path.clone(),
                        line: i + 1,
                        error,
                    }));
                }
            }
        }
        troubles
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peers_file_is_reloaded_when_it_changes() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("peers");
        let mut file = PeersFile::new(path.clone());
        std::assert_matches!(file.refresh().as_slice(), [Trouble::PeersFile { .. }]);
        assert_eq!(file.refresh(), vec![], "reported once");

        fs::write(&path, "# ours\n10.0.0.1:7000  # one\n\nweb-2\nweb-3:7000\n").expect("written");
        let troubles = file.refresh();
        std::assert_matches!(troubles.as_slice(), [Trouble::PeersLine(BadLine { line: 4, .. })]);
        assert_eq!(
            file.peers.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["10.0.0.1:7000", "web-3:7000"]
        );
        assert_eq!(file.refresh(), vec![]);

        fs::write(&path, "10.0.0.2:7000\n").expect("written");
        assert_eq!(file.refresh(), vec![]);
        assert_eq!(file.peers.len(), 1);

        fs::remove_file(&path).expect("removed");
        std::assert_matches!(file.refresh().as_slice(), [Trouble::PeersFile { .. }]);
        assert_eq!(file.peers.len(), 1, "the peers stay");
    }

    /// Returns the peers and the error reports for a file with this content.
    fn read(content: &[u8]) -> (Vec<String>, String) {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("peers");
        fs::write(&path, content).expect("written");
        let mut file = PeersFile::new(path);
        let troubles: Vec<_> = file.refresh().iter().map(ToString::to_string).collect();
        (file.peers.iter().map(ToString::to_string).collect(), troubles.join("\n"))
    }

    #[test]
    fn file_accepts_common_encodings_and_separators() {
        let both = ["10.0.0.1:7000".to_owned(), "web-2:7000".to_owned()];
        for content in [
            "10.0.0.1:7000\nweb-2:7000",
            "\u{feff}10.0.0.1:7000\r\nweb-2:7000\r\n",
            "10.0.0.1:7000\rweb-2:7000\r",
            "10.0.0.1:7000,\n web-2:7000,\n",
            "10.0.0.1:7000, web-2:7000",
            "10.0.0.1:7000 web-2:7000 # both",
        ] {
            assert_eq!(read(content.as_bytes()), (both.to_vec(), String::new()), "{content:?}");
        }

        let utf16: Vec<u8> =
            "\u{feff}10.0.0.1:7000\r\nweb-2:7000\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&utf16), (both.to_vec(), String::new()));

        let (peers, trouble) = read(b"# nobody yet\n");
        assert!(peers.is_empty() && trouble.ends_with("it lists no peers"), "{trouble}");

        let (peers, trouble) = read(b"a\0:\x001\0");
        assert!(peers.is_empty() && trouble.contains("save it as UTF-8"), "{trouble}");

        let (peers, trouble) = read(b"# B\xfcro\nb\xfcro:7000\nweb-2:7000\n");
        assert!(peers == both[1..] && trouble.contains("peers:2") && trouble.contains("UTF-8"), "{trouble}");
    }

    #[test]
    fn change_is_detected_despite_same_mtime_and_length() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("peers");
        let mut file = PeersFile::new(path.clone());
        let time = std::time::SystemTime::UNIX_EPOCH;

        for peer in ["10.0.0.1:7000", "10.0.0.2:7000"] {
            fs::write(&path, peer).expect("written");
            fs::File::options()
                .write(true)
                .open(&path)
                .and_then(|file| file.set_modified(time))
                .expect("set");

            assert_eq!(file.refresh(), vec![]);
            assert_eq!(file.peers, [peer.parse().expect("an address")]);
        }
    }

    #[test]
    fn an_oversized_file_is_truncated_at_a_line_boundary() {
        let line = "10.0.0.1:7000\n";
        let (peers, trouble) = read(line.repeat(FILE_BYTES_MAX / line.len() + 9).as_bytes());
        assert_eq!(peers.len(), FILE_BYTES_MAX / line.len());
        assert!(trouble.contains("first 256 KiB"), "{trouble}");
    }
}
