//! Tests the encoding of Redis operations as frame payloads, and lookups.

mod flow;
mod ranks;

use bytes::Bytes;

use super::*;
use crate::codec;
use crate::outcome::ErrorCode;
use crate::record::ValueType::{self, Hash, Set, SortedSet};
use crate::types::tests::command;
use crate::types::*;

#[test]
fn any_payload_decodes_as_with_the_codec() {
    let empty_word = Operation::Single(Step::Command(vec![Bytes::new()]));
    for last in [command("get k"), empty_word, Operation::Single(Step::Watch)] {
        let operations: Vec<Operation> = vec![command("set k v"), last];
        let payload: Bytes = encode_operations(&operations).unwrap();
        assert_eq!(payload, codec::encode_payload(&operations).unwrap());
        assert_eq!(decode_operations(&payload), Ok(operations));
        for index in 0..payload.len() {
            let mut damaged: Vec<u8> = payload.to_vec();
            damaged[index] ^= 3;
            for bytes in [payload.slice(..index), damaged.into()] {
                assert_eq!(
                    decode_operations(&bytes),
                    codec::decode_payload(&bytes),
                    "byte {index}"
                );
            }
        }
    }
}

#[test]
fn the_words_of_commands_are_not_copied() {
    let payload: Bytes = encode_operations(&[command("set k v")]).unwrap();
    let operations: Vec<Operation> = decode_operations(&payload).unwrap();
    let [Step::Command(words)] = operations[0].steps() else { panic!("it is one command") };
    assert!(words.iter().all(|word| payload.as_ptr_range().contains(&word.as_ptr())));
}

#[test]
fn a_lookup_returns_only_its_part() {
    use RankOrder::{HighestFirst, LowestFirst};
    let words = |line: &'static str| line.split_whitespace().map(Bytes::from).collect::<Vec<_>>();
    for (value_type, part, expected) in [
        (Hash, Part::Field("a".into()), "9"),
        (Hash, Part::Field("z".into()), ""),
        (Set, Part::Contains("a".into()), "1"),
        (Set, Part::Contains("z".into()), ""),
        (SortedSet, Part::Score("b".into()), "-inf"),
        (SortedSet, Part::Rank("c".into(), HighestFirst), "0"),
        (SortedSet, Part::Rank("c".into(), LowestFirst), "2"),
        (SortedSet, Part::Rank("z".into(), LowestFirst), ""),
        (SortedSet, Part::Top(0, HighestFirst), ""),
        (SortedSet, Part::Top(2, HighestFirst), "c 10 a 9"),
        (SortedSet, Part::Top(u32::MAX, LowestFirst), "b -inf a 9 c 10"),
    ] {
        let data: Bytes = encode_collection(value_type, words("a 9 b -inf c 10")).unwrap();
        assert_eq!(part.select(value_type, data.clone()), Ok(words(expected)), "{part:?}");
        let refused = part.select(ValueType::PLAIN, data).unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::WrongType));
    }
    let top: Bytes = codec::encode_payload(&Part::Top(10, LowestFirst)).unwrap();
    assert_eq!(&top[..], b"\x04\0\0\0\x0a\0\0\0\x01\0\0\0");
}
