//! Commands that help to choose a store. Each is also a command of the program, with the same flags.

use super::{SAVE, SEED, THREADS, option, optional, plain, required, setting, switch};
use crate::command::grammar::{ArgKind, Args, Flag, HelpGroup, Spec};

const QUERY: Spec = Spec { build: Args::query, ..plain(HelpGroup::Choose) };

const PRESET: Flag = setting(
    "--preset",
    "NAME",
    "published delays: lnkd-ssd and lnkd-disk (LinkedIn), ymmr (Yammer), wan (75 ms between data centres)",
);
const LATENCY: Flag = setting(
    "--latency",
    "SPEC",
    "the one-way delay of a message, in ms: const:1, uniform:1,3, exp:RATE, pareto:XM,ALPHA, mix:P%PART+.., or file:PATH with one measured time a line",
);
const ROUND_TRIPS: Flag = option(
    "--round-trips",
    required("FILE", ArgKind::Path),
    "measured times from a coordinator to one replica and back, in ms, one a line",
);
const DELAYS: Flag = setting(
    "--delays",
    "SPECS",
    "single delays, 'w=SPEC a=SPEC r=SPEC s=SPEC': a write to a replica, its acknowledgement, a read, its response",
);
const TRIALS: Flag = setting("--trials", "N", "random writes and reads for each N (1M)");

pub(super) const SPECS: &[Spec] = &[
    Spec {
        name: "compare",
        aliases: &["predict"],
        flags: &[
            PRESET,
            LATENCY,
            ROUND_TRIPS,
            DELAYS,
            setting("--replicas", "LIST", "replicas of a key, such as 3,5 (3, or the session's)"),
            setting("--within", "D", "shows the chance of a fresh read this long after a write (0ms)"),
            TRIALS,
            switch("--measure", "runs one trial in 50 on the simulated cluster too, and compares"),
            SEED,
            THREADS,
            SAVE,
        ],
        summary: "Shows how slow and how stale each N, R and W is. A key has N replicas; a read waits for R of them, a write for W. Without a flag the delays are those of the simulated network.",
        example: "compare --preset lnkd-disk --trials 100k",
        ..QUERY
    },
    Spec {
        name: "advise",
        flags: &[
            setting("--read-p999", "D", "999 of 1,000 reads must take at most this long"),
            setting("--write-p999", "D", "the same for writes"),
            setting("--read-p99", "D", "99 of 100 reads must take at most this long"),
            setting("--write-p99", "D", "the same for writes"),
            setting("--stale", "P%", "at most this share of reads may be stale; 0% means never"),
            setting("--within", "D", "--stale counts reads this long after a write (0ms)"),
            setting("--survive", "K", "reads and writes must work with K dead nodes"),
            PRESET,
            LATENCY,
            ROUND_TRIPS,
            DELAYS,
            setting("--replicas", "LIST", "the numbers of replicas to try (1 to 5, or to 2K + 1)"),
            TRIALS,
            SEED,
            THREADS,
            SAVE,
        ],
        summary: "Finds the cheapest N, R and W within your limits. It lists what is possible, and gives the reason against everything else.",
        example: "advise --preset ymmr --stale 1% --within 10ms --survive 1 --trials 50k",
        ..QUERY
    },
    Spec {
        name: "balance",
        flags: &[
            setting("--nodes", "LIST", "cluster sizes, such as 10,100 (12, or the session's nodes)"),
            setting("--vnodes", "LIST", "virtual nodes to compare (1,16,64,256, and the session's)"),
            setting("--weights", "LIST", "weights of the first nodes, such as 2,2,0.5; the others have 1"),
            setting("--keys", "KEYS", "counts keys: a number (100M), file:PATH with a key a line, or session"),
            setting("--zipf", "S", "counts requests: key number i gets a share of 1/i^S (try 0.99)"),
            switch("--time", "also times a lookup by the wall clock, which differs from run to run"),
            SEED,
            THREADS,
            SAVE,
        ],
        summary: "Shows how evenly keys spread over the nodes. Compares the ring with jump hash, rendezvous hashing \
                  and Maglev: load, keys moved, memory.",
        example: "balance --nodes 10 --vnodes 1,16,256",
        ..QUERY
    },
    Spec {
        name: "durability",
        flags: &[
            setting("--nodes", "N", "nodes in the cluster (100, or the session's)"),
            setting("--dead", "K", "nodes that die at once: 50 or 1% (1%, but at least --replicas)"),
            setting("--vnodes", "LIST", "virtual nodes to compare (1,16,128, and the session's)"),
            setting("--replicas", "LIST", "copies of each key, such as 2,3 (3, or the session's)"),
            setting("--copysets", "LIST", "adds copysets; a node shares keys with so many others (scatter width)"),
            setting("--failures", "P%", "nodes that fail in a year (5%)"),
            setting("--repair", "D", "time until a failed node's copies are restored (1d)"),
            setting("--trials", "N", "trials for a figure that is not exact (10k)"),
            SEED,
            THREADS,
            SAVE,
        ],
        summary: "Shows the chance that some key loses all its copies. Gives it for nodes that die at once, and for \
                  a year of failures and repairs.",
        example: "durability --nodes 60 --dead 4 --vnodes 1,16 --copysets 2",
        ..QUERY
    },
    Spec {
        name: "inevitable",
        arguments: &[optional("SCRIPT", ArgKind::Path)],
        flags: &[
            setting("--ending", "KIND", "the kind of ending to explain: lost, stale, refused or violation"),
            setting("--key", "KEY", "explains an ending of this key"),
            setting("--trials", "N", "replays from each moment (200; 100 for a seed)"),
            setting("--seed", "N", "a seed of kvsim simulate, or the seed of the script"),
            setting("--profile", "PROFILE", "the faults of the seed, as for kvsim simulate"),
            setting("--ops", "N", "the operations of the seed (1000)"),
            setting("--nodes", "N", "the nodes that the seed or the script starts with"),
            THREADS,
            SAVE,
        ],
        summary: "Finds the moment that caused a bad ending. Type it after a lost write, a stale read or a refused \
                  request, or name a script or a seed. It replays the run from many moments with other random \
                  numbers, and draws the chance of that ending. The cause is where the chance jumps.",
        example: "inevitable --seed 4 --profile beyond-budget --ops 30 --trials 10",
        ..QUERY
    },
    Spec {
        name: "validate",
        arguments: &[optional("SOURCE", ArgKind::Text)],
        flags: &[SEED, THREADS, SAVE],
        summary: "Computes published figures again, and compares. SOURCE chooses one publication: pbs, jump, copysets, vnodes, tail or backblaze.",
        example: "validate backblaze",
        ..QUERY
    },
];
