//! The index of everything that has a name: commands, terms, settings, the groups of `help all`,
//! flags, measures and pages of the guide. `help WORD`, its completion and the hint for an unknown
//! word all use it.

use std::cmp::Reverse;
use std::sync::LazyLock;

use super::grammar::{self, Flag, HelpGroup, SPECS, Spec};
use super::measures::{MEASURES, Measure};
use super::settings::{SETTINGS, Setting};
use super::suggest;
use super::topics::{TOPICS, Topic};
use crate::guide::{self, Page};

/// The subject of `help`.
#[derive(Clone, Copy, Debug)]
pub enum HelpSubject {
    /// The commands that a beginner needs.
    Basics,
    /// The basic commands on a real engine.
    Engine,
    /// All commands and terms.
    Everything,
    /// One command.
    Command(&'static Spec),
    /// A term from the glossary.
    Topic(&'static Topic),
    /// One setting.
    Setting(&'static Setting),
    /// The commands under one heading of `help all`.
    Group(HelpGroup),
    /// The flag with this name, in each command that has it.
    Flag(&'static str),
    /// One measure.
    Measure(&'static Measure),
    /// The table of measures.
    Measures,
    /// A page of the guide.
    Page(&'static Page),
    /// The best results of a search.
    Matches([Option<&'static Entry>; MAX_MATCHES]),
}

const MAX_MATCHES: usize = 3;

/// Something that has a name.
#[derive(Debug)]
pub struct Entry {
    /// The words for it.
    pub names: Vec<String>,
    /// What `help` shows for them.
    pub subject: HelpSubject,
    /// What to type, such as `kill --power-loss` or `help quorum`.
    pub usage: String,
    /// What it is, in a line or two.
    pub summary: &'static str,
    /// Every unknown word of a script is compared with these, so they are made once.
    stems: Stems,
}

#[derive(Debug)]
struct Stems {
    whole_names: Vec<String>,
    parts_of_names: Vec<String>,
    summary: Vec<String>,
}

/// All entries. Of two with the same name, the earlier one wins.
pub static INDEX: LazyLock<Vec<Entry>> = LazyLock::new(|| {
    let mut index = Vec::new();
    let mut add = |names: &[&str], subject, usage: String, summary| {
        let stems = Stems {
            whole_names: names.iter().map(|name| whole_stem(name)).collect(),
            parts_of_names: names.iter().flat_map(|name| stems(name)).collect(),
            summary: stems(summary).collect(),
        };
        let names = names.iter().map(|name| name.to_string()).collect();
        index.push(Entry { names, subject, usage, summary, stems });
    };

    for spec in SPECS {
        let names: Vec<_> = spec.names().collect();
        add(&names, HelpSubject::Command(spec), spec.short_usage(), spec.brief);
    }
    for topic in TOPICS.iter() {
        let first_sentence = topic.text.split_inclusive(". ").next().unwrap_or_default().trim();
        add(&topic.names, HelpSubject::Topic(topic), help(topic.names[0]), first_sentence);
    }
    for setting in SETTINGS {
        add(&[setting.name], HelpSubject::Setting(setting), setting.usage(), setting.help);
    }
    for group in HelpGroup::ALL {
        let heading = group.heading().to_lowercase();
        let last_word = heading.rsplit(' ').next().unwrap_or_default();
        add(&[last_word], HelpSubject::Group(group), help(last_word), group.heading());
    }

    add(&["all"], HelpSubject::Everything, help("all"), "list all commands and terms");
    add(&["measures"], HelpSubject::Measures, help("measures"), "list what a sweep can measure");
    for spec in SPECS {
        for flag in spec.flags {
            let usage = format!("{} {}", spec.name, flag.usage());
            add(&[flag.name], HelpSubject::Flag(flag.name), usage, flag.summary);
        }
    }
    for measure in MEASURES {
        add(&[measure.name], HelpSubject::Measure(measure), help(measure.name), measure.sentence);
    }
    for page in guide::pages() {
        add(
            &[page.name],
            HelpSubject::Page(page),
            format!("kvsim guide {}", page.name),
            page.about,
        );
    }
    index
});

fn help(word: &str) -> String {
    format!("help {word}")
}

impl HelpSubject {
    /// Returns what `help` shows for one or more words, if anything fits them.
    pub fn find(words: &str) -> Option<HelpSubject> {
        // The rest may be an argument, or belong to the term: `help put apple`, `help stale read`.
        let subject = |words| named(words).map(|entry| entry.subject);
        match (subject(words), subject(suggest::first_word(words))) {
            // The term says more than the measure `stale_reads`.
            (Some(Self::Measure(_)), term @ Some(Self::Topic(_))) => return term,
            (Some(subject), _) | (None, Some(subject)) => return Some(subject),
            (None, None) => {}
        }
        if let Some(spec) = suggest::command_for(words).and_then(grammar::find) {
            return Some(HelpSubject::Command(spec));
        }

        let found = search(words);
        let matches = std::array::from_fn(|nth| found.get(nth).copied());
        if found.is_empty() { None } else { Some(HelpSubject::Matches(matches)) }
    }
}

/// Returns every name in the index. Some come more than once.
pub fn names() -> impl Iterator<Item = &'static str> {
    INDEX.iter().flat_map(|entry| &entry.names).map(String::as_str)
}

/// Returns the commands that have the flag `name`, each with its definition of it.
pub(crate) fn commands_with(name: &str) -> impl Iterator<Item = (&'static Spec, &'static Flag)> {
    SPECS.iter().filter_map(move |spec| Some((spec, spec.flag(name)?)))
}

/// Returns the entry with this name, or else with one that differs only in its punctuation
/// or its ending.
pub(crate) fn named(word: &str) -> Option<&'static Entry> {
    let has_name = |entry: &&Entry| entry.names.iter().any(|name| name.eq_ignore_ascii_case(word));
    let wanted = whole_stem(word);
    let has_stem = |entry: &&Entry| !wanted.is_empty() && entry.stems.whole_names.contains(&wanted);
    INDEX.iter().find(has_name).or_else(|| INDEX.iter().find(has_stem))
}

/// Looks for words in the names and the summaries, as `apropos` does. Returns the best entries.
pub(crate) fn search(words: &str) -> Vec<&'static Entry> {
    if words.len() > MAX_QUERY_BYTES {
        return Vec::new();
    }
    let wanted: Vec<String> = stems(words).filter(|stem| stem.len() >= MIN_LETTERS).collect();
    let scored = INDEX.iter().map(|entry| (wanted.iter().map(|it| entry.score(it)).sum(), entry));
    let mut found: Vec<(u32, &Entry)> = scored.filter(|(score, _)| *score > 0).collect();
    found.sort_by_key(|(score, _)| Reverse(*score));

    let mut best: Vec<&Entry> = Vec::new();
    for (_, entry) in found {
        // Many commands have the same flag.
        if best.len() < MAX_MATCHES && best.iter().all(|other| other.summary != entry.summary) {
            best.push(entry);
        }
    }
    best
}

impl Entry {
    /// Rates how well the stem of a word describes the entry. A name counts more than a summary.
    fn score(&self, wanted: &str) -> u32 {
        let is_match = |stem: &String| {
            let begins_it = wanted.len() > MIN_LETTERS && stem.starts_with(wanted);
            let is_first_part = stem.len() >= MIN_PART && wanted.starts_with(stem);
            stem == wanted || begins_it || is_first_part
        };
        let Stems { whole_names, parts_of_names, summary } = &self.stems;
        let is_in_name = whole_names.iter().chain(parts_of_names).any(is_match);
        2 * u32::from(is_in_name) + u32::from(summary.iter().any(is_match))
    }
}

/// Returns the stem of a name as one word: `powerlos` for `--power-loss`.
fn whole_stem(name: &str) -> String {
    stem(&name.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), ""))
}

fn stems(text: &str) -> impl Iterator<Item = String> {
    text.split(|letter: char| !letter.is_alphanumeric()).map(|word| stem(&word.to_lowercase()))
}

/// Drops the ending of a word, so that `retry` equals `retries`, and `cache` equals `caching`.
fn stem(word: &str) -> String {
    let mut stems = ENDINGS.iter().filter_map(|ending| word.strip_suffix(ending));
    stems.find(|stem| stem.len() >= MIN_LETTERS).unwrap_or(word).to_owned()
}

const ENDINGS: [&str; 10] = ["ions", "ion", "ing", "ies", "ied", "es", "ed", "e", "s", "y"];
/// Shorter words are in too many summaries.
const MIN_LETTERS: usize = 3;
/// The shortest word that is found at the start of a longer one, as `power` is in `poweroff`.
const MIN_PART: usize = 5;
/// This bounds the work for a pasted line.
const MAX_QUERY_BYTES: usize = 100;
