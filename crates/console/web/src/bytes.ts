// Keys and values, which can be any bytes, as text.

import type { Key, Value } from "./api";

function decode(text = "", base64?: string): Uint8Array {
  return base64
    ? Uint8Array.from(atob(base64), (character) => character.charCodeAt(0))
    : new TextEncoder().encode(text);
}

const hex = (byte: number) => byte.toString(16).padStart(2, "0");

function escapeBytes(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : `\\x${hex(byte)}`)).join(
    "",
  );
}

export const keyOnly = ({ key, key_base64 }: Key): Key => ({ key, key_base64 });
export const keyId = (key: Key) => JSON.stringify(keyOnly(key));
export const keyBytes = (key: Key) => decode(key.key, key.key_base64);
export const valueBytes = (value: Value) => decode(value.value, value.value_base64);
export const valueText = (value: Value) => value.value ?? Array.from(valueBytes(value), hex).join(" ");

/** Invisible characters are escaped, so that the name can be read and typed. */
export function keyName(key: Key): string {
  return (
    key.key?.replace(/[\p{Cc}\p{Cf}]/gu, (character) => escapeBytes(decode(character))) ?? escapeBytes(keyBytes(key))
  );
}
