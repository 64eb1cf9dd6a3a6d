//! Each second gets the requests under the curve.

use std::time::Duration;

use super::{Shape, Traffic};

fn shape(text: &str) -> Result<Traffic, String> {
    text.parse::<Shape>()?.over(Duration::from_secs(4))
}

/// The requests in a second of warm-up and four measured ones.
fn per_second(traffic: &Traffic) -> [usize; 5] {
    let mut schedule = traffic.schedule(1.0);
    let times: Vec<f64> = (0..).map_while(|n| schedule.time_of(f64::from(n) + 0.5)).collect();
    assert!(times.is_sorted());
    [0.0, 1.0, 2.0, 3.0, 4.0].map(|second| times.iter().filter(|at| at.floor() == second).count())
}

#[test]
fn shapes_have_their_rates() {
    for (text, expected) in [
        ("ramp:0..400", [0, 50, 150, 250, 350]),
        ("ramp:200..0..200", [200, 150, 50, 50, 150]),
        ("steps:10,0,1k,0", [10, 10, 0, 1_000, 0]),
        ("spike:10..90:1s..2500ms", [10, 10, 90, 50, 10]),
    ] {
        assert_eq!(per_second(&shape(text).unwrap()), expected, "{text}");
    }
}

#[test]
fn a_file_is_scaled_to_the_duration() {
    let day = "time;rps\r\n1700000000;0\r\n1700086400;400\r\n";
    assert_eq!(Traffic::parse(day, None).unwrap().seconds(), 86_400.0);
    let short = Traffic::parse(day, Some(Duration::from_secs(4))).unwrap();
    assert_eq!(per_second(&short), [0, 50, 150, 250, 350]);
}

#[test]
fn mistakes_name_the_fix() {
    for (text, fix) in [
        ("ramp:1k", "ramp:1k..10k"),
        ("spike:1..2:3s..1s", "10s..20s"),
        ("spike:1..2:3s..9s", "--duration"),
        ("steps:0,0", "above 0"),
    ] {
        assert!(shape(text).unwrap_err().contains(fix), "{text}");
    }
    for (text, fix) in
        [("0,1\n5,1,500\n", "line 2"), ("0,1\n", "two rows"), ("0,1\n1,1e30\n", "at most")]
    {
        assert!(Traffic::parse(text, None).unwrap_err().contains(fix), "{text}");
    }
}
