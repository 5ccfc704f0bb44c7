//! The table of all commands. Within a group, `help all` lists them in this order.
//!
//! Each row starts with the help group, the name, the required capability, and the effect on the cluster.

use kvsim_core::types::{KeyChange, MAX_COPIES, MAX_NODES};
use kvsim_sim::api::balance::BalanceOptions;
use kvsim_sim::api::{
    ClientsOptions, DiskFault, HealScope, KeyAction, KillStage, Load, OperationKind, Setting, SettingName, Ycsb,
};

use super::Effect::{self, Looks, Reads, Waits, Writes};
use super::HelpGroup::{self, Break, Data, Learn, Look, Ring, Session, Time};
use super::files::{dump, load};
use super::listings;
use super::{
    ArgKind, Args, Argument, BulkCommand, Command, DataCommand, FaultCommand, Flag, HelpSubject, InspectCommand, Need,
    OperatorCommand, SessionCommand, Spec, TimeCommand, TransactionCommand, USE_SIMULATOR, find, level,
};
use crate::command::units::{self, whole_number};
use crate::command::{UsageError, escape, settings};

/// All commands.
pub static SPECS: &[Spec] = &[
    command(Data, "put", Need::Data, Writes, "write a key", &[KEY, VALUE])
        .aliases(&["set"])
        .flags(&[TTL, CONSISTENCY, VIA, IF, IF_ABSENT, IF_VERSION])
        .summary("Writes a value to the key's replicas. Waits until enough of them have stored it: by default a quorum, 2 of 3. The output begins with the first replica that has stored it, in brackets.")
        .example("put apple 1")
        .build(|args| {
            let key = args.bytes()?;
            let value = args.bytes()?;
            args.write(key, Some(value))
        }),
    command(Data, "get", Need::Data, Reads, "read a key", &[KEY])
        .flags(&[switch("-q", "prints only the value"), CONSISTENCY, VIA])
        .summary("Reads a key from its replicas: by default from a quorum, 2 of 3. Prints the newest value, or (nil) if there is none.")
        .example("get apple")
        .build(|args| Ok(Command::Data(DataCommand::Get { key: args.bytes()?, quiet: args.has("-q"), options: args.request() }))),
    command(Data, "del", Need::Data, Writes, "delete a key", &[KEY])
        .aliases(&["remove"])
        .flags(&[CONSISTENCY, VIA, IF, IF_VERSION])
        .summary("Deletes a key, by writing a tombstone to its replicas.")
        .example("del apple")
        .build(|args| {
            let key = args.bytes()?;
            args.write(key, None)
        }),
    command(Data, "incr", Need::Data, Writes, "atomically add to a number", &[KEY, optional("N", ArgKind::Integer)])
        .flags(&[CONSISTENCY, VIA])
        .summary("Adds N, or 1, to the number that a key holds, and prints the sum. A key without a value counts as 0. No other write comes between the read and the write: see help cas.")
        .example("incr visits")
        .build(|args| {
            let key = args.bytes()?;
            let change = KeyChange::Increment(args.optional(|text| text.parse().ok()).unwrap_or(1));
            Ok(Command::Data(DataCommand::Change { key, change, options: args.request() }))
        }),
    command(Data, "begin", Need::Transactions, Writes, "begin a transaction over several keys", &[TRANSACTION])
        .summary("Begins a transaction. Later reads and writes belong to it, and its writes take effect together at commit, or not at all. Several transactions can be open at once: see switch.")
        .example("begin")
        .build(|args| Ok(Command::Transaction(TransactionCommand::Begin { name: args.optional_text() }))),
    command(Data, "commit", Need::Transactions, Writes, "commit a transaction; fails if a key that it read has changed", &[TRANSACTION])
        .flags(&[CONSISTENCY, VIA])
        .summary("Atomically applies the writes of the current transaction, or of NAME. If a key that it read has changed, it writes nothing. Either way the transaction ends. After KV-E202, commit NAME sends the same commit again.")
        .example("begin; mput a 1 b 2; commit")
        .build(|args| Ok(Command::Transaction(TransactionCommand::Commit { name: args.optional_text(), options: args.request() }))),
    command(Data, "abort", Need::Transactions, Writes, "discard a transaction's writes", &[TRANSACTION])
        .aliases(&["rollback"])
        .summary("Ends the current transaction, or NAME, and writes nothing.")
        .example("begin; put a 1; abort")
        .build(|args| Ok(Command::Transaction(TransactionCommand::Abort { name: args.optional_text() }))),
    command(Data, "switch", Need::Transactions, Writes, "switch to another open transaction, or to none", &[TRANSACTION])
        .summary("Makes NAME the current transaction, so that you can interleave several. Without NAME, the commands that follow belong to none; the transactions stay open.")
        .example("begin t1; get a; begin t2; put a 2; commit; switch t1")
        .build(|args| Ok(Command::Transaction(TransactionCommand::Switch { name: args.optional_text() }))),
    command(Data, "fill", Need::Data, Writes, "write N keys, to have data to look at", &[required("N", ArgKind::Count)])
        .flags(&[CONSISTENCY, VIA])
        .summary("Writes the keys key1 to keyN with the values value1 to valueN. N is at most 1,000,000.")
        .example("fill 1000")
        .build(|args| Ok(Command::Bulk(BulkCommand::Fill { keys: args.value(count)?, options: args.request() }))),
    command(Data, "exists", Need::Data, Reads, "check whether a key has a value", &[KEY])
        .flags(&[CONSISTENCY, VIA])
        .summary("Prints true if a key has a value, otherwise false.")
        .example("exists apple")
        .build(|args| Ok(Command::Data(DataCommand::Exists { key: args.bytes()?, options: args.request() }))),
    command(Data, "mput", Need::Data, Writes, "write several keys", &[KEY, VALUE])
        .repeats(2)
        .flags(&[TTL, CONSISTENCY, VIA])
        .summary("Writes several keys, one after the other. Each succeeds or fails independently.")
        .example("mput apple 1 banana 2 cherry 3")
        .build(|args| {
            let pairs = std::iter::from_fn(|| args.optional_bytes().zip(args.optional_bytes())).collect();
            Ok(Command::Data(DataCommand::PutMany { pairs, options: args.request() }))
        }),
    command(Data, "mget", Need::Data, Reads, "read several keys", &[KEY])
        .repeats(1)
        .flags(&[CONSISTENCY, VIA])
        .summary("Reads several keys, one after the other. Each succeeds or fails independently.")
        .example("mget apple banana cherry")
        .build(|args| {
            let keys = std::iter::from_fn(|| args.optional_bytes()).collect();
            Ok(Command::Data(DataCommand::GetMany { keys, options: args.request() }))
        }),
    command(Data, "load", Need::Data, Writes, "import keys from a file", &[FILE])
        .flags(&[
            FILE_FORMAT,
            option("--key", COLUMN, "the column or JSON field of the key (the first column, or the field key)"),
            option("--value", COLUMN, "the column or field of the value (the other column, the row as JSON, or the field value)"),
            switch("--no-header", "the first row is data too; the columns are 1, 2 and so on"),
            switch("--overwrite", "with kvsim --connect: also replaces the values of keys that exist"),
            CONSISTENCY,
            VIA,
        ])
        .summary("Imports keys from a file: CSV, JSON Lines, or lines with a key, a tab and a value. Stops at the first record that fails.")
        .example("put apple 1; dump apples.csv; load apples.csv")
        .build(load),
    command(Data, "dump", Need::Data, Reads, "export all keys to a file", &[FILE])
        .flags(&[FILE_FORMAT, CONSISTENCY, VIA])
        .summary("Writes every key with its value to a new file that load reads. Only kvsim's native format holds TTLs and binary data.")
        .example("dump fruits.tsv")
        .build(dump),
    command(Data, "keys", Need::Data, Looks, "list all keys, or those of one node", &[optional("NODE", ArgKind::Node)])
        .on_engines(OMIT_ARGUMENT)
        .summary("Lists all keys, or those that one node holds.")
        .example("keys node1")
        .build(listings::keys),
    command(Data, "count", Need::Data, Looks, "count the keys", &[])
        .summary("Counts the keys.")
        .build(|_| Ok(Command::Bulk(BulkCommand::Count))),
    command(Data, "clear", Need::Administration, Writes, "clear the screen; with --data, delete all keys", &[])
        .flags(&[
            switch("--data", "deletes every key; asks first on a terminal"),
            switch("--yes", "does not ask; needed in scripts"),
        ])
        .summary("Clears the screen. With --data, deletes every key.")
        .build(|args| match (args.has("--data"), args.has("--yes")) {
            (true, confirmed) => Ok(Command::Operator(OperatorCommand::ClearData { confirmed })),
            (false, false) => {
                args.effect = Looks;
                Ok(Command::Session(SessionCommand::ClearScreen))
            }
            (false, true) => Err(args.bad_flag("--yes", "requires --data")),
        }),
    command(Ring, "addnode", Need::Administration, Writes, "add a node; it takes over its share of the keys", &[required("ID", ArgKind::NewNode)])
        .on_nodes("start one: kvsim node PORT --join HOST:PORT")
        .on_engines("omit --weight and --via: only the simulated cluster has them")
        .flags(&[WEIGHT, option("--via", NAMED_NODE, "the node that it joins through, which must be up")])
        .summary("Adds a node and copies to it the keys that it now owns. Reads and writes continue.")
        .example("addnode node4")
        .build(|args| Ok(Command::Operator(OperatorCommand::AddNode { id: args.text()?, weight: args.weight(), via: args.flag_text("--via") }))),
    command(Ring, "removenode", Need::Administration, Writes, "remove a node; the others take over its keys", &[NODE])
        .on_engines("remove one node at a time")
        .repeats(1)
        .flags(&[switch("--force", "removes dead nodes; a key that only they hold is lost")])
        .summary("Hands a node's keys to their new owners, then removes the node. With --force, removes dead nodes.")
        .example("removenode node3")
        .build(|args| {
            let ids = args.texts();
            let force = args.has("--force");
            if ids.len() > 1 && !force {
                let problem = "is required to remove several nodes at once, which must all be down";
                return Err(args.bad_flag("--force", problem));
            }
            Ok(Command::Operator(OperatorCommand::RemoveNode { ids, force }))
        }),
    command(Ring, "plan", Need::Administration, Looks, "show what adding or removing a node would move", &[required("addnode|removenode", ArgKind::RingChange), required("ID", ArgKind::NewNode)])
        .on_nodes("run kvsim in your shell to plan on a simulated cluster")
        .repeats(1)
        .flags(&[WEIGHT])
        .summary("Shows what adding or removing a node would move. Changes nothing.")
        .example("fill 100; plan addnode node4")
        .build(build_plan),
    command(Ring, "repair", Need::Administration, Writes, "bring all replicas up to date", &[])
        .on_engines("use heal or restart, then wait failover")
        .summary("Compares the replicas of all keys and makes them equal. The newest versions win.")
        .build(|_| Ok(Command::Operator(OperatorCommand::Repair))),
    command(Look, "explain", Need::Time, Writes, "run a put or a get, and show its messages", &[required("put|get|incr|commit", ArgKind::Operation), optional("KEY", ArgKind::Key), optional("VALUE", ArgKind::Value)])
        .on_nodes("use where KEY to list the replicas, or run kvsim to see simulated messages")
        .flags(&[TTL, CONSISTENCY, VIA, IF, IF_ABSENT, IF_VERSION, VERBOSE])
        .summary("Runs a put, a get or an incr, and shows every message: when it was sent, and when it arrived. Then it shows what the caches and logs did. For a commit it shows the phases, and with --verbose the messages.")
        .example("explain put apple 1")
        .build(build_explain),
    command(Look, "nodes", Need::Inspection, Looks, "show which nodes are up", &[])
        .summary("Lists the nodes: their state and faults, their virtual nodes, and the share of the ring that each stores.")
        .build(|_| Ok(Command::Inspect(InspectCommand::Nodes))),
    command(Look, "show", Need::Inspection, Looks, "show where the data is", &[optional("NODE|KEY", ArgKind::NodeOrKey)])
        .on_engines(OMIT_ARGUMENT)
        .flags(&[switch("--key", "the argument is a key, even if a node has that name"), VERBOSE])
        .summary("Draws a bar for each node, with the copies of keys that it holds. With a node, lists its keys. With a key, shows what each replica holds; unlike get, this repairs nothing.")
        .example("put apple red; show apple")
        .build(|args| {
            let is_key = args.has("--key");
            let verbose = args.has(VERBOSE.name);
            match args.optional_bytes() {
                Some(name) => Ok(Command::Inspect(InspectCommand::ShowNamed { name, is_key, verbose })),
                None if is_key => Err(args.missing("KEY")),
                None => Ok(Command::Inspect(InspectCommand::Show)),
            }
        }),
    command(Look, "stats", Need::Inspection, Looks, "show operation, cache and log statistics", &[])
        .summary("Shows how many operations succeeded, and each node's cache and log.")
        .build(|_| Ok(Command::Inspect(InspectCommand::Stats))),
    command(Look, "log", Need::Time, Looks, "show the last writes in a node's write-ahead log", &[NAMED_NODE, OPTIONAL_COUNT])
        .on_nodes(INSIDE_NODES)
        .flags(&[switch("--all", "also lists internal records, such as votes and ring changes; without N, the last 5,000")])
        .summary("Shows the last writes in a node's log (10 by default): which are obsolete, which are not synced, and which were lost in its last crash. The node may be down. help explains each word in it: try help obsolete.")
        .example("put apple red; put apple green; log node2")
        .build(listings::log),
    command(Look, "cache", Need::Time, Looks, "show a node's cache, and what it evicts next", &[NAMED_NODE, OPTIONAL_COUNT])
        .on_nodes(INSIDE_NODES)
        .summary("Shows a node's cached values, the most recently used first (10 by default), and the one that is evicted next.")
        .example("fill 2; mget key1 key2 key1; cache node1")
        .build(|args| Ok(Command::Time(TimeCommand::Cache { node: args.text()?, limit: args.optional(count).unwrap_or(10) }))),
    command(Look, "where", Need::Inspection, Looks, "name the replicas of a key", &[KEY])
        .flags(&[VERBOSE])
        .summary("Names the replicas of a key, whether or not it has a value. The first is its primary.")
        .example("where apple")
        .build(|args| Ok(Command::Inspect(InspectCommand::Where { key: args.bytes()?, verbose: args.has(VERBOSE.name) }))),
    command(Look, "ring", Need::Inspection, Looks, "draw the hash ring", &[optional("KEY", ArgKind::Key)])
        .flags(&[switch("--tokens", "lists the position of every virtual node, with its replicas"), VERBOSE])
        .summary("Draws each node's share of the hash ring, and how a key finds its replicas on it. Without KEY, it uses the key that you read or wrote last.")
        .example("ring apple")
        .build(|args| {
            let tokens = args.has("--tokens");
            let verbose = args.has(VERBOSE.name);
            Ok(Command::Inspect(InspectCommand::Ring { key: args.optional_bytes(), tokens, verbose }))
        }),
    command(Look, "balance", Need::Inspection, Looks, "show how evenly keys spread over the nodes", &[])
        .on_nodes("use show, or run kvsim balance in your shell")
        .flags(&[
            option("--nodes", required("N", ArgKind::Count), "uses node1 to nodeN instead of the session's nodes"),
            option("--vnodes", required("LIST", ArgKind::VnodeCounts), "virtual nodes to compare (1,8,32,128, and the session's)"),
            option("--replicas", required("N", ArgKind::Count), "replicas of each key (the session's)"),
        ])
        .summary("Shows how evenly the keys spread with different numbers of virtual nodes, and with hash mod N. \
                  A bar is a node's load: its copies divided by its fair share. The spread is the standard \
                  deviation of the loads. Changes nothing.")
        .example("balance --nodes 5 --vnodes 1,16,256")
        .build(build_balance),
    command(Look, "members", Need::Inspection, Looks, "show each node's view of the cluster", &[])
        .flags(&[AS])
        .summary("Shows which nodes are believed to be up, suspect or down. Phi says how likely it is that a node has failed; at 8 it is suspected.")
        .example("kill node2; advance 2500ms; members; members --as node3")
        .build(|args| Ok(Command::Inspect(InspectCommand::Members { seen_by: args.flag_text("--as") }))),
    command(Look, "leader", Need::Inspection, Looks, "show the elected leader", &[])
        .summary("Shows the leader, its term and the voters, or why there is no leader.")
        .example("advance 1s; leader")
        .build(|_| Ok(Command::Inspect(InspectCommand::Leader))),
    command(Look, "metrics", Need::Inspection, Looks, "show latencies, messages, hints and repairs", &[])
        .summary("Shows how long operations took, and counts messages, hints and repairs.")
        .build(|_| Ok(Command::Inspect(InspectCommand::Metrics))),
    command(Look, "events", Need::Time, Looks, "list the latest events", &[OPTIONAL_COUNT])
        .on_nodes("use metrics for counters, or run kvsim to see simulated events")
        .flags(&[
            option("--node", NODE, "shows only the events of this node"),
            option("--kind", required("K", ArgKind::EventKind), EVENT_KINDS_NAMED),
        ])
        .summary("Shows the latest events (20 by default).")
        .example("advance 1s; events --kind elect")
        .build(|args| {
            let node = args.flag_text("--node");
            let kind = args.flag_text("--kind");
            Ok(Command::Time(TimeCommand::Events { limit: args.optional(count).unwrap_or(20), node, kind }))
        }),
    command(Look, "check", Need::Time, Looks, "check that no invariant is violated", &[])
        .on_nodes("use repair to compare the replicas, or run kvsim to check a simulated cluster")
        .flags(&[
            switch("--all", "lists every invariant, with the number of checks"),
            switch("--history", "instead reads every key once more, and checks what the clients saw: lost writes, stale reads, linearizability"),
        ])
        .summary("Checks the current state: ring, logs, caches, replicas, and every acknowledged write. On a real engine it always checks the history.")
        .build(|args| match (args.has("--all"), args.has("--history")) {
            (true, true) => Err(args.bad_flag("--all", "cannot be used with --history")),
            (false, true) => Ok(Command::Session(SessionCommand::CheckHistory)),
            (lists, false) => Ok(Command::Time(TimeCommand::Check { lists })),
        }),
    command(Break, "kill", Need::Faults, Writes, "crash a node", &[NODE])
        .on_nodes("kill the node's process: kill -9 PID")
        .flags(&[
            switch("--power-loss", "its disk also loses what was not synced"),
            option(
                "--at",
                required("STAGE", ArgKind::Stage),
                "kills it at this stage of the next ring change: fencing, copying, reading, retiring, settled",
            ),
        ])
        .summary("Kills a node's process. Its log stays on disk.")
        .example("kill node2")
        .build(|args| {
            let id = args.text()?;
            let power_loss = args.has("--power-loss");
            let at = args.flag("--at", |name| KillStage::ALL.into_iter().find(|stage| stage.name() == name));
            Ok(Command::Fault(FaultCommand::Kill { id, at, power_loss }))
        }),
    command(Break, "restart", Need::Administration, Writes, "start a node again; it recovers from its log", &[NODE])
        .on_nodes("start its process again: kvsim node PORT")
        .summary("Starts a killed node again. It recovers from its log, which has a record for each write, ring change and vote.")
        .example("kill node2; restart node2")
        .build(|args| Ok(Command::Operator(OperatorCommand::Restart { id: args.text()? }))),
    command(Break, "pause", Need::Faults, Writes, "freeze a node", &[NODE])
        .on_nodes("stop the node's process: kill -STOP PID")
        .summary("Stops a node's process without killing it. Up to 10000 messages are queued for it.")
        .example("pause node2")
        .build(|args| Ok(Command::Fault(FaultCommand::Pause { id: args.text()? }))),
    command(Break, "resume", Need::Faults, Writes, "resume a paused node", &[NODE])
        .on_nodes("continue the node's process: kill -CONT PID")
        .summary("Resumes a paused node. It first handles the messages that arrived during the pause.")
        .example("pause node2; resume node2")
        .build(|args| Ok(Command::Fault(FaultCommand::Resume { id: args.text()? }))),
    command(Break, "partition", Need::Faults, Writes, "cut the network between nodes", &[required("A,B [| C]", ArgKind::Sides)])
        .repeats(1)
        .summary("Drops all messages between the sides. With one side, the rest of the cluster is the other. A -> B drops only the messages from A to B. Nodes on no side can talk to both. Several partitions can be active at once.")
        .example("partition node1,node2 | node3")
        .build(|args| {
            // Join the words first, because spaces may surround `,` and `|`.
            let typed = args.texts().join(" ").into_bytes();
            let (sides, is_one_way) =
                units::sides(&escape::escaped(&typed)).ok_or_else(|| args.invalid(&typed, ArgKind::Sides))?;
            Ok(Command::Fault(FaultCommand::Partition { sides, is_one_way }))
        }),
    command(Break, "heal", Need::Faults, Writes, "end the faults", &[optional("network|disk|clock|all", ArgKind::Scope)])
        .summary("Ends all faults, or only network, disk or clock faults, and lists them.")
        .example("heal network")
        .build(|args| {
            let scope = args.optional(|name| HealScope::ALL.into_iter().find(|scope| scope.name() == name));
            Ok(Command::Fault(FaultCommand::Heal { scope: scope.unwrap_or(HealScope::All) }))
        }),
    command(Break, "drop", Need::Faults, Writes, "drop some messages", &[PERCENT])
        .summary("Drops this share of the messages between nodes. 0% ends it.")
        .example("drop 5%")
        .build(|args| Ok(Command::Fault(FaultCommand::Drop { percent: args.value(units::percent)? }))),
    command(Break, "duplicate", Need::Faults, Writes, "deliver some messages twice", &[PERCENT])
        .summary("Delivers this share of the messages twice. 0% ends it.")
        .example("duplicate 1%")
        .build(|args| Ok(Command::Fault(FaultCommand::Duplicate { percent: args.value(units::percent)? }))),
    command(Break, "latency", Need::Faults, Writes, "set the delay of messages", &[required("SPEC", ArgKind::Latency)])
        .summary("Sets how long messages take, in ms: const:MS, uniform:FROM,TO, exp:RATE, pareto:XM,ALPHA, mix:P%PART+P%PART or file:PATH.")
        .example("latency mix:91.22%pareto:.235,10+8.78%exp:1.66")
        .build(|args| Ok(Command::Fault(FaultCommand::Latency { spec: args.text()? }))),
    command(Break, "slow", Need::Faults, Writes, "slow a node down", &[NODE, required("Nx", ArgKind::Factor)])
        .on_nodes(CLOCKS_AND_DISKS)
        .summary("Makes a node's network and disk slower by this factor; with --capacity, its requests too. 1x ends it.")
        .example("slow node2 10x")
        .build(|args| Ok(Command::Fault(FaultCommand::Slow { id: args.text()?, factor: args.value(units::factor)? }))),
    command(Break, "skew", Need::Faults, Writes, "set a node's clock ahead or behind", &[NODE, required("+D", ArgKind::Offset)])
        .on_nodes(CLOCKS_AND_DISKS)
        .summary("Sets a node's clock ahead (+400ms) or behind (-400ms). 0s ends it.")
        .example("skew node1 +400ms")
        .build(|args| Ok(Command::Fault(FaultCommand::Skew { id: args.text()?, us: args.value(units::offset)? }))),
    command(Break, "disk", Need::Faults, Writes, "fill, slow down or break a node's disk", &[NODE, required("full|slow|failing|ok", ArgKind::DiskState)])
        .on_nodes(CLOCKS_AND_DISKS)
        .summary("Makes a node's disk full (the node becomes read-only), a hundred times slower, or fail its next sync (the node stops). ok ends it; a node that has stopped needs a restart.")
        .example("disk node1 slow")
        .build(|args| {
            let id = args.text()?;
            // The word is already validated, so `None` means `ok`.
            let fault = args.optional(|name| DiskFault::ALL.into_iter().find(|fault| fault.name() == name));
            Ok(Command::Fault(FaultCommand::Disk { id, fault }))
        }),
    command(Time, "advance", Need::Time, Waits, "let virtual time pass", &[required("D", ArgKind::Duration)])
        .summary("Lets virtual time pass. On a real engine it waits.")
        .example("advance 5s")
        .build(|args| Ok(Command::Time(TimeCommand::Advance { duration: args.value(units::duration)? }))),
    command(Time, "wait", Need::Time, Waits, "wait until a failed node is replaced", &[required("failover", ArgKind::Failover)])
        .summary("On a real engine, waits until the nodes that are up agree on a leader, or on primaries, that they can reach. A simulated key needs no failover, so there 10 s of virtual time pass. A script can name a node by its role: @leader, @primary:KEY, @replica:KEY, or @last for the node of the last kill, pause or partition.")
        .example("kill node1; wait failover")
        .build(|_| Ok(Command::Time(TimeCommand::WaitFailover))),
    command(Time, "step", Need::Time, Waits, "advance to the next event", &[OPTIONAL_COUNT])
        .on_engines(REAL_TIME)
        .summary("Runs the next event, or the next N. Advances virtual time by at most 10 seconds.")
        .example("kill node2; step 3")
        .build(|args| Ok(Command::Time(TimeCommand::Step { count: args.optional(whole_number).unwrap_or(1).max(1) }))),
    command(Time, "back", Need::Session, Waits, "undo the last change", &[OPTIONAL_COUNT])
        .on_nodes("run kvsim in your shell for a simulated cluster, which can undo")
        .on_engines(REAL_TIME)
        .aliases(&["undo"])
        .summary("Undoes the last command that changed something, or the last N, by replaying the session up to that point. redo brings them back.")
        .example("removenode node3; back")
        .build(|args| Ok(Command::Session(SessionCommand::Back { count: args.optional(count).unwrap_or(1).max(1) }))),
    command(Time, "redo", Need::Session, Waits, "restore what back or goto undid", &[OPTIONAL_COUNT])
        .on_nodes("run kvsim in your shell for a simulated cluster, which can undo")
        .on_engines(REAL_TIME)
        .summary("Replays everything that back or goto undid, or the next N changes. The next change, including advance and step, discards the undone commands, and so does exit. Reads do not.")
        .example("put apple red; back; redo")
        .build(|args| Ok(Command::Session(SessionCommand::Redo { count: args.optional(count) }))),
    command(Time, "goto", Need::Time, Waits, "go forward or back to a point in time", &[required("TIME", ArgKind::Duration)])
        .on_engines(REAL_TIME)
        .summary("Goes forward or back to a point in virtual time, even inside a request. Going back undoes the later commands, and redo brings them back. clock shows the time, which continues in a reopened data directory.")
        .example("advance 5s; goto 2s")
        .build(|args| Ok(Command::Time(TimeCommand::GoTo { time: args.value(units::time)? }))),
    command(Time, "clients", Need::Time, Writes, "start clients that read and write in the background", &[optional("N|stop", ArgKind::Clients)])
        .on_nodes("run kvsim --engine kvsim, which starts its own nodes")
        .flags(&[
            option("--rate", required("R", ArgKind::Count), "instead of N: R requests arrive per second, without waiting for responses"),
            option("--mix", required("R/W", ArgKind::Mix), "reads and writes in percent (50/50)"),
            option("--for", required("D", ArgKind::Lifetime), "how long; in virtual time on a simulated cluster (1s)"),
            CONSISTENCY,
            option("--keys", required("N", ArgKind::Count), "the number of keys (1000), all under the reserved prefix kvsim:client:. Simulated clients that only read use the keys that exist"),
            option("--zipf", required("S", ArgKind::Exponent), "key number i gets a share of 1/i^S of the requests (try 0.99)"),
            option("--value-size", required("SIZE", ArgKind::Size), "the size of a value (about 12 bytes; 1000 with --workload)"),
            option("--workload", required("NAME", ArgKind::Workload), "a YCSB mix and key distribution: ycsb-a, b, c, d or f; ycsb-load writes each key once"),
            option("--retries", required("N", ArgKind::Count), "how many times a request is retried after an error (0)"),
            option("--backoff", required("D", ArgKind::Duration), "the longest wait before the first retry; it doubles with each retry (0ms)"),
            option("--retry-budget", PERCENT, "limits retries to this percentage of successes"),
            option("--every", required("D", ArgKind::Lifetime), "also reports each interval of this length, as a table and as plots"),
        ])
        .summary("Starts N clients that read and write while the next commands run; clients stop ends them early. When they finish, kvsim shows how long requests took and, on a simulated cluster, how many reads were stale. p99 is the time within which 99 of 100 requests were answered, and goodput is successes per second. Together they send at most 100,000 requests per virtual second. More: kvsim guide load.")
        .example("addnode node4; clients 50 --mix 90/10 --for 2s")
        .build(clients),
    command(Ring, "config", Need::Time, Writes, "show or change a setting", &[optional("NAME", ArgKind::Setting), optional("VALUE", ArgKind::Value)])
        .on_nodes("start each node with the flag, such as kvsim node PORT --sync always")
        .on_engines("start kvsim with --timeout D, or with --set NAME=VALUE for a setting of the store")
        .summary("Shows the settings, or changes one on all nodes: cache-entries, sync, capacity, queue, shed, hedge or timeout. Each takes the same values as its command-line flag. config vnodes N replays an in-memory session with N virtual nodes per node. A data directory stores sync and cache-entries; the others last for this session.")
        .example("config cache-entries 3")
        .build(config),
    command(Time, "clock", Need::Time, Looks, "show the virtual time", &[])
        .on_engines(REAL_TIME)
        .summary("Shows virtual time, and a hash of all events: the same commands and seed give the same hash. In a log, a clock record saves that time for the next session.")
        .build(|_| Ok(Command::Time(TimeCommand::Clock))),
    command(Data, "consistency", Need::Administration, Writes, "set how many replicas must answer", &[optional("L", ArgKind::Level)])
        .flags(&[option("--read", LEVEL, "for reads only"), option("--write", LEVEL, "for writes and deletes only")])
        .summary("Shows or sets how many replicas must answer a read or a write: a number, quorum or all. strong means quorum, and eventual means 1.")
        .example("consistency --read one --write quorum")
        .build(|args| {
            let both = args.optional(level);
            let read = args.flag("--read", level).or(both);
            let write = args.flag("--write", level).or(both);
            if read.is_none() && write.is_none() {
                args.effect = Looks;
            }
            Ok(Command::Operator(OperatorCommand::Consistency { read, write }))
        }),
    command(Session, "timing", Need::Session, Looks, "time each command", &[required("on|off", ArgKind::Switch)])
        .summary("Turns timing on or off. While it is on, each command prints how long it took by the wall clock.")
        .example("timing on")
        .build(|args| Ok(Command::Session(SessionCommand::Timing { on: args.text()? == "on" }))),
    command(Session, "history", Need::Session, Looks, "list the lines that you typed", &[OPTIONAL_COUNT])
        .summary("Shows the most recently typed lines (20 by default).")
        .example("history 5")
        .build(|args| Ok(Command::Session(SessionCommand::History { limit: args.optional(count).unwrap_or(20) }))),
    command(Learn, "benchmark", Need::Session, Looks, "measure the speed on this machine", &[optional("OPS", ArgKind::Count)])
        .on_nodes("run kvsim benchmark in your shell")
        .summary("Measures write, read and mixed workloads on a separate cluster with this session's settings, for one second or OPS operations each. On a real engine it measures that cluster, using temporary keys.")
        .example("benchmark 2000")
        .build(|args| Ok(Command::Session(SessionCommand::Benchmark { ops: args.optional(whole_number) }))),
    command(Learn, "demo", Need::Session, Looks, "watch a short tour", &[OPTIONAL_COUNT])
        .on_nodes(USE_SIMULATOR)
        .summary("Shows a short tour, or one chapter of it, on a separate cluster.")
        .example("demo 1")
        .build(|args| Ok(Command::Session(SessionCommand::Demo { chapter: args.optional(whole_number) }))),
    command(Learn, "lesson", Need::Session, Looks, "learn with questions and exercises", &[optional("N|FILE", ArgKind::Lesson)])
        .on_nodes(USE_SIMULATOR)
        .summary("Lists the lessons, or starts one on a separate cluster. In a lesson you can also type hint, again, solution, next and leave.")
        .example("lesson 4")
        .build(|args| Ok(Command::Session(SessionCommand::Lesson { name: args.optional_text() }))),
    command(Session, "save", Need::Session, Looks, "save the session as a page or a script", &[FILE])
        .on_nodes("open the address of a node in a browser to see the cluster")
        .flags(&[switch("--yes", "overwrites the file without asking")])
        .summary("Saves the session. The file extension selects the format: .html for a replay page, .kvsim for a script, .svg for a picture of the last addnode, removenode, where, ring, explain or plot, .edn or .jsonl for the history of what the clients saw.")
        .example("put apple red; save apple.html")
        .build(|args| Ok(Command::Session(SessionCommand::Save { path: args.text()?.into(), confirmed: args.has("--yes") }))),
    command(Session, "reset", Need::Session, Writes, "start again with a new cluster", &[])
        .on_nodes("use clear --data to delete every key")
        .flags(&[switch("--yes", "does not ask; on a data directory, a script needs this and kvsim --trust")])
        .summary("Deletes the cluster with its keys, nodes and stored settings, and starts a new one. It cannot be undone.")
        .example("reset")
        .build(|args| Ok(Command::Session(SessionCommand::Reset { confirmed: args.has("--yes") }))),
    command(Session, "source", Need::Session, Looks, "run a script", &[FILE])
        .summary("Runs the commands of a script on this cluster.")
        .example("put apple red; save apple.kvsim; source apple.kvsim")
        .build(|args| Ok(Command::Session(SessionCommand::Source { path: args.text()?.into() }))),
    command(Learn, "help", Need::Session, Looks, "explain a command or a term", &[optional("WORD", ArgKind::Command)])
        .aliases(&["?"])
        .summary("Lists the basic commands, or explains a command or a term. help all lists every command and term.")
        .example("help quorum")
        .build(|args| Ok(Command::Session(SessionCommand::Help { about: args.optional(HelpSubject::find).unwrap_or(HelpSubject::Basics) }))),
    command(Session, "exit", Need::Session, Looks, "leave", &[])
        .aliases(&["quit"])
        .summary("Finishes in-flight work, syncs the logs and exits. So does Ctrl-D.")
        .build(|_| Ok(Command::Session(SessionCommand::Exit))),
];

fn build_balance(args: &mut Args) -> Result<Command, UsageError> {
    let nodes = args.flag("--nodes", count);
    if nodes.is_some_and(|nodes| !(1..=MAX_NODES).contains(&nodes)) {
        return Err(args.bad_flag("--nodes", "must be from 1 to 1024"));
    }
    let replicas = args.flag("--replicas", count);
    if replicas.is_some_and(|replicas| !(1..=MAX_COPIES).contains(&replicas)) {
        return Err(args.bad_flag("--replicas", "must be from 1 to 7"));
    }
    Ok(Command::Inspect(InspectCommand::Balance(BalanceOptions {
        nodes: nodes.map(|nodes| nodes as u16),
        vnodes: args.flag("--vnodes", units::vnode_counts),
        replicas: replicas.map(|replicas| replicas as u8),
    })))
}

fn build_plan(args: &mut Args) -> Result<Command, UsageError> {
    let is_addnode = args.text()? == "addnode";
    let ids = args.texts();
    match &ids[..] {
        [id] if is_addnode => {
            Ok(Command::Operator(OperatorCommand::PlanAddNode { id: id.clone(), weight: args.weight() }))
        }
        [_, extra, ..] if is_addnode => {
            Err(UsageError::ExtraArgument { command: args.spec.name, usage: args.spec.usage(), typed: extra.clone() })
        }
        _ if args.has(WEIGHT.name) => Err(args.bad_flag(WEIGHT.name, "applies only to addnode")),
        _ => Ok(Command::Operator(OperatorCommand::PlanRemoveNode { ids })),
    }
}

fn build_explain(args: &mut Args) -> Result<Command, UsageError> {
    // `explain` really runs the request, so it has the effect of that command.
    let &Spec { name: operation, effect, .. } = args.value(find)?;
    args.effect = effect;
    let options = args.request();
    let verbose = args.has(VERBOSE.name);
    if operation != "put"
        && let Some(flag) = [TTL, IF, IF_ABSENT, IF_VERSION].iter().find(|flag| args.has(flag.name))
    {
        return Err(args.bad_flag(flag.name, "applies only to put"));
    }

    let (key, action) = match (operation, args.optional_bytes(), args.optional_bytes()) {
        ("get" | "commit", _, Some(extra)) => return Err(args.extra(&extra)),
        ("commit", name, None) => {
            let name = name.map(|name| escape::abbreviated(&name));
            return Ok(Command::Transaction(TransactionCommand::Explain { name, options, verbose }));
        }
        (_, None, _) => return Err(args.missing("KEY")),
        ("get", Some(key), None) => (key, KeyAction::Get),
        ("incr", Some(key), by) => {
            let by = by.unwrap_or_else(|| "1".into());
            let number = str::from_utf8(&by).ok().and_then(|text| text.parse().ok());
            let change = KeyChange::Increment(number.ok_or_else(|| args.invalid(&by, ArgKind::Integer))?);
            (key, KeyAction::Change(change))
        }
        (_, Some(_), None) => return Err(args.missing("VALUE")),
        (_, Some(key), Some(value)) => match args.condition()? {
            Some(condition) => (key, KeyAction::Change(KeyChange::Write { value: Some(value.into()), condition })),
            None => (key, KeyAction::Put(value.into())),
        },
    };
    let operation = match action {
        KeyAction::Get => OperationKind::Get,
        KeyAction::Change(KeyChange::Increment(_)) => OperationKind::Increment,
        _ => OperationKind::Put,
    };
    Ok(Command::Time(TimeCommand::Explain { operation, key, action, options, verbose }))
}

fn clients(args: &mut Args) -> Result<Command, UsageError> {
    let first = args.optional_text();
    if first.as_deref() == Some("stop") {
        return match args.spec.flags.iter().find(|flag| args.has(flag.name)) {
            Some(flag) => Err(args.bad_flag(flag.name, "cannot be used with stop")),
            None => Ok(Command::Time(TimeCommand::StopClients)),
        };
    }

    let load = match (first.as_deref().and_then(count), args.flag("--rate", count)) {
        (Some(clients), None) => Load::Clients(clients),
        (None, Some(rate)) => Load::Rate(rate),
        (None, None) => return Err(args.missing("N or --rate")),
        (Some(_), Some(_)) => return Err(args.bad_flag("--rate", "cannot be used with a number of clients")),
    };
    let ycsb = args.flag("--workload", |name| Ycsb::ALL.into_iter().find(|ycsb| ycsb.name() == name));
    let given = |flags: [&'static str; 2]| flags.into_iter().find(|flag| args.has(flag));
    if ycsb.is_some()
        && let Some(flag) = given(["--mix", "--zipf"])
    {
        return Err(args.bad_flag(flag, "cannot be used with --workload"));
    }
    if !args.has("--retries")
        && let Some(flag) = given(["--backoff", "--retry-budget"])
    {
        return Err(args.bad_flag(flag, "requires --retries"));
    }
    if ycsb == Some(Ycsb::Load) && args.has("--every") && !args.has("--for") {
        return Err(args.bad_flag("--every", "requires --for with this workload"));
    }

    let usual = ycsb.map_or(ClientsOptions::new(load), |ycsb| ClientsOptions::of_ycsb(load, ycsb));
    let size = |text: &str| units::size(text).map(|size| usize::try_from(size).unwrap_or(usize::MAX));
    Ok(Command::Time(TimeCommand::Clients(ClientsOptions {
        reads: args.flag("--mix", units::mix).unwrap_or(usual.reads),
        level: args.request().level,
        duration: args.flag("--for", units::duration).unwrap_or(usual.duration),
        keys: args.flag("--keys", whole_number).unwrap_or(usual.keys),
        limits_keys: args.has("--keys"),
        zipf: args.flag("--zipf", units::exponent).unwrap_or(usual.zipf),
        value_size: args.flag("--value-size", size).unwrap_or(usual.value_size),
        retries: args.flag("--retries", count).unwrap_or(usual.retries),
        backoff: args.flag("--backoff", units::duration).unwrap_or(usual.backoff),
        retry_budget: args.flag("--retry-budget", units::percent).map(|percent| percent / 100.0),
        every: args.flag("--every", units::duration),
        ..usual
    })))
}

fn config(args: &mut Args) -> Result<Command, UsageError> {
    let name = args.optional(|word| SettingName::ALL.into_iter().find(|name| name.name() == word));
    let (Some(name), Some(value)) = (name, args.optional_bytes()) else {
        args.effect = Looks;
        return Ok(Command::Time(TimeCommand::ShowSettings { name }));
    };
    match settings::parse(name, &String::from_utf8_lossy(&value)) {
        Ok(Setting::Vnodes(vnodes)) => Ok(Command::Session(SessionCommand::Replay { vnodes })),
        Ok(setting) => Ok(Command::Time(TimeCommand::Configure(setting))),
        Err(expected) => Err(UsageError::BadSetting {
            command: args.spec.name,
            problem: format!("'{}' is not a valid value for {}: {expected}", escape::abbreviated(&value), name.name()),
            hint: "config lists the current values".to_owned(),
        }),
    }
}

/// Parses a whole number, and saturates if it is too large for a `usize`.
fn count(text: &str) -> Option<usize> {
    whole_number(text).map(|number| usize::try_from(number).unwrap_or(usize::MAX))
}

/// Starts a specification, which must be completed with `build`. By default the example is the bare name.
const fn command(
    group: HelpGroup,
    name: &'static str,
    need: Need,
    effect: Effect,
    brief: &'static str,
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
        brief,
        summary: "",
        example: name,
        build: |args| unreachable!("the row of {} has no `build`", args.spec.name),
    }
}

impl Spec {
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

    const fn build(self, build: fn(&mut Args) -> Result<Command, UsageError>) -> Spec {
        Spec { build, ..self }
    }
}

const fn required(name: &'static str, kind: ArgKind) -> Argument {
    Argument { name, kind, optional: false }
}

const fn optional(name: &'static str, kind: ArgKind) -> Argument {
    Argument { name, kind, optional: true }
}

/// Returns a flag without a value.
const fn switch(name: &'static str, summary: &'static str) -> Flag {
    Flag { name, value: None, summary }
}

/// Returns a flag with a value.
const fn option(name: &'static str, value: Argument, summary: &'static str) -> Flag {
    Flag { name, value: Some(value), summary }
}

const CLOCKS_AND_DISKS: &str = "run kvsim in your shell to inject faults into simulated clocks and disks";
const INSIDE_NODES: &str = "use stats for the counters, or run kvsim to look inside a simulated node";
const OMIT_ARGUMENT: &str = "omit the argument, or use where KEY and get KEY --via NODE";
const REAL_TIME: &str = "real nodes run in real time: advance D waits";

const COLUMN: Argument = required("COLUMN", ArgKind::Value);
const FILE_FORMAT: Flag = option(
    "--as",
    required("FORMAT", ArgKind::FileFormat),
    "csv, tsv or jsonl (by the extension; .tsv and any other mean kvsim's native format)",
);
const FILE: Argument = required("FILE", ArgKind::Path);
const LEVEL: Argument = required("L", ArgKind::Level);
const PERCENT: Argument = required("P%", ArgKind::Percent);
const OPTIONAL_COUNT: Argument = optional("N", ArgKind::Count);
const NAMED_NODE: Argument = required("NODE", ArgKind::Node);
const KEY: Argument = required("KEY", ArgKind::Key);
const VALUE: Argument = required("VALUE", ArgKind::Value);
const NODE: Argument = required("ID", ArgKind::Node);

const WEIGHT: Flag =
    option("--weight", required("W", ArgKind::Weight), "its share of the ring: 2 is twice that of an ordinary node");
const TTL: Flag =
    option("--ttl", required("D", ArgKind::Lifetime), "time to live, after which the key expires: 10ms, 5s, 2m");
const IF: Flag = option("--if", required("OLD", ArgKind::Value), "only if the key has this value: see help cas");
const IF_ABSENT: Flag = switch("--if-absent", "only if the key has no value");
const TRANSACTION: Argument = optional("NAME", ArgKind::Transaction);
const IF_VERSION: Flag = option("--if-version", required("V", ArgKind::Version), "only if its value has this version");
const CONSISTENCY: Flag = option("--consistency", LEVEL, "how many replicas must answer: a number, quorum or all");
const VERBOSE: Flag = switch("--verbose", "also prints hashes, versions and epochs");
const AS: Flag = option("--as", NAMED_NODE, "shows the view of this node, which must be up");
const VIA: Flag =
    option("--via", NAMED_NODE, "the node that coordinates the request, instead of the first replica that is up");

/// Lists the kinds by subject: control plane, ring changes, processes and faults, operations, messages, disks.
const EVENT_KINDS_NAMED: &str = "shows only this kind: meet, suspect, refuted, dead, return, raise, left, removed, elect, \
                                 depose; stage, change, add, remove, stop; open, kill, restart, fault, heal; \
                                 start, phase, answer, replan, hint; send, deliver, local, drop, cut, duplicate; \
                                 commit, upkeep";
