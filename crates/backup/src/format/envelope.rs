//! The envelope of every object: compressed, encrypted and checksummed.
//!
//! ```text
//! size field
//!    7 magic      "ATOLLBK"
//!    1 version    1; 2 for the manifest of a backup with Redis databases
//!    1 cipher     0: none, 1: AES-256-GCM
//!    8 key ID     only with a cipher
//!   32 salt       only with a cipher
//!    … body       one zstd frame; with a cipher it is encrypted, and followed by the 16-byte tag
//!   16 checksum   XXH3-128 of the object's name and all bytes above
//! ```
//!
//! Each object has its own key, so the nonce is zero. The name is authenticated, so objects cannot be swapped. Every later version
//! keeps the magic, the version and the checksum, so that a newer format is not reported as damage.

use aws_lc_rs::aead::{Aad, NONCE_LEN, Nonce};
use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::key::{KEY_BYTES, Key, random};
use crate::error::{Error, ErrorKind};

const MAGIC: &[u8] = b"ATOLLBK";
pub(crate) const VERSION: u8 = 1;

/// Earlier releases would restore such a backup without its database numbers.
pub(crate) const VERSION_WITH_DATABASES: u8 = 2;

const PLAIN: u8 = 0;
const ENCRYPTED: u8 = 1;

/// The zstd level. Higher ones would make the CPU the limit of a backup.
const LEVEL: i32 = 1;

/// The largest content: the manifest of about 60 TB.
const CONTENT_BYTES_MAX: usize = 1 << 30;

/// More than header, tag and checksum together.
const OVERHEAD_BYTES: usize = 96;

/// The bytes of the object `name` with this content.
pub(crate) fn seal(
    version: u8,
    key: Option<&Key>,
    name: &str,
    content: &[u8],
) -> Result<Bytes, Error> {
    let failed = |reason: &dyn std::fmt::Display| {
        Error::invalid(
            format!("cannot encode object {name}: {reason}"),
            "back up fewer keyspaces at a time",
        )
    };
    if content.len() > CONTENT_BYTES_MAX {
        return Err(failed(&"it is larger than 1 GiB"));
    }
    let mut body = zstd::bulk::compress(content, LEVEL).map_err(|error| failed(&error))?;
    let mut object = Vec::with_capacity(body.len() + OVERHEAD_BYTES);
    object.extend(MAGIC);
    object.extend([version, key.map_or(PLAIN, |_| ENCRYPTED)]);
    if let Some(key) = key {
        let salt = random();
        object.extend(key.id().to_be_bytes());
        object.extend(salt);
        key.for_object(&salt)
            .seal_in_place_append_tag(nonce(), associated(name), &mut body)
            .map_err(|error| failed(&error))?;
    }
    object.extend_from_slice(&body);
    object.extend(checksum(name, &object));
    Ok(object.into())
}

/// The content of the object `name`.
pub(crate) fn open(key: Option<&Key>, name: &str, object: &[u8]) -> Result<Bytes, Error> {
    let checked = object.split_last_chunk().filter(|(rest, sum)| checksum(name, rest) == **sum);
    let header = checked.and_then(|(rest, _)| rest.strip_prefix(MAGIC)?.split_first_chunk());
    let (&[version, cipher], body) =
        header.ok_or_else(|| Error::damaged(name, "is damaged: its checksum does not match"))?;
    let denied = |cause: &str, fix| {
        Err(Error::new(ErrorKind::Denied, format!("object {name} {cause}"), fix))
    };
    let content = match (version, cipher, key) {
        (VERSION | VERSION_WITH_DATABASES, PLAIN, None) => decompress(body),
        (VERSION | VERSION_WITH_DATABASES, ENCRYPTED, Some(key)) => {
            decompress(&decrypt(key, name, body)?)
        }
        (VERSION | VERSION_WITH_DATABASES, ENCRYPTED, None) => {
            return denied("is encrypted", "give the repository's key with --key-file");
        }
        // Anyone with write access to the store could have made it.
        (VERSION | VERSION_WITH_DATABASES, PLAIN, Some(_)) => {
            return denied(
                "is not encrypted, but a key was given",
                "if the repository was created without encryption, use --no-encryption",
            );
        }
        _ => {
            return Err(Error::invalid(
                format!(
                    "object {name} has backup format {version} with cipher {cipher}, which this release cannot read"
                ),
                "upgrade atoll",
            ));
        }
    };
    content.ok_or_else(|| Error::damaged(name, "is damaged: it cannot be decompressed"))
}

fn decrypt(key: &Key, name: &str, body: &[u8]) -> Result<Vec<u8>, Error> {
    let altered = || Error::damaged(name, "was altered: it fails authentication");
    let (id, body) = body.split_first_chunk().ok_or_else(altered)?;
    let (salt, body) = body.split_at_checked(KEY_BYTES).ok_or_else(altered)?;
    let (id, given) = (u64::from_be_bytes(*id), key.id());
    if id != given {
        let cause = format!(
            "wrong key: object {name} is encrypted with key {id:016x}, and the key file has key {given:016x}"
        );
        return Err(Error::new(
            ErrorKind::Denied,
            cause,
            "use the key file that the repository was created with; a new key needs a new repository",
        ));
    }
    let mut body = body.to_vec();
    let length = key
        .for_object(salt)
        .open_in_place(nonce(), associated(name), &mut body)
        .map_err(|_| altered())?
        .len();
    body.truncate(length);
    Ok(body)
}

fn decompress(frame: &[u8]) -> Option<Bytes> {
    let size = usize::try_from(zstd::zstd_safe::get_frame_content_size(frame).ok()??)
        .ok()
        .filter(|size| *size <= CONTENT_BYTES_MAX)?;
    zstd::bulk::decompress(frame, size).ok().map(Bytes::from)
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

fn associated(name: &str) -> Aad<Vec<u8>> {
    Aad::from([&[VERSION], name.as_bytes()].concat())
}

fn checksum(name: &str, bytes: &[u8]) -> [u8; 16] {
    let mut hash = Xxh3::new();
    hash.update(name.as_bytes());
    hash.update(bytes);
    hash.digest128().to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_byte_and_every_truncation_is_damage() {
        for key in [None, Key::parse(&Key::generate())] {
            let object = seal(VERSION, key.as_ref(), "a", b"content").unwrap();
            assert_eq!(open(key.as_ref(), "a", &object).unwrap(), "content");
            assert_eq!(object.windows(7).any(|bytes| bytes == b"content"), key.is_none());
            for at in 0..object.len() {
                let mut flipped = object.to_vec();
                flipped[at] ^= 1;
                for (name, bytes) in [("a", &flipped[..]), ("a", &object[..at]), ("b", &object[..])]
                {
                    assert_eq!(
                        open(key.as_ref(), name, bytes).unwrap_err().kind,
                        ErrorKind::Damaged
                    );
                }
            }
        }
    }

    #[test]
    fn a_correct_checksum_does_not_make_a_forgery_readable() {
        let [key, other] = [(); 2].map(|()| Key::parse(&Key::generate()));
        let object = seal(VERSION, key.as_ref(), "a", b"content").unwrap();
        let refusal = |key: &Option<Key>, name, object: &[u8]| {
            let rest = &object[..object.len() - 16];
            open(key.as_ref(), name, &[rest, &checksum(name, rest)].concat()).unwrap_err().cause
        };
        assert!(refusal(&key, "b", &object).contains("authentication"));
        assert!(refusal(&other, "a", &object).contains("wrong key"));
        assert!(refusal(&None, "a", &object).contains("is encrypted"));
        assert!(
            refusal(&key, "a", &seal(VERSION, None, "a", b"forged").unwrap())
                .contains("not encrypted")
        );
        assert!(refusal(&key, "a", &[MAGIC, &[3], &object[8..]].concat()).contains("format 3"));
    }
}
