//! Runs the real tools on a small client in each language.

use std::fs;
use std::path::Path;

use super::{GO, Language, Listing, PYTHON, TYPESCRIPT};

const PYTHON_MODULE: &str = "
class Base:
    def close(self) -> None: ...
class Client(Base):
    def get(self, key: str, *, level: int = 1) -> bytes: ...
class Value(NamedTuple):
    data: bytes
";

const TYPESCRIPT_MODULE: &str = "
interface Shared { timeout?: number }
export interface Options extends Shared { level?: string }
export interface Codec<T> { decode(stored: Uint8Array): T }
type Page = { cursor: string };
export type Edit = { type: 'set'; insert?: string[] } | { type: 'map' };
export type Level = 'ONE' | 'ALL';
export class Client {
  private secret = 1;
  token: string = '';
  constructor(readonly url: string) {}
  get(key: string, options?: Options): Promise<Page> { throw 0; }
  scan(range: { from?: string }): void {}
  close(): void {}
}
class Session {}
export { Session };
export class Cache {}
export class Pool { size(): void {} }
export class Failure extends Error {}
export function open(retries = 1): void {}
export const LIMIT = 10;
";

const GO_PACKAGE: &str = r#"package atoll
type Codec interface { Decode(stored []byte) error }
type Store interface { Load() }
type Edit interface { edit() }
type SetEdit struct{}
func (SetEdit) edit() {}
type shared struct { Timeout int }
type Config struct { shared; Level string }
type Written struct { Version uint64 }
type Keyspace[T any] struct { secret int }
func (k Keyspace[T]) Get(key string) (value T, err error) { return }
func (k Keyspace[T]) Update(change func(old T) T) {}
func (k *Keyspace[T]) Close() {}
type page struct { Cursor string }
func Scan(prefix string) *page { return nil }
func Open(names ...string) {}
const One = "ONE"
"#;

/// Lists a client that has `source` in `file`, which is relative to the checkout.
fn list(language: &Language, checkout: &Path, file: &str, source: &str) -> Listing {
    let path = checkout.join(file);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, source).unwrap();
    language.list(checkout).unwrap()
}

/// All `compatible` replacements together must pass. Each `breaking` one must cause exactly the difference that it names.
fn check(
    language: &Language,
    (file, source): (&str, &str),
    compatible: &[(&str, &str)],
    breaking: &[(&str, &str, &str)],
) {
    if !language.is_available().unwrap() {
        return;
    }
    let checkout = tempfile::tempdir().unwrap();
    // Without this, a TypeScript file is not an ES module.
    fs::write(checkout.path().join("package.json"), r#"{"type": "module"}"#).unwrap();
    let released = list(language, checkout.path(), file, source);
    let breaks = |replacements: &[(&str, &str)]| {
        let changed = replacements.iter().fold(source.to_owned(), |text, (from, to)| {
            assert!(text.contains(from), "{from}");
            text.replace(from, to)
        });
        released.breaks(&list(language, checkout.path(), file, &changed))
    };
    assert_eq!(breaks(compatible), [""; 0]);
    let found = breaks(&breaking.iter().map(|(from, to, _)| (*from, *to)).collect::<Vec<_>>());
    for (.., expected) in breaking {
        assert!(found.iter().any(|line| line.contains(expected)), "{expected}: {found:#?}");
    }
    assert_eq!(found.len(), breaking.len(), "{found:#?}");
}

#[test]
fn only_breaking_changes_of_python_are_rejected() {
    if !PYTHON.is_available().unwrap() {
        return;
    }
    let checkout = tempfile::tempdir().unwrap();
    let package = checkout.path().join(PYTHON.sources);
    fs::create_dir_all(&package).unwrap();
    let exports = "from ._impl import Client, Value\n__all__ = ['Client', 'Value']";
    fs::write(package.join("__init__.py"), exports).unwrap();
    let list =
        |source: &str| list(&PYTHON, checkout.path(), "bindings/python/atoll/_impl.py", source);
    let released = list(PYTHON_MODULE);
    for (from, to, is_break) in [
        ("= 1", "= 1, ttl: int = 0", false),
        ("Base", "Parent", false),
        ("= 1", "= 1, ttl: int", true),
        ("= 1", "= 2", true),
        ("key", "name", true),
        ("def get", "async def get", true),
        ("close", "shut", true),
        ("data: bytes", "data: bytes\n    kind: int = 0", true),
    ] {
        let breaks = released.breaks(&list(&PYTHON_MODULE.replace(from, to)));
        assert_eq!(!breaks.is_empty(), is_break, "{to}: {breaks:?}");
    }
}

#[test]
#[ignore = "slow"]
fn only_breaking_changes_of_typescript_are_rejected() {
    let compatible = [
        ("level?: string", "level?: string; ttl?: number"),
        ("Shared", "Common"),
        ("Page", "Found"),
        ("insert?: string[]", "insert?: string[]; remove?: string[]"),
        ("'ONE' | 'ALL'", "'ALL' | 'ONE'"),
        ("private secret = 1", "more = 1"),
        ("key: string", "name: string | Uint8Array"),
        ("from?: string", "from?: string; to?: string"),
        ("close()", "close(force?: boolean)"),
    ];
    let breaking = [
        ("level?: string", "level?: string; ttl: number", "Options: new required member `ttl`"),
        ("timeout?: number", "", "Options: `.timeout: optional number` is missing"),
        ("Uint8Array): T", "Uint8Array, flags: number): T", "Codec: `.decode: "),
        ("cursor: string", "cursor: number", "=> Promise<{cursor: number}>`"),
        ("insert?: string[]", "", "Edit: `[\"set\"].insert: optional Array<string>` is missing"),
        (" | 'ALL'", "", "Level: `is: type = "),
        ("token", "readonly token", "Client: `.token is writable` is missing"),
        ("key: string", "key: number", "Client: `.get(1) accepts string` is missing"),
        ("from?: string", "from?: string; to: string", "Client: `.scan(1) accepts {}` is missing"),
        ("close()", "private close()", "Client: `.close: (0 required) => void` is missing"),
        ("size()", "protected size()", "Pool: `.size: (0 required) => void` is missing"),
        ("class Cache", "abstract class Cache", "Cache: `new: (0 required) => Cache`"),
        ("export { Session", "export type { Session", "Session: `new: (0 required) => Session`"),
        ("Failure extends Error", "Failure extends RangeError", "Failure: `extends Error`"),
        ("retries = 1", "retries: number", "became `call: (1 required) => void`"),
        ("export const", "const", "LIMIT is missing"),
    ];
    check(&TYPESCRIPT, (TYPESCRIPT.sources, TYPESCRIPT_MODULE), &compatible, &breaking);
}

#[test]
#[ignore = "slow"]
fn only_breaking_changes_of_go_are_rejected() {
    let compatible = [
        ("Level string", "Level string; Retries int"),
        ("shared", "common"),
        ("secret int", "hidden string"),
        ("key string) (value T, err error)", "name string) (found T, failure error)"),
        ("old T", "T"),
        ("(k *Keyspace[T])", "(k Keyspace[T])"),
        ("const One", "func (Config) Check() {}\nconst Two = 2\nconst One"),
    ];
    let breaking = [
        ("[]byte) error", "[]byte) error; Encode()", "Codec: new method `Encode`"),
        ("Load()", "Load(); seal()", "Store: `can be implemented` is missing"),
        ("(SetEdit) edit", "(*SetEdit) edit", "SetEdit: `implements Edit` is missing"),
        ("Timeout int", "", "Config: `.Timeout: int` is missing"),
        ("Version uint64", "Version uint64; notes []string", "Written: `comparable` is missing"),
        ("key string", "key []byte", "became `Get: func([]byte) (T, error)`"),
        ("(k Keyspace[T]) Update", "(k *Keyspace[T]) Update", "`Update takes a value` is missing"),
        ("Cursor string", "Cursor int", "page: `.Cursor: string` became `.Cursor: int`"),
        ("...string", "[]string", "became `is: func([]string)`"),
        ("\"ONE\"", "\"1\"", "One: `is: const untyped string = \"ONE\"` became"),
        ("Close", "close", "Keyspace: `Close: func()` is missing"),
    ];
    check(&GO, ("bindings/go/client.go", GO_PACKAGE), &compatible, &breaking);
}
