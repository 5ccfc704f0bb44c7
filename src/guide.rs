//! The guide, with one page per subject. `kvsim guide` lists them, `kvsim guide ring` prints one.
//!
//! Tests: `tests/integration/cli/readme.rs` replays the transcripts, and checks the lists and the
//! names of files.

/// A group of pages under one heading.
#[derive(Debug)]
pub struct Section {
    /// The heading, such as "Tutorial".
    pub title: &'static str,
    /// The pages, in reading order.
    pub pages: &'static [Page],
}

/// A page of the guide.
#[derive(Debug)]
pub struct Page {
    /// The name that `kvsim guide` takes.
    pub name: &'static str,
    /// A summary for the list of pages.
    pub about: &'static str,
    /// The text, in Markdown.
    pub text: &'static str,
}

/// Defines the sections and their pages. Each page is a Markdown file in `guide/`.
macro_rules! sections {
    ($($title:literal { $($name:ident: $about:literal,)* })*) => {
        $($(
            #[doc = include_str!(concat!("guide/", stringify!($name), ".md"))]
            pub mod $name {}
        )*)*

        /// Every section, in reading order.
        pub const SECTIONS: &[Section] = &[$(Section {
            title: $title,
            pages: &[$(Page {
                name: stringify!($name),
                about: $about,
                text: include_str!(concat!("guide/", stringify!($name), ".md")),
            },)*],
        },)*];
    };
}

sections! {
    "Tutorial" {
        start: "ways to start kvsim, scripts, JSON",
        lessons: "lessons with exercises; writing and grading your own",
        ring: "consistent hashing, virtual nodes, joining and leaving",
        replication: "quorums, stale reads, hints, repair, conflicts, deletes",
        experiments: "predictions to test, and what the model leaves out",
    }
    "How-to" {
        faults: "breaking things, healing them, going back in time",
        updates: "conditional writes and counters",
        transactions: "reads and writes of several keys, all or nothing",
        load: "nodes that get busy: queues, retry storms, YCSB",
        planning: "sizing a cluster with your own keys and traffic",
        histories: "checking what the clients of a session saw",
        page: "the cluster in the browser; saving a session as a page",
        demo: "writing your own demo",
        nodes: "real processes, HTTP, the prompt on live nodes",
        engines: "the same prompt on etcd, Valkey and Redis",
        library: "the ring, the simulated cluster and the store in your program",
    }
    "Reference" {
        commands: "syntax, and the file formats of load and dump",
        errors: "what each error code means",
        glossary: "terms, each with a command to try",
        speed: "benchmarks, and a comparison with peers",
        changelog: "changes that can break a program, and how to upgrade",
    }
    "Internals" {
        architecture: "a tour of the code, and its design",
        storage: "logs, what survives a crash, the data directory",
        membership: "gossip, failure detection, the leader, events",
        testing: "campaigns, invariants, planted bugs, guarantees",
        contributing: "how to change and test the code",
    }
}

/// Returns every page, in reading order.
pub fn pages() -> impl Iterator<Item = &'static Page> {
    SECTIONS.iter().flat_map(|section| section.pages)
}

/// Returns the text of a page.
pub fn page(name: &str) -> Option<&'static str> {
    pages().find(|page| page.name.eq_ignore_ascii_case(name)).map(|page| page.text)
}

/// Returns the list that `kvsim guide` prints: the pages under their headings.
pub fn contents() -> String {
    let mut lines = Vec::new();
    for section in SECTIONS {
        lines.push(format!("{}:", section.title));
        lines.extend(section.pages.iter().map(|page| format!("  {:<14}{}", page.name, page.about)));
        lines.push(String::new());
    }
    lines.join("\n")
}
