//! The guide: one page a subject. `kvsim guide` lists them, `kvsim guide ring` prints one.
//!
//! Tests: `tests/integration/cli/readme.rs` replays the transcripts, and checks the lists and the
//! names of files.

/// Lists the pages in reading order. Each is a Markdown file in this directory.
macro_rules! pages {
    ($($name:ident: $about:literal,)*) => {
        $(
            #[doc = include_str!(concat!("guide/", stringify!($name), ".md"))]
            pub mod $name {}
        )*

        /// Every page: its name, what it is about, its text in Markdown.
        pub const PAGES: &[(&str, &str, &str)] = &[$((
            stringify!($name),
            $about,
            include_str!(concat!("guide/", stringify!($name), ".md")),
        ),)*];
    };
}

pages! {
    start: "ways to start kvsim, scripts, JSON",
    commands: "typing at the prompt; the files of load and dump",
    glossary: "terms, each with a command to try",
    ring: "consistent hashing, virtual nodes, joining and leaving",
    replication: "quorums, stale reads, hints, repair, conflicts, deletes",
    updates: "conditional writes and counters that lose no update",
    transactions: "reads and writes of several keys, all or nothing",
    membership: "gossip, failure detection, the leader, events",
    demo: "the tour, and how to write your own chapters",
    lessons: "lessons with exercises; writing and grading your own",
    page: "the cluster in the browser; saving a session as a page",
    faults: "breaking things, healing them, going back in time",
    experiments: "predictions to test, and what the model leaves out",
    load: "nodes that get busy: queues, retry storms, YCSB",
    nodes: "real processes, HTTP, the prompt on live nodes",
    testing: "campaigns, invariants, planted bugs, guarantees",
    histories: "checking what the clients of a session saw",
    engines: "the same prompt on etcd, Valkey and Redis",
    storage: "logs, what survives a crash, the data directory",
    errors: "every error, and what to do",
    library: "the ring, the simulated cluster and the store in your program",
    speed: "benchmarks, and a comparison with peers",
    architecture: "a map of the code, its design, and what to read first",
    contributing: "how to change and test the code",
}

/// Returns the text of a page.
pub fn page(name: &str) -> Option<&'static str> {
    PAGES.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name)).map(|(.., text)| *text)
}
