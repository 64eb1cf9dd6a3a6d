//! The enumerator finds no violation on a correct disk. These are integration tests, so that the slow tier optimizes the engine.
//!
//! The unit test `pinned_workloads_keep_their_numbers` checks what the numbered workloads do.

use atoll_sim::enumerate::{Options, enumerate};

#[test]
#[ignore = "slow"]
fn the_engine_survives_every_image_of_the_first_workloads() {
    let summary = enumerate(&Options { images: 1_500, seed: 1, first_workload: 0 });
    assert_eq!(summary.violations_found, 0, "{summary}");
    assert!(summary.images >= 1_500 && summary.images_distinct > 200, "{summary}");
    assert!(summary.images_depth_two > 250, "{summary}");
}

/// Regression test: recovery lost a manifest edit on which a rewritten log depended.
#[test]
#[ignore = "slow"]
fn the_engine_survives_a_kill_during_the_flush_of_a_close() {
    let summary = enumerate(&Options { images: 700, seed: 1, first_workload: 280 });
    assert_eq!(summary.violations_found, 0, "{summary}");
}

#[test]
#[ignore = "slow"]
fn the_engine_survives_a_crash_during_an_ingestion_and_after_it() {
    for first_workload in [323, 1_617] {
        let summary = enumerate(&Options { images: 1_500, seed: 1, first_workload });
        assert_eq!(summary.violations_found, 0, "{summary}");
    }
}

#[test]
#[ignore = "slow"]
fn equal_options_give_equal_summaries() {
    let options = Options { images: 200, seed: 2, first_workload: 1_200 };
    assert_eq!(enumerate(&options), enumerate(&options));
}
