//! The table of all commands. Within a group, `help all` lists them in this order.
//!
//! Each row starts with the help group, the name, the required capability, the effect on the
//! cluster, and the arguments. It ends with `build`, which makes the command from [`Args`] that
//! have already been checked against the row. If a form of the command has a weaker effect than its
//! row states, `build` lowers `args.effect`.
//!
//! The calls in between set the fields of [`Spec`]. `on_nodes` and `on_engines` give the hint that
//! the user sees if the command is unsupported on kvsim nodes that the user has started, or on a
//! real engine such as etcd. `repeats(n)` lets the last n arguments be repeated.

use kvsim_core::types::KeyChange;
use kvsim_sim::api::{DiskFault, HealScope, KeyAction};

use super::Effect::{self, Looks, Reads, Waits, Writes};
use super::HelpGroup::{self, Break, Data, Learn, Look, Ring, Session, Time};
use super::build::{self, count};
use super::files::{dump, load};
use super::flags::{
    AS, BALANCE_FLAGS, CLIENTS_FLAGS, CONSISTENCY, DISK_STATE, EVENT_KINDS_NAMED, FILE,
    FILE_FORMAT, HEAL_SCOPE, IF, IF_ABSENT, IF_VERSION, KEY, KILL_FLAGS, LEVEL, LOAD_FLAGS,
    NAMED_NODE, NEW_NODE, NODE, NODES, OPERATION, OPTIONAL_COUNT, OPTIONAL_KEY, OPTIONAL_VALUE,
    OVERWRITE, PERCENT, RING_CHANGE, SETTING, SWEEP_FLAGS, TRANSACTION, TTL, VALUE, VERBOSE, VIA,
    WEIGHT, ZONE, option, optional, required, switch,
};
use super::{
    ArgKind, Args, Argument, BulkCommand, Command, ConsoleCommand, DataCommand, FaultCommand, Flag,
    InspectCommand, JournalCommand, Need, NestedCommand, NodeFault, OperatorCommand,
    SimulatorCommand, Spec, TransactionCommand, listings,
};
use crate::command::hints::USE_SIMULATOR;
use crate::command::units::{self, whole_number};
use crate::command::{UsageError, escape};

/// All commands.
pub static SPECS: &[Spec] = &[
    command(Data, "put", Need::Data, Writes, &[KEY, VALUE])
        .brief("write a key")
        .aliases(&["set"])
        .flags(&[TTL, CONSISTENCY, VIA, IF, IF_ABSENT, IF_VERSION])
        .summary(
            "Writes a value to the key's replicas, and waits until enough of them have \
             acknowledged it (by default a quorum, 2 of 3). The time shown is that wait. The \
             simulator then also waits for the other healthy replicas, unless the level is below a \
             majority, or R + W <= N. The node in brackets is the first replica that stored the \
             value. If a replica is down, the coordinator keeps the write as a hint and delivers \
             it later (see `help hint`).",
        )
        .example("put apple 1")
        .build(|args| {
            let key = args.bytes()?;
            let value = args.bytes()?;
            args.write(key, Some(value))
        }),
    command(Data, "get", Need::Data, Reads, &[KEY])
        .brief("read a key")
        .flags(&[switch("-q", "prints only the value"), CONSISTENCY, VIA])
        .summary(
            "Reads a key from its replicas (by default from a quorum, 2 of 3). Prints the newest \
             value, or (nil) if there is none. A simulated cluster also shows a cache hit or miss. \
             A miss reads from disk, which takes 1 ms longer unless you start kvsim with \
             `--miss-cost`.",
        )
        .example("get apple")
        .build(|args| {
            Ok(Command::Data(DataCommand::Get {
                key: args.bytes()?,
                quiet: args.has("-q"),
                options: args.request(),
            }))
        }),
    command(Data, "del", Need::Data, Writes, &[KEY])
        .brief("delete keys")
        .repeats(1)
        .aliases(&["remove"])
        .flags(&[CONSISTENCY, VIA, IF, IF_VERSION])
        .summary(
            "Deletes a key by writing a tombstone to its replicas (see `help tombstone`). Of \
             several keys, each succeeds or fails independently. A `*` is an ordinary character.",
        )
        .example("del apple")
        .build(build::del),
    command(Data, "incr", Need::Data, Writes, &[KEY, optional("N", ArgKind::Integer)])
        .brief("atomically add to a number")
        .flags(&[CONSISTENCY, VIA])
        .summary(
            "Adds N (1 by default) to the number that a key holds, and prints the sum. A key \
             without a value counts as 0. No other write can come between the read and the write \
             (see `help cas`).",
        )
        .example("incr visits")
        .build(|args| {
            let key = args.bytes()?;
            let by = args.optional(|text| text.parse().ok()).unwrap_or(1);
            let action = KeyAction::Change(KeyChange::Increment(by));
            Ok(Command::Data(DataCommand::Write { key, action, options: args.request() }))
        }),
    command(Data, "begin", Need::Transactions, Writes, &[TRANSACTION])
        .brief("begin a transaction over several keys")
        .summary(
            "Begins a transaction. Later reads and writes belong to it, and its writes take effect \
             together at `commit`, or not at all. Several transactions can be open at once (see \
             `help switch`).",
        )
        .example("begin")
        .build(|args| {
            Ok(Command::Transaction(TransactionCommand::Begin { name: args.optional_text() }))
        }),
    command(Data, "commit", Need::Transactions, Writes, &[TRANSACTION])
        .brief("apply a transaction's writes, all or nothing")
        .flags(&[CONSISTENCY, VIA])
        .summary(
            "Atomically applies the writes of the current transaction, or of NAME. If a key that \
             it read has changed, it writes nothing. Either way the transaction ends. If the \
             outcome is unknown (KV-E202), `commit NAME` sends the same commit again.",
        )
        .example("begin; put a 1; commit")
        .build(|args| {
            Ok(Command::Transaction(TransactionCommand::Commit {
                name: args.optional_text(),
                options: args.request(),
            }))
        }),
    command(Data, "abort", Need::Transactions, Writes, &[TRANSACTION])
        .brief("discard a transaction's writes")
        .aliases(&["rollback"])
        .summary("Ends the current transaction, or NAME, and writes nothing.")
        .example("begin; put a 1; abort")
        .build(|args| {
            Ok(Command::Transaction(TransactionCommand::Abort { name: args.optional_text() }))
        }),
    command(Data, "switch", Need::Transactions, Writes, &[TRANSACTION])
        .brief("switch to another open transaction, or to none")
        .summary(
            "Makes NAME the current transaction, so that you can interleave several. Without NAME, \
             the next commands run outside any transaction, and the open ones stay open.",
        )
        .example("begin t1; begin t2; switch t1")
        .build(|args| {
            Ok(Command::Transaction(TransactionCommand::Switch { name: args.optional_text() }))
        }),
    command(Data, "fill", Need::Data, Writes, &[required("N", ArgKind::Count)])
        .brief("write N keys, to have data to look at")
        .see_also(&["load FILE"])
        .flags(&[OVERWRITE, CONSISTENCY, VIA])
        .summary(
            "Writes the keys key1 to keyN with the values value1 to valueN. N is at most \
             1,000,000. A key that has another value keeps it.",
        )
        .example("fill 1000")
        .build(|args| {
            Ok(Command::Bulk(BulkCommand::Fill {
                keys: args.value(count)?,
                options: args.request(),
                overwrites: args.has("--overwrite"),
            }))
        }),
    command(Data, "exists", Need::Data, Reads, &[KEY])
        .brief("check whether a key has a value")
        .flags(&[CONSISTENCY, VIA])
        .summary("Prints true if a key has a value, otherwise false.")
        .example("exists apple")
        .build(|args| {
            Ok(Command::Data(DataCommand::Exists { key: args.bytes()?, options: args.request() }))
        }),
    command(Data, "ttl", Need::Data, Reads, &[KEY])
        .brief("show the time until a key expires")
        .flags(&[CONSISTENCY, VIA])
        .summary(
            "Shows the time until a key expires. To change it, write the key again: with `put \
             --ttl`, or with a plain `put` to keep it for good.",
        )
        .example("put apple 1 --ttl 5s; ttl apple")
        .build(|args| {
            Ok(Command::Data(DataCommand::Ttl { key: args.bytes()?, options: args.request() }))
        }),
    command(Data, "mput", Need::Data, Writes, &[KEY, VALUE])
        .brief("write several keys")
        .repeats(2)
        .flags(&[TTL, CONSISTENCY, VIA])
        .summary("Writes several keys. Each succeeds or fails independently.")
        .example("mput apple 1 banana 2 cherry 3")
        .build(|args| {
            let mut pairs = Vec::new();
            while let Some(key) = args.optional_bytes() {
                pairs.push((key, args.bytes()?));
            }
            Ok(Command::Data(DataCommand::PutMany { pairs, options: args.request() }))
        }),
    command(Data, "mget", Need::Data, Reads, &[KEY])
        .brief("read several keys")
        .repeats(1)
        .flags(&[CONSISTENCY, VIA])
        .summary("Reads several keys. Each succeeds or fails independently.")
        .example("mget apple banana cherry")
        .build(|args| {
            Ok(Command::Data(DataCommand::GetMany { keys: args.keys(), options: args.request() }))
        }),
    command(Data, "load", Need::Data, Writes, &[FILE])
        .brief("import keys from a file")
        .see_also(&["fill N", "clients"])
        .flags(LOAD_FLAGS)
        .summary(
            "Imports keys from a file: CSV, JSON Lines, or lines with a key, a tab and a value. \
             Writes nothing if a row is bad, or if a key has another value.",
        )
        .example("put apple 1; dump apples.csv; load apples.csv")
        .build(load),
    command(Data, "dump", Need::Data, Reads, &[FILE])
        .brief("export all keys to a file")
        .flags(&[FILE_FORMAT, CONSISTENCY, VIA])
        .summary(
            "Writes every key and its value to a new file that `load` can read, or with `-` to \
             standard output. Only kvsim's native format holds TTLs and binary data. Skips the \
             keys of `clients`, which begin with 'kvsim:client:'.",
        )
        .example("dump fruits.tsv")
        .build(dump),
    command(Data, "keys", Need::Data, Looks, &[optional("PREFIX*|NODE", ArgKind::NodeOrKey)])
        .brief("list all keys, those with a prefix, or those of a node")
        .on_engines(OMIT_ARGUMENT)
        .summary(
            "Lists all keys, those with a prefix (`keys user:*`), or those that one node holds. \
             The keys of `clients`, which begin with 'kvsim:client:', are only counted. `dump \
             -` prints the values too.",
        )
        .example("put apple 1; keys")
        .build(listings::keys),
    command(Data, "count", Need::Data, Looks, &[])
        .brief("count the keys")
        .summary("Counts the keys, and those of `clients` separately.")
        .build(|_| Ok(Command::Bulk(BulkCommand::Count))),
    command(Data, "clear", Need::Administration, Writes, &[])
        .brief("clear the screen, or delete all keys with `--data`")
        .flags(&[
            switch("--data", "deletes every key, after asking on a terminal"),
            switch("--yes", "does not ask first (required in scripts)"),
        ])
        .summary("Clears the screen. With `--data`, deletes every key instead.")
        .build(|args| {
            let confirmed = args.has("--yes");
            if args.has("--data") {
                return Ok(Command::Operator(OperatorCommand::ClearData { confirmed }));
            }
            if confirmed {
                return Err(args.bad_flag("--yes", "requires `--data`"));
            }
            args.effect = Looks;
            Ok(Command::Console(ConsoleCommand::ClearScreen))
        }),
    command(Ring, "addnode", Need::Administration, Writes, &[NEW_NODE])
        .brief("add a node, which takes over its share of the keys")
        .see_also(&["config nodes N", "plan"])
        .on_nodes("start a node in your shell with `kvsim node PORT --join HOST:PORT`")
        .on_engines("omit `--weight`, `--zone` and `--via`, which need a simulated cluster")
        .flags(&[
            WEIGHT,
            ZONE,
            option("--via", NAMED_NODE, "the node that it joins through, which must be up"),
        ])
        .summary(
            "Adds a node and copies its keys to it, while reads and writes continue. The result \
             compares the share of copies that moved with the ideal, which is the share that the \
             node should hold, given the weights and zones of all nodes.",
        )
        .example("addnode node4")
        .build(|args| {
            Ok(Command::Operator(OperatorCommand::AddNode {
                name: args.text()?,
                weight: args.weight(),
                zone: args.zone(),
                via: args.flag_text("--via"),
            }))
        }),
    command(Ring, "removenode", Need::Administration, Writes, &[NODE])
        .brief("remove a node, and hand its keys to the others")
        .see_also(&["kill ID", "config nodes N"])
        .on_engines("remove one node at a time")
        .repeats(1)
        .flags(&[switch("--force", "removes dead nodes, losing keys that only they hold")])
        .summary(
            "Hands a node's keys to their new owners, then removes the node. The ideal in the \
             result is the share of copies that the node should have held. To remove dead nodes, \
             use `--force`.",
        )
        .example("removenode node3")
        .build(|args| {
            let names = args.texts();
            let force = args.has("--force");
            if names.len() > 1 && !force {
                let problem = "is required to remove several nodes at once, which must all be down";
                return Err(args.bad_flag("--force", problem));
            }
            Ok(Command::Operator(OperatorCommand::RemoveNode { names, force }))
        }),
    command(Ring, "plan", Need::Administration, Looks, &[RING_CHANGE, NEW_NODE])
        .brief("show what adding or removing a node would move")
        .on_nodes("run `kvsim` in your shell to plan on a simulated cluster")
        .repeats(1)
        .flags(&[WEIGHT, ZONE])
        .summary(
            "Shows what adding or removing a node would move, without changing anything. A node's \
             status is joining, leaving, down or valid (it is up and stays). The columns \
             \"ring now\" and \"ring after\" give the share of the ring for which it is the \
             primary, and \"would hold\" the share of the keys of which it would hold a copy. \
             Several nodes get a row for each step instead, and a total.",
        )
        .example("fill 100; plan addnode node4")
        .build(build::plan),
    command(Ring, "repair", Need::Administration, Writes, &[])
        .brief("bring all replicas up to date")
        .see_also(&["heal", "config repair D"])
        .on_engines("use `heal` or `restart`, then `wait failover`")
        .flags(&[switch("--force", "appoints new voters if corrupt logs leave no leader")])
        .summary("Compares the replicas of all keys and makes them equal. The newest versions win.")
        .build(|args| {
            Ok(Command::Operator(OperatorCommand::Repair { force: args.has("--force") }))
        }),
    command(Look, "explain", Need::Time, Writes, &[OPERATION, OPTIONAL_KEY, OPTIONAL_VALUE])
        .brief("run a `put` or a `get`, and show its messages")
        .on_nodes("use `where KEY` to list the replicas, or run `kvsim` to see simulated messages")
        .flags(&[TTL, CONSISTENCY, VIA, IF, IF_ABSENT, IF_VERSION, VERBOSE])
        .summary(
            "Runs a `put`, `get` or `incr`, and shows when each message was sent and when it \
             arrived. Then it shows what the caches and logs did. For a `commit` it shows the \
             phases, and `--verbose` adds the messages.",
        )
        .example("explain put apple 1")
        .build(build::explain),
    command(Look, "nodes", Need::Inspection, Looks, &[])
        .brief("show the nodes, and what is wrong with them")
        .see_also(&["config nodes N"])
        .aliases(&["status"])
        .summary(
            "Lists each node's state and faults, what most of the others believe of it, and its \
             copies. A simulated node also shows the requests that it served as a replica in the \
             last second and, with a capacity, how busy it was and how many requests are waiting.",
        )
        .build(|_| Ok(Command::Inspect(InspectCommand::Nodes))),
    command(Look, "show", Need::Inspection, Looks, &[optional("NODE|KEY", ArgKind::NodeOrKey)])
        .brief("show where the data is")
        .on_engines(OMIT_ARGUMENT)
        .flags(&[switch("--key", "the argument is a key, even if a node has that name"), VERBOSE])
        .summary(
            "Draws a bar for each node, with the copies that it holds. A copy is primary if the \
             node is the key's first replica. `show NODE` lists a node's keys. `show KEY` shows \
             what each replica holds and, unlike `get`, repairs nothing.",
        )
        .example("put apple red; show apple")
        .build(|args| {
            let is_key = args.has("--key");
            let verbose = args.has(VERBOSE.name);
            match args.optional_bytes() {
                Some(name) => {
                    Ok(Command::Inspect(InspectCommand::ShowNamed { name, is_key, verbose }))
                }
                None if is_key => Err(args.missing("KEY")),
                None => Ok(Command::Inspect(InspectCommand::Show)),
            }
        }),
    command(Look, "stats", Need::Inspection, Looks, &[])
        .brief("show operation, cache and log statistics")
        .see_also(&["metrics"])
        .summary("Shows how many operations succeeded, and each node's cache and log.")
        .build(|_| Ok(Command::Inspect(InspectCommand::Stats))),
    command(Look, "log", Need::Time, Looks, &[NAMED_NODE, OPTIONAL_COUNT])
        .brief("show the last writes in a node's write-ahead log")
        .on_nodes(INSIDE_NODES)
        .flags(&[switch(
            "--all",
            "also lists internal records, such as votes and ring changes (the last 5,000 by \
             default)",
        )])
        .summary(
            "Shows the last writes in a node's log (10 by default), and marks those that are \
             obsolete, not synced, or lost in its last crash. The node may be down. `help` \
             explains each word in the output, as in `help obsolete`.",
        )
        .example("put apple red; log node2")
        .build(listings::log),
    command(Look, "cache", Need::Time, Looks, &[NAMED_NODE, OPTIONAL_COUNT])
        .brief("show a node's cache, and what it evicts next")
        .see_also(&["config cache-entries N"])
        .on_nodes(INSIDE_NODES)
        .summary(
            "Lists a node's cached values, the most recently used first (10 by default). If the \
             cache is full, it names the one that will be evicted next. A `get` caches a value at \
             the key's primary, and `show NODE` lists the keys for which a node is the primary.",
        )
        .example("fill 2; mget key1 key2 key1; cache node1")
        .build(|args| {
            Ok(Command::Simulator(SimulatorCommand::Cache {
                name: args.text()?,
                limit: args.optional(count).unwrap_or(10),
            }))
        }),
    command(Look, "where", Need::Inspection, Looks, &[KEY])
        .brief("name the replicas of a key")
        .flags(&[VERBOSE])
        .summary(
            "Names the replicas of a key, whether or not it has a value. The first is its primary.",
        )
        .example("where apple")
        .build(|args| {
            Ok(Command::Inspect(InspectCommand::Where {
                key: args.bytes()?,
                verbose: args.has(VERBOSE.name),
            }))
        }),
    command(Look, "ring", Need::Inspection, Looks, &[OPTIONAL_KEY])
        .brief("draw the hash ring")
        .flags(&[
            switch("--tokens", "lists the position of every virtual node, with its replicas"),
            VERBOSE,
        ])
        .summary(
            "Draws the hash ring as a circle. Each mark shows the node that owns that point, even \
             if it is down, and a short arc may have no mark. A line magnifies the stretch from \
             the key (*) to its last replica, with a mark for each virtual node. Without KEY, it \
             uses the key that you last read or wrote.",
        )
        .example("ring apple")
        .build(|args| {
            let tokens = args.has("--tokens");
            let verbose = args.has(VERBOSE.name);
            Ok(Command::Inspect(InspectCommand::Ring {
                key: args.optional_bytes(),
                tokens,
                verbose,
            }))
        }),
    command(Look, "balance", Need::Inspection, Looks, &[])
        .brief("show how evenly keys spread over the nodes")
        .on_nodes("use `show`, or run `kvsim balance` in your shell")
        .flags(BALANCE_FLAGS)
        .summary(
            "Shows how evenly the keys would spread with different numbers of virtual nodes, and \
             with hash mod N. A bar is a node's load, which is its copies divided by its fair \
             share. The spread is the standard deviation of the loads. The cluster does not \
             change.",
        )
        .build(build::balance),
    command(Look, "members", Need::Inspection, Looks, &[])
        .brief("show each node's view of the cluster")
        .flags(&[AS])
        .summary(
            "Shows which nodes are believed to be up, suspect or down. Phi grows while a node is \
             silent, and at 8 the node is suspected.",
        )
        .example("kill node2; advance 5s; members")
        .build(|args| {
            Ok(Command::Inspect(InspectCommand::Members { seen_by: args.flag_text("--as") }))
        }),
    command(Look, "leader", Need::Inspection, Looks, &[])
        .brief("show the elected leader")
        .summary("Shows the leader, its term and the voters, or why there is no leader.")
        .build(|_| Ok(Command::Inspect(InspectCommand::Leader))),
    command(Look, "metrics", Need::Inspection, Looks, &[])
        .brief("show latencies, messages, hints and repairs")
        .summary(
            "Shows how long operations took, and counts messages, hints and repairs. The latencies \
             are those of successful operations, measured at the coordinator. Real nodes count \
             from the time they started.",
        )
        .build(|_| Ok(Command::Inspect(InspectCommand::Metrics))),
    command(Look, "events", Need::Time, Looks, &[OPTIONAL_COUNT])
        .brief("list the latest events")
        .on_nodes("use `metrics` for counters, or run `kvsim` to see simulated events")
        .flags(&[
            option("--node", NODE, "shows only the events of this node"),
            option("--kind", required("K", ArgKind::EventKind), EVENT_KINDS_NAMED),
        ])
        .summary("Shows the latest events (20 by default).")
        .example("put apple 1; events")
        .build(|args| {
            let name = args.flag_text("--node");
            let kind = args.flag_text("--kind");
            Ok(Command::Simulator(SimulatorCommand::Events {
                limit: args.optional(count).unwrap_or(20),
                name,
                kind,
            }))
        }),
    command(Look, "check", Need::Time, Looks, &[])
        .brief("check that no invariant is violated")
        .on_nodes("use `repair` to compare the replicas, or run `kvsim` to check a simulation")
        .flags(&[
            switch(
                "--all",
                "lists each invariant with its number of checks, and those not checked here",
            ),
            switch(
                "--history",
                "instead stops simulated clients, reads every key again, and checks what the \
                 clients saw for lost writes, stale reads and linearizability",
            ),
        ])
        .summary(
            "Checks the ring, the logs, the caches, the replicas and every acknowledged write. \
             Also counts the conflicts, lost writes and stale reads so far, which violate no \
             invariant. It cannot see lost updates (`help update`). On a real engine it always \
             checks the history.",
        )
        .build(|args| {
            let lists_all = args.has("--all");
            if !args.has("--history") {
                return Ok(Command::Simulator(SimulatorCommand::Check { lists_all }));
            }
            if lists_all {
                return Err(args.bad_flag("--all", "cannot be used with `--history`"));
            }
            Ok(Command::CheckHistory)
        }),
    command(Break, "kill", Need::Faults, Writes, &[optional("ID", ArgKind::Nodes)])
        .brief("crash a node")
        .see_also(&["pause ID", "partition ID"])
        .on_nodes("kill the node's process with `kill -9 PID` in your shell")
        .flags(KILL_FLAGS)
        .summary(
            "Kills a node's process. Its log stays on disk. `--power-loss` deletes writes that \
             the simulated node has not synced, also in a data directory. The node cannot know \
             afterwards whether it has lost any.",
        )
        .example("kill node2")
        .build(build::kill),
    command(Break, "restart", Need::Administration, Writes, &[NODES])
        .brief("start a node again from its log")
        .on_nodes("start the node again with `kvsim node PORT` in your shell")
        .summary(
            "Starts a killed node again. It recovers from its log, which also has its ring \
             changes and votes.",
        )
        .example("kill node2; restart node2")
        .build(|args| Ok(Command::Operator(OperatorCommand::Restart { words: args.nodes() }))),
    command(Break, "pause", Need::Faults, Writes, &[NODES])
        .brief("freeze a node")
        .on_nodes("stop the node's process with `kill -STOP PID` in your shell")
        .summary(
            "Stops a node's process without killing it. Up to 10,000 messages wait for it until \
             `resume`.",
        )
        .example("pause node2")
        .build(|args| args.on_nodes(|_| Ok(NodeFault::Pause))),
    command(Break, "resume", Need::Faults, Writes, &[NODES])
        .brief("resume a paused node")
        .on_nodes("continue the node's process with `kill -CONT PID` in your shell")
        .summary(
            "Resumes a paused node. It first handles the messages that arrived during the pause.",
        )
        .example("pause node2; resume node2")
        .build(|args| args.on_nodes(|_| Ok(NodeFault::Resume))),
    command(Break, "partition", Need::Faults, Writes, &[required("A,B [| C]", ArgKind::Sides)])
        .brief("cut the network between nodes")
        .on_nodes(OWN_NETWORK)
        .repeats(1)
        .summary(
            "Cuts nodes off from all others, even those added later. `node1,node2 | node3` drops \
             the messages between these sides, and a node on neither can talk to both. `node1 -> \
             node2` drops them in one direction. Several partitions can be active at once. \
             `zone:Z` stands for the nodes that are in a zone now.",
        )
        .example("partition node1")
        .build(|args| {
            // Join the words first, because spaces may surround `,` and `|`.
            let typed = args.texts().join(" ").into_bytes();
            let (sides, is_one_way) = units::sides(&escape::escaped(&typed))
                .ok_or_else(|| args.invalid(&typed, ArgKind::Sides))?;
            Ok(Command::Fault(FaultCommand::Partition { sides, is_one_way }))
        }),
    command(Break, "heal", Need::Faults, Writes, &[HEAL_SCOPE])
        .on_nodes(OWN_NETWORK)
        .brief("end the faults")
        .see_also(&["restart ID"])
        .summary("Ends all faults, or only network, disk or clock faults, and lists them.")
        .example("partition node1; heal")
        .build(|args| {
            let scope = args.optional(HealScope::from_name);
            Ok(Command::Fault(FaultCommand::Heal { scope: scope.unwrap_or(HealScope::All) }))
        }),
    command(Break, "drop", Need::Faults, Writes, &[PERCENT])
        .brief("drop some messages")
        .see_also(&["partition ID", "del KEY"])
        .summary("Drops this share of the messages between nodes. `drop 0%` ends the fault.")
        .example("drop 5%")
        .build(|args| {
            Ok(Command::Fault(FaultCommand::Drop { percent: args.value(units::percent)? }))
        }),
    command(Break, "duplicate", Need::Faults, Writes, &[PERCENT])
        .brief("deliver some messages twice")
        .summary("Delivers this share of the messages twice. `duplicate 0%` ends the fault.")
        .example("duplicate 1%")
        .build(|args| {
            Ok(Command::Fault(FaultCommand::Duplicate { percent: args.value(units::percent)? }))
        }),
    command(Break, "latency", Need::Faults, Writes, &[required("SPEC", ArgKind::Latency)])
        .brief("set the delay of messages")
        .see_also(&["slow ID Nx"])
        .summary(
            "Sets how long messages take. SPEC is a duration, or a distribution in milliseconds: \
             `uniform:FROM,TO`, `exp:RATE`, `pareto:XM,ALPHA`, `mix:P%PART+P%PART` or `file:PATH`.",
        )
        .example("latency 20ms")
        .build(|args| Ok(Command::Fault(FaultCommand::Latency { spec: args.text()? }))),
    command(Break, "slow", Need::Faults, Writes, &[NODES, required("Nx", ArgKind::Factor)])
        .brief("slow a node down")
        .see_also(&["latency D", "config capacity N"])
        .on_nodes(CLOCKS_AND_DISKS)
        .summary(
            "Makes a node's network and disk slower by this factor. If nodes have a capacity, it \
             also serves requests more slowly. A factor of `1x` ends the fault.",
        )
        .example("slow node2 10x")
        .build(|args| {
            args.on_nodes(|args| Ok(NodeFault::Slow { factor: args.value(units::factor)? }))
        }),
    command(Break, "skew", Need::Faults, Writes, &[NODES, required("+D", ArgKind::Offset)])
        .brief("set a node's clock ahead or behind")
        .see_also(&["clients --zipf S"])
        .on_nodes(CLOCKS_AND_DISKS)
        .summary(
            "Sets a node's clock ahead (`+400ms`) or behind (`-400ms`), and `0s` ends the fault. \
             Skew can make a write lose to an earlier one. But once a coordinator sees a timestamp \
             over 500 ms ahead of its clock, it retries such writes with a higher timestamp. \
             Cassandra has no such rule, and loses them at any skew.",
        )
        .example("skew node1 +400ms")
        .build(|args| args.on_nodes(|args| Ok(NodeFault::Skew { us: args.value(units::offset)? }))),
    command(Break, "disk", Need::Faults, Writes, &[NODES, DISK_STATE])
        .brief("fill, slow down or break a node's disk")
        .on_nodes(CLOCKS_AND_DISKS)
        .summary(
            "Injects a fault into a node's disk. A `full` disk makes the node read-only, a `slow` \
             one is 100 times slower, and a `failing` one stops the node at its next sync. `ok` \
             ends the fault, but a node that has stopped needs a `restart`.",
        )
        .example("disk node1 slow")
        .build(|args| {
            // The word is already validated, so `None` means `ok`.
            args.on_nodes(|args| Ok(NodeFault::Disk { fault: args.optional(DiskFault::from_name) }))
        }),
    command(Time, "advance", Need::Time, Waits, &[required("D", ArgKind::Duration)])
        .brief("let virtual time pass")
        .summary(
            "Lets virtual time pass, and summarises what the nodes did on their own: failure \
             detection, elections, hinted handoff and repair. `events` lists the details. If \
             clients run, a line says what they saw. Their errors include writes that timed out, \
             and their rate counts only the time in which they sent requests. On a real engine \
             it just waits.",
        )
        .example("advance 5s")
        .build(|args| {
            Ok(Command::Simulator(SimulatorCommand::Advance {
                duration: args.value(units::duration)?,
            }))
        }),
    command(Time, "watch", Need::Session, Waits, &[optional("COMMAND", ArgKind::Look)])
        .brief("let time run, and redraw `nodes` until Ctrl-C")
        .summary(
            "Lets time run at the speed of the wall clock until Ctrl-C. Twice a second it redraws \
             `nodes`, what the clients saw and the latest events, or else a COMMAND that only \
             looks, as in `watch stats`. It needs a terminal. For `back` and `save` it counts as \
             one `advance`. On real nodes it just polls.",
        )
        .example("clients; watch")
        .build(|args| Ok(Command::Console(ConsoleCommand::Watch { line: args.optional_text() }))),
    command(Time, "wait", Need::Time, Waits, &[required("failover", ArgKind::Failover)])
        .brief("wait until a failed node is replaced")
        .see_also(&["advance D"])
        .summary(
            "On a real engine, waits until the nodes that are up agree on a leader, or on \
             primaries, that they can reach. A simulated cluster needs no failover, so 10 s of \
             virtual time pass instead. A script can name a node by its role: `@leader`, \
             `@primary:KEY`, `@replica:KEY`, or `@last` for the node of the last `kill`, `pause` \
             or `partition`.",
        )
        .example("kill node1; wait failover")
        .build(|_| Ok(Command::Simulator(SimulatorCommand::WaitFailover))),
    command(Time, "step", Need::Time, Waits, &[OPTIONAL_COUNT])
        .brief("advance to the next event")
        .on_engines(REAL_TIME)
        .summary("Runs the next event, or the next N. Advances virtual time by at most 10 seconds.")
        .build(|args| {
            Ok(Command::Simulator(SimulatorCommand::Step {
                count: args.optional(whole_number).unwrap_or(1),
            }))
        }),
    command(Time, "back", Need::Session, Waits, &[OPTIONAL_COUNT])
        .brief("undo the last change")
        .see_also(&["goto TIME"])
        .on_nodes("run `kvsim` in your shell for a simulated cluster, which can undo")
        .on_engines(REAL_TIME)
        .aliases(&["undo"])
        .summary(
            "Undoes the last command that changed something, or the last N, by replaying the \
             session up to that point. `redo` brings them back. Files that you dumped or saved \
             stay.",
        )
        .example("removenode node3; back")
        .build(|args| {
            Ok(Command::Journal(JournalCommand::Back { count: args.optional(count).unwrap_or(1) }))
        }),
    command(Time, "redo", Need::Session, Waits, &[OPTIONAL_COUNT])
        .brief("restore what `back` or `goto` undid")
        .on_nodes("run `kvsim` in your shell for a simulated cluster, which can undo")
        .on_engines(REAL_TIME)
        .summary(
            "Replays everything that `back` or `goto` undid, or the next N changes. The undone \
             commands are discarded by `exit` and by any new change, including `advance` and \
             `step`, but not by reads.",
        )
        .example("put apple red; back; redo")
        .build(|args| Ok(Command::Journal(JournalCommand::Redo { count: args.optional(count) }))),
    command(Time, "goto", Need::Time, Waits, &[required("TIME", ArgKind::Duration)])
        .brief("go forward or back to a point in time")
        .on_engines(REAL_TIME)
        .summary(
            "Goes forward or back to a point in virtual time, even inside a request. Going back \
             undoes the later commands, and `redo` brings them back. `goto 0` returns to the start \
             of the session. `clock` shows the time, which continues when you reopen a data \
             directory.",
        )
        .example("advance 5s; goto 2s")
        .build(|args| {
            Ok(Command::Simulator(SimulatorCommand::GoTo { time: args.value(units::time)? }))
        }),
    command(Time, "clients", Need::Time, Writes, &[optional("N|stop", ArgKind::Clients)])
        .brief("start clients that read and write in the background")
        .see_also(&["clients --rate R"])
        .on_nodes("run `kvsim --engine kvsim`, which starts its own nodes")
        .flags(CLIENTS_FLAGS)
        .summary(
            "Starts clients that read and write while time passes, until `clients stop` or the \
             next `clients`. They send 100 requests per second. With N, that many clients each \
             wait for a response and then send the next request, which is slower to simulate. \
             Each `advance` says what the clients saw, and a report follows at their end. It \
             shows the latency of successful requests at the client (with `--rate`, from their \
             arrival), and 99% of them took at most p99. A simulated cluster also counts stale \
             reads. Its clients send at most 100,000 requests per second, and its nodes never get \
             busy until you set a capacity, as with `config capacity 1000`. A real engine needs \
             `--for`. If kvsim started it, 1 write in 8 goes to a key that is written only once \
             and 1 in 16 is an `incr`, so that `check` can count lost writes. See also `kvsim \
             guide load`.",
        )
        .example("clients; advance 5s; clients stop")
        .build(build::clients),
    command(Ring, "config", Need::Time, Writes, &[SETTING, OPTIONAL_VALUE])
        .brief("show or change a setting")
        .see_also(&["sweep NAME VALUE .."])
        .flags(&[switch("--yes", "replays the session in a data directory without asking")])
        .on_nodes("start each node with the flag, as in `kvsim node PORT --cache-entries 100`")
        .on_engines(
            "start kvsim with `--timeout D`, or with `--set NAME=VALUE` for a setting of the store",
        )
        .summary(
            "Lists the settings, or changes one on all nodes. Each takes the same values as its \
             command-line flag. To change `nodes`, `zones`, `replicas`, `vnodes`, `seed`, `phi`, \
             `hints` or `repair`, kvsim replays the session on a new cluster, and compares the \
             results, the anomalies and the clients. In a data directory, that works only in the \
             session that created it. A data directory stores `sync` and `cache-entries` for \
             later sessions.",
        )
        .example("config sync always")
        .build(build::config),
    command(Time, "sweep", Need::Session, Looks, &[required("NAME", ArgKind::Setting), VALUE])
        .brief("replay this session with several values of a setting")
        .repeats(1)
        .flags(SWEEP_FLAGS)
        .on_nodes(USE_SIMULATOR)
        .summary(
            "Replays this session in memory for each value of a setting, with several seeds, and \
             leaves it unchanged. Shows the mean with its confidence interval, as a table and a \
             plot, which `save plot.svg` then draws. In your shell, `kvsim sweep` does the same \
             for a script, and can also vary its numbers, such as the clients' rate.",
        )
        .example("clients; kill node1; advance 1s; sweep write 1 2 3")
        .build(build::sweep),
    command(Time, "clock", Need::Time, Looks, &[])
        .brief("show the virtual time")
        .see_also(&["skew ID +D"])
        .on_engines(REAL_TIME)
        .summary(
            "Shows the virtual time and a hash of all events. The same commands and seed always \
             give the same hash. In a log, a clock record saves the time for the next session.",
        )
        .build(|_| Ok(Command::Simulator(SimulatorCommand::Clock))),
    command(Data, "consistency", Need::Administration, Writes, &[optional("L", ArgKind::Level)])
        .brief("set how many replicas must respond")
        .flags(&[
            option("--read", LEVEL, "for reads only"),
            option("--write", LEVEL, "for writes and deletes only"),
        ])
        .summary(
            "Shows or sets how many replicas must respond to a read or a write: a number, `quorum` \
             or `all`. `strong` means `quorum`, and `eventual` means 1.",
        )
        .example("consistency one")
        .build(|args| {
            let both = args.optional(units::level);
            let read = args.flag("--read", units::level).or(both);
            let write = args.flag("--write", units::level).or(both);
            if read.is_none() && write.is_none() {
                args.effect = Looks;
            }
            Ok(Command::Operator(OperatorCommand::Consistency { read, write }))
        }),
    command(Session, "timing", Need::Session, Looks, &[required("on|off", ArgKind::Switch)])
        .brief("time each command")
        .summary(
            "Turns timing on or off. While it is on, each command prints how long it took by the \
             wall clock.",
        )
        .example("timing on")
        .build(|args| Ok(Command::Console(ConsoleCommand::Timing { on: args.text()? == "on" }))),
    command(Session, "history", Need::Session, Looks, &[OPTIONAL_COUNT])
        .brief("list the lines that you typed")
        .summary("Shows the most recently typed lines (20 by default).")
        .build(|args| {
            Ok(Command::Console(ConsoleCommand::History {
                limit: args.optional(count).unwrap_or(20),
            }))
        }),
    command(Learn, "benchmark", Need::Session, Looks, &[optional("OPS", ArgKind::Count)])
        .brief("measure the speed on this machine")
        .see_also(&["clients"])
        .on_nodes("run `kvsim benchmark` in your shell")
        .summary(
            "Measures write, read and mixed workloads on a separate cluster with this session's \
             settings, for one second or OPS operations each. On a real engine it measures that \
             cluster, using temporary keys. Min and max are the slowest and the fastest round of \
             100 ms.",
        )
        .example("benchmark 2000")
        .build(|args| {
            Ok(Command::Console(ConsoleCommand::Benchmark { ops: args.optional(whole_number) }))
        }),
    command(Learn, "demo", Need::Session, Looks, &[OPTIONAL_COUNT])
        .brief("watch a short tour")
        .on_nodes(USE_SIMULATOR)
        .summary("Shows a tour in 10 chapters, or only chapter N, on a separate cluster.")
        .example("demo 1")
        .build(|args| {
            Ok(Command::Nested(NestedCommand::Demo { chapter: args.optional(whole_number) }))
        }),
    command(Learn, "lesson", Need::Session, Looks, &[optional("N|FILE", ArgKind::Lesson)])
        .brief("learn with questions and exercises")
        .on_nodes(USE_SIMULATOR)
        .summary(
            "Lists the lessons, or starts one on a separate cluster. In a lesson you can also type \
             `hint`, `again`, `solution`, `next` and `leave`.",
        )
        .example("lesson 1")
        .build(|args| Ok(Command::Nested(NestedCommand::Lesson { name: args.optional_text() }))),
    command(Session, "save", Need::Session, Looks, &[FILE])
        .brief("save the session as a page, SVG or script")
        .on_nodes("open the address of a node in a browser to see the cluster")
        .flags(&[switch("--yes", "overwrites the file without asking")])
        .summary(
            "Saves the session in the format that the extension selects: `.html` for a replay \
             page, `.kvsim` for a script (in a lesson, your answers), and \
             `.edn` or `.jsonl` for the history of what the \
             clients saw. `.svg` saves a picture of the last `addnode`, `removenode`, `where`, \
             `ring`, `show`, `balance`, `plan`, `explain` or plot.",
        )
        .example("put apple red; save apple.html")
        .build(|args| {
            Ok(Command::Console(ConsoleCommand::Save {
                path: args.text()?.into(),
                confirmed: args.has("--yes"),
            }))
        }),
    command(Session, "reset", Need::Session, Writes, &[])
        .brief("start again with a new cluster")
        .see_also(&["config nodes N", "clear --data"])
        .on_nodes("use `clear --data` to delete every key")
        .flags(&[switch(
            "--yes",
            "does not ask first (a script on a data directory needs this and `kvsim --trust`)",
        )])
        .summary(
            "Deletes the cluster with its keys, nodes and stored settings, and starts a new one. \
             It cannot be undone.",
        )
        .example("reset")
        .build(|args| Ok(Command::Journal(JournalCommand::Reset { confirmed: args.has("--yes") }))),
    command(Session, "source", Need::Session, Looks, &[FILE])
        .brief("run a script")
        .summary("Runs the commands of a script on this cluster.")
        .example("put apple red; save apple.kvsim; source apple.kvsim")
        .build(|args| Ok(Command::Nested(NestedCommand::Source { path: args.text()?.into() }))),
    command(Learn, "help", Need::Session, Looks, &[optional("WORD", ArgKind::Command)])
        .brief("explain a word, or search the help for it")
        .aliases(&["?"])
        .summary(
            "Lists the basic commands, or explains a command, flag, setting, measure or term. For \
             any other word it lists the best matches. `help all` lists every command and term.",
        )
        .example("help quorum")
        .build(|args| Ok(Command::Help { words: args.optional_text().unwrap_or_default() })),
    command(Session, "exit", Need::Session, Looks, &[])
        .brief("leave kvsim")
        .aliases(&["quit"])
        .summary("Finishes in-flight work, syncs the logs and exits. So does Ctrl-D.")
        .build(|_| Ok(Command::Console(ConsoleCommand::Exit))),
];

/// Starts a specification, which must be completed with `build`. By default the example is the bare
/// name.
const fn command(
    group: HelpGroup,
    name: &'static str,
    need: Need,
    effect: Effect,
    arguments: &'static [Argument],
) -> Spec {
    Spec {
        name,
        aliases: &[],
        group,
        need,
        effect,
        on_nodes: None,
        on_engines: None,
        arguments,
        repeats: 0,
        flags: &[],
        brief: "",
        summary: "",
        example: name,
        see_also: &[],
        build: |args| unreachable!("the row of {} has no `build`", args.spec.name),
    }
}

impl Spec {
    const fn brief(self, brief: &'static str) -> Spec {
        Spec { brief, ..self }
    }

    const fn repeats(self, repeats: usize) -> Spec {
        Spec { repeats, ..self }
    }

    const fn aliases(self, aliases: &'static [&'static str]) -> Spec {
        Spec { aliases, ..self }
    }

    const fn flags(self, flags: &'static [Flag]) -> Spec {
        Spec { flags, ..self }
    }

    const fn on_nodes(self, hint: &'static str) -> Spec {
        Spec { on_nodes: Some(hint), ..self }
    }

    const fn on_engines(self, hint: &'static str) -> Spec {
        Spec { on_engines: Some(hint), ..self }
    }

    const fn summary(self, summary: &'static str) -> Spec {
        Spec { summary, ..self }
    }

    const fn example(self, example: &'static str) -> Spec {
        Spec { example, ..self }
    }

    const fn see_also(self, see_also: &'static [&'static str]) -> Spec {
        Spec { see_also, ..self }
    }

    const fn build(self, build: fn(&mut Args) -> Result<Command, UsageError>) -> Spec {
        Spec { build, ..self }
    }
}

const OWN_NETWORK: &str = "run `kvsim --engine kvsim`, which starts real nodes that it can \
                           partition, or `kvsim` for a simulated cluster";
const CLOCKS_AND_DISKS: &str =
    "run `kvsim` in your shell to inject faults into simulated clocks and disks";
const INSIDE_NODES: &str =
    "use `stats` for the counters, or run `kvsim` to look inside a simulated node";
const OMIT_ARGUMENT: &str = "omit the argument, or use `where KEY` and `get KEY --via NODE`";
const REAL_TIME: &str = "real nodes run in real time, so use `advance D` to wait";
