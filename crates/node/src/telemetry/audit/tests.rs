use std::fs;

use atoll_storage::RealDisk;
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::runtime::env::RealEnv;

const FIXTURE: &str = include_str!("audit-1.jsonl");

fn open(folder: &TempDir) -> AuditLog {
    let env: Env = RealEnv::create();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(folder.path()));
    AuditLog::new(
        env.clone(),
        Tasks::new(env.clone()),
        Name::new("n").unwrap(),
        env.random_u64(),
        Some(disk),
    )
}

fn alice() -> Caller {
    Caller::new("quic", Some(Role::Admin { name: Name::new("alice").unwrap() }), None)
}

fn everything() -> GetAudit {
    let mut query = GetAudit::default();
    query.limit = usize::MAX;
    query
}

fn stored(folder: &TempDir) -> AuditPage {
    search(&RealDisk::new(folder.path()), everything())
}

#[tokio::test]
async fn format_1_is_read_and_continued_despite_damage() {
    let rewritten = FIXTURE.lines().flat_map(|line| line_of(&serde_json::from_str(line).unwrap()));
    assert_eq!(rewritten.collect::<Vec<_>>(), FIXTURE.as_bytes());
    let folder = TempDir::new().unwrap();
    fs::create_dir(folder.path().join("audit")).unwrap();
    fs::write(folder.path().join("audit/admin-00000001.jsonl"), format!("junk\n{FIXTURE}{{\"ti"))
        .unwrap();
    let page: AuditPage = stored(&folder);
    assert_eq!(
        page.records.iter().map(|record| &record.outcome).collect::<Vec<_>>(),
        ["started", "ok"]
    );
    assert_eq!(page.problems, ["damaged lines in audit/admin-00000001.jsonl: 1"]);

    let log: AuditLog = open(&folder);
    log.begin(&alice(), Action::new("a")).await.finish(Outcome::Ok).await;
    assert_eq!(stored(&folder).records.len(), 3);
    let mut unfinished: GetAudit = everything();
    unfinished.filter.outcome = Some(STARTED.to_owned());
    assert_eq!(log.read(unfinished, usize::MAX).await.records, page.records[..1]);
}

#[tokio::test]
async fn records_wait_in_memory_while_the_disk_fails() {
    let folder = TempDir::new().unwrap();
    let log: AuditLog = open(&folder);
    log.record(&alice(), Action::new("archived"), Outcome::Ok).await;
    fs::remove_dir_all(folder.path().join("audit")).unwrap();
    fs::write(folder.path().join("audit"), "not a folder").unwrap();
    log.record(&alice(), Action::new("a"), Outcome::Ok).await;
    let page: AuditPage = log.read(everything(), usize::MAX).await;
    assert_eq!((log.unwritten(), page.records.len()), (1, 1));
    assert!(page.problems.concat().contains("only in memory"));
    fs::remove_file(folder.path().join("audit")).unwrap();
    log.0.tasks.stop().await;
    assert_eq!((log.unwritten(), stored(&folder).records), (0, page.records));
}

#[tokio::test]
async fn a_flood_of_refusals_is_counted_in_few_records() {
    let folder = TempDir::new().unwrap();
    let log: AuditLog = open(&folder);
    for port in 0..1_000_u16 {
        let address = SocketAddr::from(([192, 0, 2, port.to_le_bytes()[0]], port));
        log.refuse(&Caller::new("redis", None, Some(address)), Action::new("login"), "wrong");
    }
    log.0.tasks.stop().await;
    let records: Vec<AuditRecord> = stored(&folder).records;
    assert_eq!(records.len(), REFUSALS_MAX + 1);
    assert_eq!(records.iter().map(|record| record.count).sum::<u64>(), 1_000);
}

#[test]
fn a_full_stream_displaces_only_its_own_records() {
    let folder = TempDir::new().unwrap();
    let disk = RealDisk::new(folder.path());
    let mut writer = Writer::default();
    writer.append(&disk, Stream::Admin, FIXTURE.as_bytes()).unwrap();
    let segment: Vec<u8> = vec![b' '; usize::try_from(files::SEGMENT_BYTES).unwrap()];
    (0..18).for_each(|_| writer.append(&disk, Stream::Client, &segment).unwrap());
    assert_eq!(Stream::Client.segments(&disk).unwrap(), (3..=18).rev().collect::<Vec<_>>());
    assert_eq!(Stream::Admin.segments(&disk).unwrap(), [1]);
}

#[tokio::test]
async fn merged_pages_have_no_gap_and_no_repetition() {
    let folders: [TempDir; 2] = [(); 2].map(|()| TempDir::new().unwrap());
    let logs: [AuditLog; 2] = folders.each_ref().map(open);
    for number in 0..20 {
        let log: &AuditLog = &logs[usize::from(number % 7 == 0)];
        log.begin(&alice(), Action::new("a").on(number)).await.finish(Outcome::Ok).await;
    }
    let mut query: GetAudit = everything();
    let mut records: Vec<AuditRecord> = Vec::new();
    loop {
        let pages = logs.iter().map(|log| log.read(query.clone(), 1_000));
        let page = AuditPage::merge(futures_util::future::join_all(pages).await, 100);
        query.before = page.records.last().map(AuditRecord::position);
        records.extend(page.records);
        if !page.more {
            break;
        }
    }
    assert_eq!(records.len(), 20);
    assert_eq!(records, AuditPage::merge(folders.iter().map(stored).collect(), 100).records);
}

#[test]
fn parameters_lose_their_secrets() {
    let params = json!({"name": "k", "api_token": "x", "all": [{"hash": [1], "keyspace": 255}], "ttl": FLUSH_INTERVAL});
    let expected: Action =
        Action::new("a").on("k").with("all", "keyspace 00000000000000ff").with("ttl", "10s");
    assert_eq!(Action::new("a").with_all(&params), expected);
}
