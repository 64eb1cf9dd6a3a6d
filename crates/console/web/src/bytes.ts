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

const escapeByte = (byte: number) => `\\x${hex(byte)}`;

function escapeBytes(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : escapeByte(byte))).join(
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

/** Characters that cannot be seen, and spaces other than a single one between words. */
const INVISIBLE = /[\p{Cc}\p{Cf}]|(?! )\p{Z}|^ +| +$| {2,}/gu;

/** `protect` escapes backslashes, which would otherwise read as the start of an escape. */
function printable({ key, key_base64 }: Key, protect: (raw: string) => string): string {
  const text = key_base64 ? escapeBytes(decode(null, btoa(protect(atob(key_base64))))) : protect(key ?? "");
  return text.replace(INVISIBLE, (characters) => Array.from(decode(characters), escapeByte).join(""));
}

/** Like a key's name, but backslashes are doubled. */
export function elementName(key?: string | null, key_base64?: string | null): string {
  return printable({ key, key_base64 }, (raw) => raw.replaceAll("\\", "\\\\"));
}

/** Invisible bytes are escaped, so that the name can be read and typed. Different keys have different names. */
export function keyName(key: Key): string {
  return printable(key, (raw) => raw.replace(/\\(?=x[\da-f]{2})/gi, "\\x5c"));
}

/** The inverse of `keyName`. */
export function keyNamed(name: string): Key {
  const parts = name.split(/\\x([\da-f]{2})/i);
  const bytes = parts.flatMap((part, index) => (index % 2 ? Number.parseInt(part, 16) : [...decode(part)]));
  try {
    return { key: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(Uint8Array.from(bytes)) };
  } catch {
    return { key_base64: btoa(String.fromCharCode(...bytes)) };
  }
}
