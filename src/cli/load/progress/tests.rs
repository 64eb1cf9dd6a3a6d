use super::*;
use crate::cli::exit::{exit_code, message};

fn identity(content: &[u8]) -> LoadIdentity {
    let content = Fingerprint::of(content).unwrap();
    let (cluster, ca) = ("demo".into(), "one".into());
    let (manner, manner_detected) = ("csv".into(), "detected".into());
    LoadIdentity { cluster, ca, keyspace: "default".into(), content, manner, manner_detected }
}

#[test]
fn a_later_run_begins_where_the_earlier_one_ended() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("x.atoll-progress");
    let (progress, start) = ProgressFile::begin(&path, &identity(b"x")).unwrap();
    assert_eq!(start, Start::Fresh);
    let busy = ProgressFile::begin(&path, &identity(b"x")).unwrap_err();
    assert!(message(&busy).contains("another load uses"), "{}", message(&busy));
    progress.save(300).unwrap();
    drop(progress);
    let (progress, start) = ProgressFile::begin(&path, &identity(b"x")).unwrap();
    assert_eq!(start, Start::Resumed { rows: 300 });
    progress.finish().unwrap();
    assert!(!path.exists());
}

#[test]
fn a_load_with_a_detected_encoding_resumes_with_the_named_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let detected = LoadIdentity { manner: "detected".into(), ..identity(b"x") };
    ProgressFile::begin(file.path(), &detected).unwrap().0.save(5).unwrap();
    let (_, start) = ProgressFile::begin(file.path(), &identity(b"x")).unwrap();
    assert_eq!(start, Start::Resumed { rows: 5 });
}

#[test]
fn the_progress_of_another_load_is_begun_anew() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("p");
    let ours = || identity(b"x");
    let others = [
        (identity(b"y"), "other content"),
        (LoadIdentity { keyspace: "users".into(), ..ours() }, "another keyspace"),
        (LoadIdentity { ca: "two".into(), ..ours() }, "another cluster"),
        (LoadIdentity { manner: "json".into(), ..ours() }, "the same content read in another way"),
    ];
    for (other, expected) in others {
        ProgressFile::begin(&path, &ours()).unwrap().0.save(5).unwrap();
        let (_, start) = ProgressFile::begin(&path, &other).unwrap();
        assert_eq!(start, Start::Other { why: expected });
    }
    // What version 1 wrote knows the cluster by name only.
    let old =
        r#"{"version":1,"cluster":"demo","keyspace":"default","bytes":1,"xxh3":"5d0c","rows":512}"#;
    fs::write(&path, old).unwrap();
    let (_, start) = ProgressFile::begin(&path, &ours()).unwrap();
    assert_eq!(start, Start::Other { why: "another cluster" });
}

#[test]
fn a_file_that_is_no_progress_is_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notes.txt");
    fs::write(&path, "my notes").unwrap();
    let error = ProgressFile::begin(&path, &identity(b"x")).unwrap_err();
    assert_eq!(exit_code(&error), 2);
    assert_eq!(fs::read(&path).unwrap(), b"my notes");
}

#[test]
fn the_prefix_grows_over_rows_that_ended_early() {
    let mut prefix = Prefix::new(10);
    prefix.complete(12);
    prefix.complete(11);
    assert_eq!(prefix.done(), 10);
    prefix.complete(10);
    assert_eq!(prefix, Prefix { done: 13, beyond: BTreeSet::new() });
}
