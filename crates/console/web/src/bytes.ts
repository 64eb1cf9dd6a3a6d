// Keys and values, which can be any bytes, as text.

import type { PageItem, Value } from "./api";

/** Exactly one of the two members is present: base64 is for bytes that are not UTF-8. */
export type Key = Pick<PageItem, "key" | "key_base64">;
export type Content = Pick<Value, "value" | "value_base64">;

function decode(text?: string | null, base64?: string | null): Uint8Array<ArrayBuffer> {
  return base64
    ? Uint8Array.from(atob(base64), (character) => character.charCodeAt(0))
    : new TextEncoder().encode(text ?? "");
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
export const valueBytes = (value: Content) => decode(value.value, value.value_base64);
export const valueHex = (value: Content) => Array.from(valueBytes(value), hex).join(" ");

/** Text as a text area holds it, with LF only, and the line ending that restores its bytes. */
export interface EditableText {
  text: string;
  newline: "\n" | "\r\n";
}

export const contentOf = ({ text, newline }: EditableText): Content => ({ value: text.replaceAll("\n", newline) });

/** The values, one after the other on separate lines. Undefined for binary data, control characters and mixed line endings. */
export function editableText(values: Content[]): EditableText | undefined {
  if (values.some(({ value }) => typeof value !== "string")) return undefined;
  const newline = values.some(({ value }) => value?.includes("\r")) ? "\r\n" : "\n";
  const lines = values.flatMap(({ value }) => value?.split(newline) ?? []);
  return lines.some((line) => /(?!\t)\p{Cc}/u.test(line)) ? undefined : { text: lines.join("\n"), newline };
}

/** Like a key's name. Backslashes are doubled, so that different elements never look the same. */
export function elementName(text?: string | null, base64?: string | null): string {
  const doubled = (raw: string) => raw.replaceAll("\\", "\\\\");
  return keyName(base64 ? { key_base64: btoa(doubled(atob(base64))) } : { key: doubled(text ?? "") });
}

/** Invisible characters are escaped, so that the name can be read and typed. */
export function keyName(key: Key): string {
  return (
    key.key?.replace(/[\p{Cc}\p{Cf}]/gu, (character) => escapeBytes(decode(character))) ?? escapeBytes(keyBytes(key))
  );
}
