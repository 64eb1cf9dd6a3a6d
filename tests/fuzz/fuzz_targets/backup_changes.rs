//! The names and objects of a backup's change log. The decoders are included by path, to avoid compiling an S3 client.

#![no_main]
#![expect(dead_code, reason = "only the decoders are used")]

#[path = "../../../crates/backup/src/format"]
mod format {
    pub(crate) mod changes;
    pub(crate) mod entry;
    mod manifest;
    mod point;
}
#[path = "../../../crates/backup/src/record.rs"]
mod record;

use bytes::Bytes;
use format::changes::{Changes, Link, VERSION};
use format::entry::{Entry, Part};
use libfuzzer_sys::fuzz_target;

const CATALOG: &str = r#"{"id":"","cluster":"c","selection":[],"level":"","started":0,"finished":0,
    "added_bytes":0,"warnings":[],"keyspaces":[],"passwords":[]}"#;

/// Returns whether the header is valid.
fn object(content: Vec<u8>) -> bool {
    let Some(changes) = Changes::decode(content.into()) else { return false };
    let again = Changes::decode(changes.encode().into()).expect("it was encoded");
    assert_eq!(again.encode(), changes.encode());
    for entry in changes.pages().flatten().flat_map(|(_, entries)| entries) {
        let mut encoded: Vec<u8> = Vec::new();
        entry.encode(Part::Values, &mut encoded);
        let again = Entry::decode(Part::Values, &mut Bytes::from(encoded)).expect("it was encoded");
        assert_eq!((again.key, again.values), (entry.key, entry.values));
    }
    true
}

fn framed(header: &[u8], body: &[u8]) -> Vec<u8> {
    [&[VERSION][..], &(header.len() as u32).to_le_bytes(), header, body].concat()
}

fuzz_target!(|data: &[u8]| {
    if let Some(link) = str::from_utf8(data).ok().and_then(Link::parse) {
        assert_eq!(link.id().as_bytes(), data);
    }
    object(data.to_vec());
    object(framed(data, &[]));
    let bytes = data.len();
    let header = format!(
        r#"{{"catalog":{CATALOG},"feeds":[],"pages":[{{"feed":1,"time":2,"bytes":{bytes}}}]}}"#
    );
    assert!(object(framed(header.as_bytes(), data)));
});
