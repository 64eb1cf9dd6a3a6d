//! Text is decoded by its byte order mark, by `--encoding`, or as UTF-8, and is never altered.

use super::*;

fn little(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn big(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

#[test]
fn the_mark_decides_and_then_the_option() {
    let (text, marked) = ("key,value\nu,Müller\n", "\u{feff}key,value\nu,Müller\n");
    for content in [marked.into(), little(marked), big(marked)] {
        for words in [&[][..], &["--encoding", "utf-16"], &["--encoding", "windows-1252"]] {
            check(&content, words, "u=Müller", "");
        }
    }
    check(text, &["--encoding", "UTF-8"], "u=Müller", "");
    check(little(text), &["--encoding", "utf-16le"], "u=Müller", "");
    check(big(text), &["--encoding", "utf-16be"], "u=Müller", "");
    check(b"key,value\nu,\xfc\x80\n", &["--encoding", "windows-1252"], "u=ü€", "");
    check(b"key,value\nu,\x93\xfa\x96\x7b\n", &["--encoding", "shift_jis"], "u=日本", "");
    let bytes = source(b"key,value\nu,\xfc\xff\n", &["--encoding", "bytes"]).unwrap();
    assert_eq!(rows(&bytes)[0].value, b"\xfc\xff"[..]);
    assert!("utf-7".parse::<Charset>().unwrap_err().contains("windows-1252"));
}

#[test]
fn a_real_replacement_character_loads() {
    let text = "\u{feff}key,value\nu,\u{fffd}\n";
    for content in [text[3..].into(), text.into(), little(text), big(text)] {
        assert_eq!(rows(&source(content, &[]).unwrap())[0].value, "\u{fffd}");
    }
}

#[test]
fn malformed_text_is_refused_with_its_line() {
    let utf16 = |tail: &[u8]| [&little("\u{feff}key,value\na,1\nb,"), tail].concat();
    let cases: [(&[u8], &[&str], &str); 7] = [
        (b"key,value\na,\xc3\xbc\nb,\xfc\n", &[], "UTF-8"),
        (b"key,value\na,1\nb,\xc3", &[], "UTF-8"),
        (b"key,value\na,1\nb,\xfc\n", &["--encoding", "utf-8"], "UTF-8"),
        (b"\xef\xbb\xbfkey,value\na,1\nb,\xfc\n", &["--encoding", "latin1"], "UTF-8"),
        (b"key,value\na,1\nb,\x93\n", &["--encoding", "shift_jis"], "Shift_JIS"),
        (&utf16(b"\x00\xd8\n\0"), &[], "UTF-16LE"),
        (&utf16(b"2"), &[], "UTF-16LE"),
    ];
    for (content, words, encoding) in cases {
        fails(content, words, &format!("is not valid {encoding} in line 3"));
        fails(content, words, "--encoding");
    }
}

#[test]
fn characters_and_lines_span_chunks() {
    // Rows have an odd length, so chunks end at every position in a character.
    let value = "日😀".repeat(1_000);
    let text = format!("\u{feff}key,value\n{}", format!("k,{value}\n").repeat(70));
    for (content, malformed) in [(text.clone().into(), b"\xff"), (little(&text), b"k")] {
        let loaded = rows(&source(&content, &[]).unwrap());
        assert!(loaded.len() == 70 && loaded.iter().all(|row| row.value == value));
        fails([&content[..], malformed].concat(), &[], "in line 72");
    }
}

#[test]
fn utf16_without_a_mark_is_refused() {
    let columns = ["--columns", "key,value"];
    for encode in [little, big] {
        fails(encode("key,value\na,1\n"), &[], "--encoding utf-16le");
        fails(encode("{\"key\":\"a\",\"value\":1}"), &[], "--encoding utf-16le");
        fails(encode("a,1\nb,2"), &columns, "zero byte in line 1");
        fails(encode("\na,1\nb,2"), &columns, "--encoding utf-16le");
    }
    let utf32 = "\u{feff}key,value\n".chars().flat_map(|letter| u32::from(letter).to_le_bytes());
    fails(utf32.collect::<Vec<_>>(), &[], "UTF-32");
    check("key,value\na,\0\n", &[], "a=\0", "");
    check("a,\0\n", &[&columns[..], &["--encoding", "utf-8"]].concat(), "a=\0", "");
}

/// The texts are those that release 0.1.4 hashes for this file, with the option and without.
#[test]
fn checkpoints_of_a_detected_encoding_match_the_named_one() {
    let settings = source(b"key,value\nu,\xfc\n", &["--encoding", "cp1252"]).unwrap().settings();
    let expected = ["Some(Named(Encoding { name: \"windows-1252\", .. }))", "None"].map(|charset| {
        format!(
            "windows-1252 Table(TableLayout {{ dialect: Dialect {{ delimiter: 44, quoting: Doubled }}, names: [\"key\", \"value\"], \
             selection: Selection {{ key: 0, value: Some(1) }}, rest: None, start: Header(0), spacing: None }}) \
             Options {{ format: None, charset: {charset}, key_field: None, value_field: None, key_encoding: None, \
             value_encoding: None, columns: None, header: None, null: None, redis_db: None, extra: Ignored, rejects: None }} \
             Limits {{ key_bytes: 1024, record_bytes: 10240, siblings: 64, siblings_bytes: 32768, text_bytes: 262144 }}"
        )
    });
    assert_eq!(settings, expected);
}
