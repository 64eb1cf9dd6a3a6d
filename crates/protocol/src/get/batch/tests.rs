use super::*;

const REQUEST: &[u8] = b"\x01\x01\0a\x02\0bc";
const REPLY: &[u8] = b"\0\x01\x02\x07\0\0\0\0\0\0\0\x03\x02\0\0\0hi";

#[test]
fn the_format_is_stable() {
    assert_eq!(encode_request(Form::Records, [&b"a"[..], b"bc"].into_iter()), REQUEST);
    assert_eq!(
        decode_request(REQUEST.into()),
        Some((Form::Records, vec!["a".into(), "bc".into()]))
    );
    let answers = vec![Held::Unknown, Held::Absent, Held::Digest(7), Held::Record("hi".into())];
    let mut reply = Vec::new();
    answers.iter().for_each(|answer| answer.encode(&mut reply));
    assert_eq!(reply, REPLY);
    assert_eq!(decode_reply(REPLY.into(), 4), Some(answers));
}

#[test]
fn malformed_payloads_are_rejected() {
    for length in 0..REPLY.len() {
        assert_eq!(decode_reply(REPLY[..length].into(), 4), None);
    }
    assert_eq!(decode_reply(REPLY.into(), 3), None);
    assert_eq!(decode_reply(vec![4].into(), 1), None);
    for request in [vec![], vec![2], REQUEST[..7].to_vec(), vec![0; 3 + 2 * KEYS_MAX]] {
        assert_eq!(decode_request(request.into()), None);
    }
}

#[test]
fn only_an_equal_record_confirms() {
    let record = Held::Record("a".into());
    let all = [Held::Unknown, Held::Absent, Held::Digest(digest(b"a")), Held::Digest(digest(b"b"))];
    for record in [record, Held::Cached("a".into(), digest(b"a"))] {
        assert_eq!(
            all.each_ref().map(|reply| reply.confirms(&record)),
            [false, false, true, false]
        );
    }
    assert_eq!(
        all.each_ref().map(|reply| reply.confirms(&Held::Absent)),
        [false, true, false, false]
    );
    assert_eq!(all.each_ref().map(|reply| reply.confirms(&Held::Unknown)), [false; 4]);
}
