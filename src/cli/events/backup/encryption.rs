//! Encrypts a backup with XChaCha20-Poly1305 in the STREAM construction.
//!
//! ```text
//! "chronon sealed 1\n"   nonce of 19 bytes   (64 KiB of the backup, tag) ...   (the rest, tag)
//! ```
//!
//! The last chunk is shorter than the others and is sealed as the last, so truncation is detected.

use std::io::{self, Read, Write};
use std::path::Path;

use aead_stream::{DecryptorBE32, EncryptorBE32};
use anyhow::{Context as _, ensure};
use chacha20poly1305::XChaCha20Poly1305;
use chronon_core::types::Hash;

/// The first bytes of an encrypted backup.
pub(super) const MAGIC: &[u8; 17] = b"chronon sealed 1\n";

#[derive(Clone)]
pub(super) struct Key([u8; 32]);

impl Key {
    /// Derives the key from a file's text. Its encoding and surrounding white space do not count.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let contents = chronon_text::read_text(path, KEY_BYTES_MAX).with_context(|| {
            format!("cannot read the key file {}, which `openssl rand -hex 32` makes", path.display())
        })?;
        let text = contents.as_bytes().trim_ascii();
        ensure!(
            text.len() >= KEY_BYTES_MIN && text.iter().all(u8::is_ascii_graphic),
            "the key file {0} must be one line of {KEY_BYTES_MIN} to {KEY_BYTES_MAX} random ASCII characters \
             without spaces; make one with `openssl rand -hex 32`",
            path.display()
        );
        Ok(Self(*Hash::of_pieces(&[b"chronon backup key 1", text]).as_bytes()))
    }
}

/// Encrypts what is written to it. The output is valid only after [`Encrypting::finish`].
pub(super) struct Encrypting {
    stream: EncryptorBE32<XChaCha20Poly1305>,
    chunk: Vec<u8>,
}

impl Encrypting {
    pub(super) fn start(key: &Key, output: &mut impl Write) -> io::Result<Self> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(io::Error::other)?;
        output.write_all(MAGIC)?;
        output.write_all(&nonce)?;
        Ok(Self { stream: EncryptorBE32::new(&key.0.into(), &nonce.into()), chunk: Vec::new() })
    }

    pub(super) fn write(&mut self, mut bytes: &[u8], output: &mut impl Write) -> io::Result<()> {
        while let Some((fitting, rest)) = bytes.split_at_checked(CHUNK_BYTES - self.chunk.len()) {
            self.chunk.extend_from_slice(fitting);
            self.stream.encrypt_next_in_place(MAGIC, &mut self.chunk).map_err(|_| too_large())?;
            output.write_all(&self.chunk)?;
            self.chunk.clear();
            bytes = rest;
        }
        self.chunk.extend_from_slice(bytes);
        Ok(())
    }

    pub(super) fn finish(mut self, output: &mut impl Write) -> io::Result<()> {
        self.stream.encrypt_last_in_place(MAGIC, &mut self.chunk).map_err(|_| too_large())?;
        output.write_all(&self.chunk)
    }
}

/// Reads the plain text. It returns only authenticated bytes.
pub(super) struct Decrypting<R> {
    input: R,
    /// `None` after the last chunk.
    stream: Option<DecryptorBE32<XChaCha20Poly1305>>,
    chunk: io::Cursor<Vec<u8>>,
    is_first: bool,
}

impl<R: Read> Decrypting<R> {
    /// `input` is positioned after [`MAGIC`].
    pub(super) fn start(key: &Key, mut input: R) -> io::Result<Self> {
        let mut nonce = [0; NONCE_BYTES];
        input.read_exact(&mut nonce)?;
        let stream = Some(DecryptorBE32::new(&key.0.into(), &nonce.into()));
        Ok(Self { input, stream, chunk: io::Cursor::default(), is_first: true })
    }
}

impl<R: Read> Read for Decrypting<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64
            && let Some(stream) = self.stream.take()
        {
            let mut chunk = Vec::new();
            self.input.by_ref().take((CHUNK_BYTES + TAG_BYTES) as u64).read_to_end(&mut chunk)?;
            let opened = if chunk.len() == CHUNK_BYTES + TAG_BYTES {
                self.stream.insert(stream).decrypt_next_in_place(MAGIC, &mut chunk)
            } else {
                stream.decrypt_last_in_place(MAGIC, &mut chunk)
            };
            let why = if std::mem::take(&mut self.is_first) {
                "--key-file is not the key of this backup, or the file is corrupt"
            } else {
                "the file is truncated or corrupt; use another copy of the backup"
            };
            opened.map_err(|_| io::Error::new(io::ErrorKind::InvalidData, why))?;
            self.chunk = io::Cursor::new(chunk);
        }
        self.chunk.read(into)
    }
}

fn too_large() -> io::Error {
    io::Error::other("an encrypted backup is limited to 256 TiB")
}

const CHUNK_BYTES: usize = 64 << 10;
const NONCE_BYTES: usize = 19;
const TAG_BYTES: usize = 16;
const KEY_BYTES_MIN: usize = 32;
const KEY_BYTES_MAX: u64 = 1024;

#[cfg(test)]
mod tests {
    use std::io::{self, Read as _};

    use super::{CHUNK_BYTES, Decrypting, Encrypting, Key, MAGIC, NONCE_BYTES, TAG_BYTES};

    fn sealed(plain: &[u8]) -> Vec<u8> {
        let mut file = Vec::new();
        let mut encrypting = Encrypting::start(&Key([1; 32]), &mut file).unwrap();
        plain.chunks(50_000).for_each(|piece| encrypting.write(piece, &mut file).unwrap());
        encrypting.finish(&mut file).unwrap();
        file
    }

    fn opened(key: u8, file: &[u8]) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        Decrypting::start(&Key([key; 32]), &file[MAGIC.len()..])?.read_to_end(&mut plain)?;
        Ok(plain)
    }

    #[test]
    fn any_length_comes_back_and_no_changed_file_opens() {
        for length in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1] {
            let plain = Vec::from_iter((0..=250).cycle().take(length));
            assert_eq!(opened(1, &sealed(&plain)).unwrap(), plain);
        }
        let mut file = sealed(&vec![7; CHUNK_BYTES + 9]);
        assert!(opened(2, &file).unwrap_err().to_string().contains("not the key"));
        for kept in [file.len() - 1, MAGIC.len() + NONCE_BYTES + CHUNK_BYTES + TAG_BYTES] {
            assert!(opened(1, &file[..kept]).unwrap_err().to_string().contains("truncated"));
        }
        file[100] ^= 1;
        assert!(opened(1, &file).is_err());
        assert_ne!(sealed(b"same"), sealed(b"same"));
    }

    #[test]
    fn a_key_file_survives_editors() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let key_of = |text: String| {
            std::fs::write(file.path(), text).unwrap();
            Key::read(file.path()).map(|key| key.0).ok()
        };
        let text = "0123456789abcdef".repeat(2);
        assert_eq!(key_of(format!("\u{feff} {text}\r\n\n")), Some(key_of(text.clone()).unwrap()));
        for wrong in ["short".to_owned(), text.repeat(33), text.replace('0', "\0"), format!("{text}\n{text}")]
        {
            assert_eq!(key_of(wrong), None);
        }
    }
}
