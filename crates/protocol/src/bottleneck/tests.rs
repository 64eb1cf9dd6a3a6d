use super::*;

/// The load during 100 ms of a simulated node, which has two CPUs and a disk that is always busy.
#[derive(Clone, Copy, Debug)]
struct Load {
    local: u64,
    remote: u64,
    at_disk: u64,
    by_clients: u64,
    cpu_ms: u64,
    timer_ms: u64,
    syncs: u64,
    storage_ms: u64,
    link_ms: u64,
}

const CALM: Load = Load {
    local: 0,
    remote: 0,
    at_disk: 0,
    by_clients: 0,
    cpu_ms: 30,
    timer_ms: 1,
    syncs: 50,
    storage_ms: 4,
    link_ms: 0,
};
const SHEDDING: Load = Load { local: 10, ..CALM };
const DISK: Load = Load { syncs: 1, storage_ms: 500, ..SHEDDING };

/// The bottleneck after each second.
fn detect<const N: usize>(seconds: [Load; N]) -> [Option<Resource>; N] {
    let millis = Duration::from_millis;
    let (mut now, mut usage) = (MonoTime::ZERO, Usage::default());
    let mut detector = BottleneckDetector::new(now, 2);
    seconds.map(|load| {
        let mut found = None;
        for _ in 0..10 {
            now = now.after(millis(100));
            usage.shed += load.local + load.remote + load.at_disk;
            usage.shed_remote += load.remote;
            usage.shed_at_disk += load.at_disk;
            usage.shed_by_clients += load.by_clients;
            usage.cpu_time += millis(load.cpu_ms);
            usage.disk_operations += load.syncs;
            usage.storage_requests += 100;
            usage.storage_time += millis(load.storage_ms) * 100;
            let (timer_delay, link_delay) = (millis(load.timer_ms), millis(load.link_ms));
            let sample = Sample { usage, timer_delay, disk_in_flight: 1, link_delay };
            found = detector.sample(now, &sample);
        }
        found
    })
}

#[test]
fn the_resource_with_the_queue_is_named() {
    use Resource::{Cpu, Disk, Link, Replicas};
    let rows = [
        ("slow", Load { local: 0, cpu_ms: 200, link_ms: 500, ..DISK }, None),
        ("full CPUs", Load { cpu_ms: 190, storage_ms: 300, ..SHEDDING }, Some(Cpu)),
        ("a shared core", Load { timer_ms: 8, storage_ms: 300, ..SHEDDING }, Some(Cpu)),
        ("a CPU quota", Load { cpu_ms: 5, timer_ms: 12, storage_ms: 300, ..SHEDDING }, Some(Cpu)),
        ("slow syncs", DISK, Some(Disk)),
        ("slow syncs on a busy machine", Load { timer_ms: 8, ..DISK }, Some(Disk)),
        ("short timeouts", Load { at_disk: 10, ..CALM }, Some(Disk)),
        ("remote levels", Load { local: 0, remote: 10, ..DISK }, Some(Disk)),
        ("a link that is not needed", Load { link_ms: 400, ..DISK }, Some(Disk)),
        ("a full link", Load { local: 0, remote: 10, link_ms: 400, ..DISK }, Some(Link)),
        (
            "a link on a busy machine",
            Load { remote: 10, link_ms: 400, timer_ms: 8, ..CALM },
            Some(Link),
        ),
        ("group commit", SHEDDING, Some(Replicas)),
        ("idle on a busy machine", Load { cpu_ms: 2, timer_ms: 8, ..SHEDDING }, Some(Replicas)),
        ("SDKs shed first", Load { local: 0, by_clients: 10, ..DISK }, Some(Disk)),
        ("a client's own link", Load { by_clients: 10, ..CALM }, None),
    ];
    for (name, load, expected) in rows {
        assert_eq!(detect([load; 3]), [None, None, expected], "{name}");
    }
}

#[test]
fn single_seconds_change_nothing() {
    assert_eq!(detect([DISK, DISK, CALM, CALM, CALM, DISK]), [None; 6]);
    let found = detect([DISK, DISK, DISK, CALM, SHEDDING, DISK, DISK, CALM, CALM, CALM]);
    assert_eq!(found[2..9], [Some(Resource::Disk); 7]);
    assert_eq!(found[9], None);
}
