//! The command line and the rules for tags. `cargo xtask ci --all` builds a whole release.

use std::path::Path;

use super::{Part, Stage, check_tags, parse};

#[test]
fn the_default_builds_and_checks_every_part() {
    let options = parse(&[]).unwrap();
    assert_eq!(options.parts, Part::ALL);
    assert_eq!(options.stages, [Stage::Build, Stage::Check]);
}

#[test]
fn named_parts_run_once_with_the_server_first() {
    let options = parse(&["npm", "--out", "chart", "server", "npm", "--no-build"]).unwrap();
    assert_eq!(options.parts, [Part::Server, Part::Npm]);
    assert_eq!(options.stages, [Stage::Check]);
    assert_eq!(options.dist.out(Path::new("/")), Path::new("chart"));
}

#[test]
fn wrong_arguments_are_refused() {
    for line in ["wheels", "--binary", "--no-build --no-check", "--pgo --binary a"] {
        assert_eq!(parse(&line.split(' ').collect::<Vec<_>>()), None, "{line}");
    }
}

#[test]
fn a_tag_needs_its_version_and_a_clean_checkout() {
    assert!(check_tags("1.2.0", "", " M a\n").is_ok());
    assert!(check_tags("1.2.0", "v1.2.0\n", "").is_ok());
    let error = |tags, changes| check_tags("1.2.0", tags, changes).unwrap_err().to_string();
    assert!(error("v1.3.0\n", "").contains("tagged v1.3.0"));
    assert!(error("v1.2.0\n", " M a\n").contains("differs from the tag"));
}
