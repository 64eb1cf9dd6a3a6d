use super::*;

fn progress(directory: u64, starts: u64, boot: u64, sequence: u64) -> Progress {
    Progress { directory: DirectoryId(directory), starts, boot, sequence }
}

fn presented(generation: u64, progress: Progress) -> Presented {
    Presented { generation, progress, standing: ServingState::Undecided, origin: Origin::Used }
}

fn remembered(generation: u64, progress: Progress) -> Remembered {
    Remembered { generation, progress: Some(progress) }
}

fn judge(before: Remembered, presented: &Presented) -> (Verdict, Remembered) {
    Remembered::judge(Some(before), Memory::Complete, presented)
}

#[test]
fn a_directory_goes_on_where_it_was() {
    let before = remembered(0, progress(1, 5, 50, 100));
    for (what, now) in [
        ("the same process connects again", progress(1, 5, 50, 100)),
        ("it has written since", progress(1, 5, 50, 130)),
        ("it was restarted", progress(1, 6, 60, 100)),
        ("it was restarted without this node's knowing", progress(1, 9, 90, 170)),
    ] {
        let (verdict, after) = judge(before, &presented(0, now));
        assert_eq!((verdict, after), (Verdict::Confirmed, remembered(0, now)), "{what}");
    }
}

#[test]
fn what_lacks_something_is_outdated_until_its_generation_grows() {
    let before = remembered(0, progress(1, 5, 50, 100));
    for (what, now) in [
        ("an emptied directory", progress(2, 1, 10, 0)),
        ("another node's directory", progress(2, 9, 10, 500)),
        ("a copy of a stopped node, started after the original", progress(1, 5, 51, 100)),
        ("an older copy", progress(1, 3, 51, 500)),
        ("a copy of the running node", progress(1, 6, 51, 99)),
    ] {
        let (verdict, after) = judge(before, &presented(0, now));
        assert_eq!(verdict, Verdict::Outdated { generation: 1 }, "{what}");
        // Presenting the directory again gives the same verdict.
        assert_eq!(judge(after, &presented(0, now)), (verdict, after), "{what}");
        let (verdict, after) = judge(after, &presented(1, now));
        assert_eq!((verdict, after), (Verdict::Confirmed, remembered(1, now)), "{what}");
    }
}

/// A data directory that returns after it was replaced is outdated, because it lacks the writes that its replacement
/// acknowledged.
#[test]
fn who_was_replaced_is_outdated_too() {
    let original = progress(1, 5, 50, 100);
    let (_, after) = judge(remembered(0, original), &presented(0, progress(2, 1, 10, 0)));
    let back = presented(0, progress(1, 6, 60, 100));
    assert_eq!(judge(after, &back).0, Verdict::Outdated { generation: 1 });
    let (_, after) = judge(after, &presented(1, progress(2, 1, 10, 90)));
    assert_eq!(judge(after, &back).0, Verdict::Outdated { generation: 2 });
}

#[test]
fn no_directory_is_doubted_in_a_new_cluster_nor_after_an_upgrade() {
    let first = |origin| Presented { origin, ..presented(0, progress(1, 1, 10, 0)) };
    let judge = |memory, origin| Remembered::judge(None, memory, &first(origin)).0;
    assert_eq!(judge(Memory::Complete, Origin::Blank), Verdict::Unknown);
    assert_eq!(judge(Memory::Complete, Origin::Used), Verdict::Unknown);
    assert_eq!(judge(Memory::Partial, Origin::Used), Verdict::Unknown);
    // A blank directory counts as outdated here, because it may have been wiped before this peer began keeping records.
    assert_eq!(judge(Memory::Partial, Origin::Blank), Verdict::Outdated { generation: 1 });
}

#[test]
fn progress_is_noted_of_the_process_that_is_remembered() {
    let mut known = remembered(0, progress(1, 5, 50, 100));
    assert!(!known.note_sequence(50, 100) && !known.note_sequence(51, 900));
    assert!(known.note_sequence(50, 101));
    assert_eq!(known, remembered(0, progress(1, 5, 50, 101)));
    let mut vacant = Remembered { generation: 3, progress: None };
    assert!(!vacant.note_sequence(50, 900));
}
