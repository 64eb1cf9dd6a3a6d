//! Tests the encoding of Redis operations as frame payloads.

use bytes::Bytes;

use super::*;
use crate::codec;
use crate::types::tests::command;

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
