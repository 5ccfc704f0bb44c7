//! Every text of `help`, every error of the grammar, completions and man pages, as a person sees
//! them.

use std::collections::BTreeSet;

use kvsim::command::grammar::{Need, SPECS, find as find_spec};
use kvsim::command::help::text as help_text;
use kvsim::command::index::HelpSubject;
use kvsim::command::index::{self, INDEX};
use kvsim::command::parse;
use kvsim::command::settings::{Change, SETTINGS};
use kvsim::command::split::statements;
use kvsim_sim::record::trace::EventKind;

use crate::cli::{kvsim, text};

#[test]
fn overview() {
    let lists =
        [HelpSubject::Basics, HelpSubject::Everything].map(|list| help_text(list, 80).join("\n"));
    insta::assert_snapshot!(lists.join("\n\n--------\n\n"));
}

#[test]
fn each_command() {
    let all: Vec<String> =
        SPECS.iter().map(|spec| help_text(HelpSubject::Command(spec), 80).join("\n")).collect();
    insta::assert_snapshot!(all.join("\n\n--------\n\n"));
}

/// Returns the text of `help WORDS` on one line.
fn help_for(words: &str) -> String {
    let subject = HelpSubject::find(words).unwrap_or_else(|| panic!("no help for {words}"));
    help_text(subject, 80).join(" ").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn help_for_every_name_has_that_name() {
    assert!(INDEX.len() > 200);
    for name in index::names() {
        assert!(help_for(name).to_lowercase().contains(name), "{name}: {}", help_for(name));
        let lines = help_text(HelpSubject::find(name).unwrap(), 80);
        assert!(lines.iter().all(|line| line.chars().count() < 80), "{lines:#?}");
    }
}

#[test]
fn help_answers_the_question() {
    for (words, beginning) in [
        ("latency", "latency SPEC"),
        ("capacity", "With `config capacity N`"),
        ("shed", "config shed"),
        ("faults", "Inject faults kill"),
        ("retries", "clients --retries N"),
        ("--ttl", "put|mput|explain --ttl D"),
        ("power loss", "kill --power-loss"),
        ("MissCost", "config miss-cost"),
        ("p99.9", "p999"),
        ("planning", "Run `kvsim guide planning`"),
        ("top", "watch"),
        ("node", "nodes"),
        ("compact", "A log consists of"),
        ("freezing", "Nothing has this name. The best matches are: pause ID"),
    ] {
        assert!(help_for(words).starts_with(beginning), "{words}: {}", help_for(words));
    }
    assert!(HelpSubject::find("xyzzy").is_none());
}

#[test]
fn see_also_names_commands() {
    for line in SPECS.iter().flat_map(|spec| spec.see_also) {
        let words: Vec<_> = line.split(' ').collect();
        assert!(find_spec(words[0]).is_some(), "{line}");
        assert!(words[0] != "config" || SETTINGS.iter().any(|it| it.name == words[1]), "{line}");
    }
}

#[test]
fn no_two_commands_share_a_description() {
    let briefs: BTreeSet<_> = SPECS.iter().map(|spec| spec.brief).collect();
    assert_eq!(briefs.len(), SPECS.len());

    for listing in [printed("help all"), printed("man")] {
        let listing = listing.replace('\\', "").split_whitespace().collect::<Vec<_>>().join(" ");
        for spec in SPECS.iter().filter(|spec| spec.need == Need::Data) {
            assert!(listing.contains(&spec.brief[1..]), "{}: {listing}", spec.name);
        }
    }
}

#[test]
fn errors_of_the_grammar() {
    let lines = [
        "pt apple 1",
        "frobnicate",
        "\"\\xff\\x1b[2J\"",
        "put",
        "put apple",
        "put apple #1",
        "mput apple 1 banana",
        "mget",
        "get apple pear",
        "count 5",
        "put apple one two",
        "advance 5",
        "advance soon",
        "advance 1000000000000000000000000000000s",
        "put a 1 --ttl 0s",
        "events many",
        "events --kind elected",
        "events 1000000000000000000000000000000",
        "consistency most",
        "get a --consistency qurum",
        "addnode x --weight NaN",
        "addnode x --weight 0",
        "put a 1 --tll 5s",
        "put a --b",
        "count --all",
        "put a 1 --ttl",
        "get a --ttl=5s",
        "removenode n1 --force=yes",
        "put a 1 --ttl 1s --ttl 2s",
        "clear --yes",
        "help pt",
        "load \"\\xff\"",
        "put a \"1",
        "put a 'open",
        "put a \"1\"2",
        "partition node1 node2",
        "put a \"C:\\data\"",
        "show --key",
        "partition node1 |",
        "partition node1 -> node2 -> node3",
        "heal everything",
        "drop 5",
        "drop 101%",
        "drop NaN%",
        "duplicate -1%",
        "slow node1 ten",
        "slow node1 0x",
        "skew node1 soon",
        "skew node1 +100000d",
        "disk node1 broken",
        "latency",
    ];

    let texts = lines.map(|line| {
        let first =
            statements(line.as_bytes()).and_then(|mut all| all.next().expect("a statement"));
        let error = first.and_then(parse).expect_err(line);
        format!("{line}\n  {error}")
    });
    insta::assert_snapshot!(texts.join("\n"));
}

#[test]
fn help_fits_screen_and_lists_event_kinds() {
    for first_screen in [help_text(HelpSubject::Basics, 80).join("\n"), printed("--help")] {
        assert!(
            first_screen.lines().count() <= 22,
            "the command and the next prompt need a line each"
        );
        assert!(first_screen.lines().all(|line| line.len() <= 80), "{first_screen}");
    }
    let events = find_spec("events").expect("events");
    let flag = events.flag("--kind").expect("--kind");
    for kind in EventKind::ALL.map(EventKind::name) {
        assert!(flag.summary.split([' ', ',', ';']).any(|word| word == kind), "{kind}");
    }
}

/// What the program prints, which must be all there is to say.
fn printed(arguments: &str) -> String {
    let output =
        kvsim(&std::env::temp_dir()).args(arguments.split(' ')).output().expect("the program");
    assert_eq!(
        (output.status.code(), text(&output.stderr)),
        (Some(0), String::new()),
        "{arguments}"
    );
    text(&output.stdout)
}

#[test]
fn help_covers_commands_and_terms() {
    assert_eq!(printed("help"), printed("--help"));
    assert_eq!(printed("help node"), printed("node --help"));
    assert!(printed("help quorum").starts_with("A quorum is a majority"));
    assert!(printed("help addnode").contains("Example: addnode node4"));
    assert!(
        ["completions", "--interactive", "--cache-entries"]
            .iter()
            .all(|word| printed("help all").contains(word))
    );

    let unknown =
        kvsim(&std::env::temp_dir()).args(["help", "qorum"]).output().expect("the program");
    assert_eq!(
        text(&unknown.stderr),
        "error[KV-E401]: there is no help for 'qorum'\nhint: did you mean `help quorum`?\n"
    );
}

#[test]
fn subcommand_help_hides_unsupported_flags() {
    let benchmark = printed("benchmark --help");
    for listed in
        ["--threads <N>", "--seed <N>", "--sync <POLICY>", "--cache-entries <N>", "--read <LEVEL>"]
    {
        assert!(benchmark.contains(listed), "{listed} is not in\n{benchmark}");
    }
    for refused in ["--data-dir", "--ephemeral", "--recover", "--max-value", "--bail"] {
        assert!(!benchmark.contains(refused), "{refused} is in\n{benchmark}");
    }
    assert!(!printed("completions --help").contains("--data-dir"));

    let ui = printed("ui --help");
    assert!(ui.contains("--seed <N>"), "{ui}");
    assert!(!ui.contains("--format"), "{ui}");
    assert!(!ui.contains("--bail"), "{ui}");
    assert!(printed("run --help").contains("--bail"));
}

/// The flag may come before or after the subcommand.
#[test]
fn unsupported_shared_flags_are_rejected() {
    for arguments in [
        "--bail completions bash",
        "completions bash --bail",
        "man --bail",
        "--bail benchmark write",
    ] {
        let output =
            kvsim(&std::env::temp_dir()).args(arguments.split(' ')).output().expect("the program");
        let said = text(&output.stderr);
        assert_eq!(
            (output.status.code(), text(&output.stdout)),
            (Some(2), String::new()),
            "{arguments}"
        );
        assert!(said.contains("does not take `--bail`"), "{said}");
    }

    for (arguments, refused) in [
        ("ui --bail", "`ui` does not take `--bail`"),
        ("--format json ui", "`ui` does not take `--format`"),
        ("ui --no-open --format text", "`ui` does not take `--format`"),
        ("node 8081 --seed 2", "`node` does not take `--seed`"),
        ("--seed=2 --bail node 8081", "`node` does not take `--seed`"),
        ("--bail balance", "`balance` does not take `--bail`"),
        ("--nodes 2 --demo", "`--demo` does not take `--nodes`"),
        ("--nodes 2 run --demo x", "`run --demo` does not take `--nodes`"),
        ("--vnodes 2 run x --connect etcd://a", "`--connect` does not take `--vnodes`"),
        ("--save a.svg benchmark", "`benchmark` does not take `--save`"),
        ("--data-dir d run x --ephemeral", "cannot be used with '--ephemeral'"),
        ("--seed 2 -c count run x", "`-c` cannot be used with a subcommand"),
    ] {
        let output =
            kvsim(&std::env::temp_dir()).args(arguments.split(' ')).output().expect("the program");
        assert_eq!(
            (output.status.code(), text(&output.stdout)),
            (Some(2), String::new()),
            "{arguments}"
        );
        assert!(text(&output.stderr).contains(refused), "{output:?}");
    }
}

/// A value of a flag may be the name of a subcommand.
#[test]
fn shared_flags_work_before_the_subcommand() {
    let folder = tempfile::tempdir().expect("a directory");
    std::fs::write(folder.path().join("script"), "nodes\n").expect("a file");
    let arguments = ["--data-dir", "ui", "--bail", "--nodes=2", "run", "script", "--vnodes", "4"];
    let output = kvsim(folder.path()).args(arguments).output().expect("the program");
    assert!(output.status.success(), "{output:?}");
    assert!(text(&output.stderr).contains("2 nodes in "), "{output:?}");
    assert!(folder.path().join("ui").is_dir());
}

#[test]
fn completions_cover_commands_flags_and_values() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script = printed(&format!("completions {shell}"));
        // fish completes only the values of flags, and the other two shells no values at all.
        let words: &[&str] = match shell {
            "bash" | "zsh" => &["recovery", "quorum"],
            "fish" => &["quorum"],
            _ => &[],
        };
        for word in ["benchmark", "data-dir"].iter().chain(words) {
            assert!(script.contains(word), "{word} is not in {shell}'s");
        }
    }
}

#[test]
fn man_pages_cover_program_and_subcommands() {
    let page = printed("man");
    for part in
        [".TH kvsim 1", "kvsim\\-benchmark(1)", "\\-\\-data\\-dir", "KVSIM_DATA_DIR", "Exit codes"]
    {
        assert!(page.contains(part), "{part} is not in\n{page}");
    }

    let benchmark = printed("man benchmark");
    assert!(benchmark.contains(".TH kvsim-benchmark 1"), "{benchmark}");
    assert!(benchmark.contains("value\\-size"), "{benchmark}");
    assert!(!benchmark.contains("max\\-value"), "{benchmark}");

    let unknown =
        kvsim(&std::env::temp_dir()).args(["man", "bench"]).output().expect("the program");
    assert_eq!(unknown.status.code(), Some(2));
    assert!(text(&unknown.stderr).contains(
        "expected one of run, sweep, demo, lesson, ui, benchmark, node, client, balance, \
         completions, guide, man"
    ));
}

#[test]
fn help_fits_80_columns() {
    for words in ["help all", "help benchmark", "help hint"] {
        assert_eq!(printed(words).lines().find(|line| line.chars().count() > 80), None, "{words}");
    }
    assert!(
        printed("help hint").contains(" events --kind hint\n"),
        "an example breaks between its commands"
    );
}

#[test]
fn shared_flags_have_help_for_their_subcommand() {
    let help = |subcommand| {
        printed(&format!("help {subcommand}")).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert!(help("benchmark").contains("Number of nodes [default: 5]"));
    let run = help("run");
    assert!(run.contains("in a new cluster [default: 3]"), "{run}");
    assert!(run.contains(".kvsim"), "{run}");
}

#[test]
fn demo_flag_with_number_suggests_subcommand() {
    let refused = kvsim(&std::env::temp_dir()).args(["--demo", "3"]).output().expect("the program");
    assert!(text(&refused.stderr).ends_with("`kvsim demo 3`\n"), "{}", text(&refused.stderr));
}

#[test]
fn interactive_pipe_drops_no_line() {
    let directory = tempfile::tempdir().expect("a directory");
    let lines = "kvsim> put c 3\nput a \"x\nput b 2\n";
    let output =
        kvsim(directory.path()).args(["--interactive", "--ephemeral"]).write_stdin(lines).output();
    let said = text(&output.expect("the program").stdout);
    assert!(said.contains("is not closed"), "{said}");
    assert!(said.contains("PUT b = 2"), "{said}");
}

#[test]
fn config_help_names_settings_that_are_not_simply_live() {
    let summary = find_spec("config").expect("config").summary;
    for setting in SETTINGS {
        let is_named = summary.contains(&format!("`{}`", setting.name));
        assert_eq!(is_named, setting.change != Change::Live, "{}", setting.name);
    }
}
