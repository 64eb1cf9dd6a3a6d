//! Packages of a small program that is none, read back.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::read::GzDecoder;

use super::contents::{Entry, FILE};
use super::program::{Processor, Program};
use super::release::Release;
use super::{
    Options, archive, debian, glibc, notices, parse, pgo, remove_earlier, sha256, sources,
    stdout_of,
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn program(name: &'static str) -> Program {
    let mut bytes = b"\x7fELF\x02\x01\x01".to_vec();
    bytes.resize(18, 0);
    bytes.extend(b"\x3e\x00 GLIBC_2.4\0 GLIBC_2.34\0 GLIBC_2.17\0");
    Program::new(name, Path::new("x"), bytes).unwrap()
}

fn notice() -> Entry {
    Entry { path: "NOTICES".to_owned(), mode: FILE, bytes: b"text".to_vec() }
}

fn release() -> Release {
    Release { version: "0.1.0".to_owned(), time: 1_797_872_520 }
}

/// Path, mode and content of every entry.
fn entries(archive: &[u8]) -> Vec<(String, u32, String)> {
    let mut archive = tar::Archive::new(GzDecoder::new(archive));
    let entries = archive.entries().unwrap().map(|entry| {
        let mut entry = entry.unwrap();
        let path = entry.path().unwrap().display().to_string();
        let mode = entry.header().mode().unwrap();
        assert_eq!(entry.header().mtime().unwrap(), release().time);
        assert_eq!((entry.header().uid().unwrap(), entry.header().gid().unwrap()), (0, 0));
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        (path, mode, String::from_utf8_lossy(&bytes).into_owned())
    });
    entries.collect()
}

/// The members of an ar archive.
fn members(mut archive: &[u8]) -> Vec<(String, Vec<u8>)> {
    archive = archive.strip_prefix(b"!<arch>\n").unwrap();
    let mut members = Vec::new();
    while !archive.is_empty() {
        let header = std::str::from_utf8(&archive[..60]).unwrap();
        assert!(header.ends_with("`\n"), "{header}");
        let size: usize = header[48..58].trim().parse().unwrap();
        members.push((header[..16].trim().to_owned(), archive[60..60 + size].to_vec()));
        archive = &archive[60 + size.next_multiple_of(2)..];
    }
    members
}

#[test]
fn the_package_is_what_dpkg_expects() {
    let (name, bytes) =
        debian::package(&root(), &[program("atoll")], &[notice()], &release()).unwrap();
    assert_eq!(name, "atoll_0.1.0_amd64.deb");
    let members = members(&bytes);
    let names: Vec<&str> = members.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["debian-binary", "control.tar.gz", "data.tar.gz"]);
    assert_eq!(members[0].1, b"2.0\n");

    let control = entries(&members[1].1);
    let text = &control[0].2;
    assert!(text.contains("Version: 0.1.0\nArchitecture: amd64\n"), "{text}");
    assert!(text.contains("Depends: libc6 (>= 2.34), libgcc-s1, passwd\n"), "{text}");
    assert!(!text.contains('{') && text.ends_with(".\n"), "{text}");
    let scripts: Vec<_> = control[1..].iter().map(|(path, mode, _)| (&**path, *mode)).collect();
    assert_eq!(
        scripts,
        [("preinst", 0o755), ("postinst", 0o755), ("prerm", 0o755), ("postrm", 0o755)]
    );

    let files = entries(&members[2].1);
    let mode_of = |path: &str| files.iter().find(|file| file.0 == path).map(|file| file.1);
    assert_eq!(mode_of("usr/bin/atoll"), Some(0o755));
    assert_eq!(mode_of("usr/lib/systemd/system/atoll.service"), Some(0o644));
    assert_eq!(mode_of("usr/lib/atoll/entrypoint"), Some(0o755));
    assert_eq!(mode_of("usr/share/doc/atoll/NOTICES"), Some(0o644));
    assert_eq!(mode_of("usr/bin/"), Some(0o755));
}

#[test]
fn the_archive_has_one_folder_with_programs_and_pages() {
    let programs = [program("atoll"), program("loadgen")];
    let (name, bytes) = archive::plain(&root(), &programs, &[notice()], &release()).unwrap();
    assert_eq!(name, "atoll-0.1.0-x86_64.tar.gz");
    let files = entries(&bytes);
    assert!(files.iter().all(|(path, ..)| path.starts_with("atoll-0.1.0-x86_64/")));
    for path in [
        "atoll",
        "loadgen",
        "NOTICES",
        "README.md",
        "docs/deploy/machines.md",
        "packaging/atoll.service",
        "loadgen-docs/README.md",
        "monitoring/alerts.yml",
        "terraform/.gitignore",
        "terraform/modules/region/main.tf",
    ] {
        let path = format!("atoll-0.1.0-x86_64/{path}");
        assert!(files.iter().any(|file| file.0 == path && !file.2.is_empty()), "{path}");
    }
    assert!(files.iter().any(|file| file.0.ends_with("scripts/change-nodes") && file.1 == 0o755));
    let mut seen = std::collections::BTreeSet::new();
    for (path, _, text) in &files {
        assert!(seen.insert(path.trim_end_matches('/')), "{path} replaces another entry");
        assert!(!text.contains("loadgen/README.md"), "{path} has a dead link");
    }
    assert_eq!(archive::plain(&root(), &programs, &[notice()], &release()).unwrap().1, bytes);
}

#[test]
fn the_secrets_of_a_deployment_in_the_checkout_are_not_packed() {
    let root = std::env::temp_dir().join(format!("atoll-sources-{}", std::process::id()));
    let files = "main.tf notes certs/ca.crt backup.key terraform.tfstate.backup a.auto.tfvars .terraform/x tests/run";
    for path in files.split(' ').map(|file| root.join("tf").join(file)) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }
    let without_git = sources::list(&root, "tf").unwrap();
    let script = "git init && git add tf/main.tf tf/tests";
    stdout_of(Command::new("sh").args(["-c", script]).current_dir(&root)).unwrap();
    let with_git = sources::list(&root, "tf").unwrap();
    std::fs::remove_dir_all(&root).unwrap();
    assert_eq!(without_git, ["tf/main.tf", "tf/notes"]);
    assert_eq!(with_git, ["tf/main.tf"]);
}

#[test]
fn a_program_says_where_it_runs() {
    let atoll = program("atoll");
    assert_eq!((atoll.processor, atoll.glibc), (Processor::X86, Some(34)));
    let script = Program::new("atoll", Path::new("x.sh"), b"#!/bin/sh\nexit 0 # padding".to_vec());
    let text = script.unwrap_err().to_string();
    assert!(text.contains("x.sh is no Linux program") && text.contains("--binary"), "{text}");
}

#[test]
fn arguments_come_in_pairs() {
    assert_eq!(parse(&[]), Some(Options::default()));
    let options = Options { binary: Some("a".into()), out: Some("b".into()), pgo: false };
    assert_eq!(parse(&["--out", "b", "--binary", "a"]), Some(options));
    assert_eq!((parse(&["--binary"]), parse(&["x", "y"])), (None, None));
}

#[test]
fn pgo_needs_a_build() {
    assert!(parse(&["--pgo", "--out", "b"]).unwrap().pgo);
    assert_eq!(parse(&["--pgo", "--binary", "a"]), None);
}

#[test]
fn llvm_versions_are_read_from_rustc_and_profdata() {
    assert_eq!(pgo::llvm_major("release: 1.95.0\nLLVM version: 22.1.2\n"), Some(22));
    assert_eq!(pgo::llvm_major("LLVM:\n  LLVM version 19.1.7-rust\n"), Some(19));
    assert_eq!(pgo::llvm_major("unknown command"), None);
}

#[test]
fn checksums_are_those_of_sha256sum() {
    let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    assert_eq!(sha256(b""), empty);
}

#[test]
fn a_second_run_leaves_only_its_own_files() {
    let out = std::env::temp_dir().join(format!("atoll-dist-{}", std::process::id()));
    std::fs::create_dir_all(&out).unwrap();
    for (name, text) in
        [("SHA256SUMS", "00  old.deb\n00  gone.deb\n"), ("old.deb", ""), ("mine", "")]
    {
        std::fs::write(out.join(name), text).unwrap();
    }
    remove_earlier(&out).unwrap();
    let left = [out.join("old.deb").exists(), out.join("mine").exists()];
    std::fs::remove_dir_all(&out).unwrap();
    assert_eq!(left, [false, true]);
}

#[test]
fn notices_cover_linked_crates_and_their_c_libraries() {
    let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let text =
        String::from_utf8(notices::collect(&root(), &target).unwrap().remove(0).bytes).unwrap();
    for present in ["\nrustls v", "\nfoca v", "Mozilla Public License", ": zstd/LICENSE", "PUC-Rio"]
    {
        assert!(text.contains(present), "{present}");
    }
    for absent in ["\nproptest v", "\nserde_derive v", "\natolldb v", "\nwindows-sys v"] {
        assert!(!text.contains(absent), "{absent}");
    }
}

#[test]
fn only_an_apache_crate_may_lack_its_licence_file() {
    let render = |licence: &str| {
        let (id, folder) = ("bare v1".to_owned(), root().join("crates/xtask"));
        notices::render(&root(), &[notices::Crate { id, licence: licence.to_owned(), folder }])
    };
    assert!(render("MIT OR Apache-2.0").unwrap().contains("Apache License"));
    for licence in ["MIT", "ISC AND Apache-2.0"] {
        assert!(render(licence).unwrap_err().to_string().contains("has no licence file"));
    }
}

#[test]
fn a_new_glibc_and_a_wrong_sysroot_are_refused() {
    assert!(glibc::check("x needs", Some(36)).is_ok() && glibc::check("x needs", None).is_ok());
    let text = glibc::check("x needs", Some(37)).unwrap_err().to_string();
    assert!(text.contains("x needs glibc 2.37") && text.contains("ATOLL_SYSROOT"), "{text}");
    let error = glibc::use_sysroot(&mut Command::new("cargo"), &root()).unwrap_err();
    assert!(error.to_string().contains("has no libc.so"), "{error}");
}

#[test]
fn a_sysroot_limits_the_glibc_that_a_program_needs() {
    let Some(sysroot) = std::env::var_os(glibc::SYSROOT).map(PathBuf::from) else {
        let reason = format!("{} is not set", glibc::SYSROOT);
        assert_eq!(crate::process::skip(&root(), "the sysroot test", &reason), 0);
        return;
    };
    let folder = std::env::temp_dir().join(format!("atoll-sysroot-{}", std::process::id()));
    std::fs::create_dir_all(folder.join("src")).unwrap();
    let main = r#"fn main() { std::process::Command::new("true").status().unwrap(); }"#;
    std::fs::write(folder.join("src/main.rs"), main).unwrap();
    std::fs::write(folder.join("Cargo.toml"), "[package]\nname = 'x'\n[workspace]").unwrap();
    let mut cargo = crate::process::cargo(&folder);
    let target = glibc::use_sysroot(cargo.args(["run", "--target-dir=."]), &sysroot).unwrap();
    stdout_of(&mut cargo).unwrap();
    let path = folder.join(target).join("debug/x");
    let needed = Program::new("x", &path, std::fs::read(&path).unwrap()).unwrap().glibc.unwrap();
    std::fs::remove_dir_all(&folder).unwrap();
    let header = std::fs::read_to_string(sysroot.join("usr/include/features.h")).unwrap();
    let words: Vec<&str> = header.split_whitespace().collect();
    let minor = words.windows(3).find(|words| words[..2] == ["#define", "__GLIBC_MINOR__"]);
    assert!(needed <= minor.unwrap()[2].parse().unwrap(), "needs 2.{needed}");
}
