use super::*;

fn played(chapters: &[Chapter], only: Option<usize>, seed: u64, width: usize) -> String {
    let mut out = Vec::new();
    let mut player = DemoPlayer { seed, width, stop: Arc::default(), out: &mut out };
    player.play(chapters, only, || NextChapter::Forward).unwrap();
    String::from_utf8(out).unwrap()
}

fn whole(seed: u64, width: usize) -> String {
    played(&tour(), None, seed, width)
}

#[test]
fn it_is_the_same_every_time_and_each_chapter_alone() {
    let all = whole(1, 80);
    assert_eq!(all, whole(1, 200), "wider windows change nothing");
    for number in 1..=tour().len() {
        let alone = played(&tour(), Some(number), 1, 80);
        assert!(all.contains(&alone), "chapter {number}");
    }
}

#[test]
fn it_fits_the_window() {
    for width in [40, 80] {
        for line in whole(1, width).lines() {
            assert!(line.chars().count() <= width, "{width}: {line}");
        }
    }
}

/// With the question below it: what scrolls away before the pause is not seen.
#[test]
fn each_chapter_fits_an_ordinary_window() {
    for seed in 1..=3 {
        for number in 1..=tour().len() {
            let text = played(&tour(), Some(number), seed, 80);
            assert!(text.lines().count() < 24, "seed {seed}: {} lines\n{text}", text.lines().count());
        }
    }
}

/// What the words claim of the answers, whatever the seed.
#[test]
fn its_sentences_are_true() {
    for seed in 1..=3 {
        let all = whole(seed, 80);
        let chapters: Vec<&str> = all.split("--- ").filter(|part| part.contains(" of 16: ")).collect();
        assert_eq!(chapters.len(), tour().len());
        // Wherever a line is broken.
        let one = |text: &str, what: &str| {
            assert_eq!(text.replace('\n', " ").matches(what).count(), 1, "seed {seed}: {what} in\n{text}");
        };
        for (chapter, what) in [
            (1, "write 2 + read 2 > 3"),
            (2, "KV-E202"),
            (3, " keys got a new primary ("),
            (3, "0 keys between the other nodes"),
            (4, "stale: green was acknowledged "),
            (5, "lost write: apple = left"),
            (6, "node2 is down, hint kept"),
            (6, "0 keys"),
            (6, "apple 1 key"),
            (7, "written back to node2"),
            (7, "repaired 1 version"),
            (8, "node1 leads term 1"),
            (8, " leads term 2"),
            (11, " ok, 0 failed, 0 indeterminate"),
            (12, "0 keys between the other nodes"),
            (12, "every checked invariant holds"),
            (13, "dropped an incomplete"),
            (13, "may have lost data, and has merged it from its replicas"),
            (13, "nothing to repair: the replicas are equal"),
            (15, " ok, 0 failed, 0 indeterminate"),
        ] {
            one(chapters[chapter], what);
        }
        assert_eq!(all.matches("KV-E").count(), 1, "seed {seed}: one error, and it is meant\n{all}");
    }
}

#[test]
fn it_stops_at_once() {
    let stop = Arc::new(AtomicBool::new(true));
    let mut out = Vec::new();
    let ended = DemoPlayer { seed: 1, width: 80, stop, out: &mut out }.play(&tour(), None, || NextChapter::Forward);
    assert!(matches!(ended, Err(CommandError::Stopped { .. })));
    assert!(out.len() < 100);
}

#[test]
fn one_goes_forward_back_and_to_any_chapter() {
    let mut answers =
        [NextChapter::Chapter(11), NextChapter::List, NextChapter::Back, NextChapter::Chapter(99), NextChapter::End]
            .into_iter();
    let mut out = Vec::new();
    let mut player = DemoPlayer { seed: 1, width: 80, stop: Arc::default(), out: &mut out };
    player.play(&tour(), None, || answers.next().unwrap()).unwrap();
    let text = String::from_utf8(out).unwrap();
    let shown: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("--- ")?.split(" of ").next()).collect();
    assert_eq!(shown, ["1", "11", "10"]);
    assert_eq!(text.matches("\n  5  What is a stale read?\n").count(), 2, "{text}");
}

#[test]
fn anybodys_script_is_shown() {
    let chapters =
        read("# A note.\n#: One,\n#: two.\nput a 1\n\nget a  # answers not shown\n", "mine", &FileAccess::Any).unwrap();
    let text = played(&chapters, None, 1, 80);
    assert!(text.starts_with("--- 1 of 1: mine ---\nOne, two.\nkvsim> put a 1\n[node2] PUT a = 1\n"), "{text}");
    assert!(text.contains("\nkvsim> get a  # answers not shown\n\n"), "{text}");
    assert!(read("# nothing\n", "mine", &FileAccess::Any).is_err());
    assert!(
        read("# chapter: one\n# with: --data-dir x\n", "mine", &FileAccess::Any).unwrap_err().starts_with("line 2: ")
    );
}
