//! The private items that `tests/` and `benches/` name, by top-level module. They may change at any time.
//!
//! Each is exported by its name, never by a glob or with its module, so that the compiler finds the code that nobody
//! uses. An item is renamed if its name says too little without its module.

#[cfg(feature = "cli")]
pub mod api {
    pub use crate::api::latency::{Latency, MAX_LATENCY};
    pub use crate::api::recording::RecordedEvent;
    pub use crate::api::{
        AdminCommand, AdminResult, Administration, Backend, CacheResult, ChangeUnderWay, ClientsOptions, ClientsReport,
        DiskCorruption, EventReport, Explanation, Fault, FaultInjection, FaultReport, HealReport, Inspection,
        KeyAction, KeyRequest, KillStage, LeaderReport, LeaderView, Load, LoadInterval, LogRecord, LogReport,
        MemberViewReport, MembersReport, MessageEnd, MessageKind, NoLeaderReason, NodeCounters, NodeReport, NodeState,
        NodeViews, OpenReport, OpenTransactions, OperationCounts, PlannedMember, Scanned, Simulator, StatsReport,
        StatusReport, TracedMessage, VoterReport, Ycsb,
    };
    pub use crate::api::{
        Condition, HintCounts, HintOptions, HintOutcome, KeyChange, KeyWrite, ResendOptions, Transaction,
    };
}

#[cfg(feature = "cli")]
pub mod cli {
    pub use crate::cli::print_error;
}

#[cfg(feature = "cli")]
pub mod cluster {
    pub use crate::cluster::check::ack_history::{AckHistory, UnsyncedLoss};
    pub use crate::cluster::check::disks::written_promises;
    pub use crate::cluster::check::rules::election::{VoterPromises, check_elected};
    pub use crate::cluster::check::rules::membership::{GroundTruth, MemberBelief, MembershipChecker};
    pub use crate::cluster::check::rules::moves::wrong_step;
    pub use crate::cluster::check::rules::values::{UNWRITTEN_ENTRY, WRITTEN_ENTRY};
    pub use crate::cluster::check::rules::{Holds, asked, is_majority, needed, shortfall, shown, shown_version};
    pub use crate::cluster::check::truth::{believed, is_removed, promises_in_memory};
    pub use crate::cluster::observers::Observer;
    pub use crate::cluster::record::trace::EventKind;
    pub use crate::cluster::rig::Rig;
    pub use crate::cluster::view::WorldView;
    pub use crate::cluster::world::clients::PendingClient;
    pub use crate::cluster::world::disk_faults::DiskFailure;
    pub use crate::cluster::world::event::SimEvent;
    pub use crate::cluster::world::host::HostProcess;
    pub use crate::cluster::world::observation::{ChangeOrigin, Crash, Observation};
    pub use crate::cluster::{
        AdminJob, Backing, Capacity, ClusterConfig, MAX_IN_FLIGHT, ReplayPoint, ServiceTime, Trap, TrapEffect,
        TrapEvent,
    };
}

#[cfg(feature = "cli")]
pub mod command {
    pub use crate::command::capacity_flags::CapacityFlags;
    pub use crate::command::grammar::{ArgKind, BulkCommand, HelpSubject, SPECS, find as find_spec};
    pub use crate::command::help::text as help_text;
    pub use crate::command::latency::read as parse_latency;
    pub use crate::command::numbers::{counted, grouped, timespan};
    pub use crate::command::render::json::{line as json_line, render as render_json};
    pub use crate::command::render::text::render as render_text;
    pub use crate::command::render::{TextStyle, TextWriter, diagram};
    pub use crate::command::response::{KeyResult, LoadProgress, PutResponse};
    pub use crate::command::split::{Statement, Word, is_open, statements};
    pub use crate::command::units::{
        MAX_DURATION, MAX_OFFSET, duration as parse_duration, factor as parse_factor, mix as parse_mix,
        offset as parse_offset, percent as parse_percent, sides as parse_sides, size as parse_size,
    };
    pub use crate::command::wrap::fold;
    pub use crate::command::{Command, CommandError, Milestone, ParsedCommand, Response, UsageError, execute, parse};
}

pub mod embedded {
    pub use crate::embedded::inline::InlineDriver;
}

#[cfg(feature = "cli")]
pub mod history {
    pub use crate::history::{Action, HistoryRecorder, OpStatus, Ownership, RecordedOp, Ticket, Verdict, judge};
}

pub mod node {
    pub use crate::node::{ClientAnswer, ClientOp, CommitResult, Durability, NodeEvent, Replica, SWEEP_EVERY};
}

pub mod protocol {
    pub use crate::protocol::agent::{Agent, AgentEvent, AgentMessage, ChangeId, LeaderTask};
    pub use crate::protocol::election::{
        AcceptedTopology, ELECTION_BOUND, Election, ElectionMessage, HardState, TopologyOrder,
    };
    pub use crate::protocol::envelope::{Body, Envelope, RequestId, TaskId};
    pub use crate::protocol::hints::Hints;
    pub use crate::protocol::hlc::is_from_future;
    pub use crate::protocol::membership::{
        MAX_MESSAGE_BYTES, MemberState, MemberView, Membership, MembershipEvent, MembershipOptions, MembershipOutbox,
    };
    pub use crate::protocol::message::{Origin, Refusal, Reply, Request};
    pub use crate::protocol::operation::{
        FailureReason, MAX_NEW_VERSIONS, MissingReplicas, NodeList, Operation, Outcome, Step, Unavailable, WIDEN_AFTER,
    };
    pub use crate::protocol::pacing::{MAX_PAUSE, QUICK_ANSWER};
    pub use crate::protocol::ring_change::{
        Change, ChangeOutcome, ChangeStep, RESEND_AFTER, RingChange, SILENCE_TIMEOUT, TransferStats,
    };
    pub use crate::protocol::wire::{Frame, FrameError, Frames, PeerAddr, PeerList, VERSION as WIRE_VERSION};
    pub use crate::protocol::witness::{LogClaim, LogMark};
}

#[cfg(feature = "cli")]
pub mod real {
    pub use crate::engine::{EngineCluster, EngineKind, EngineSettings, EngineUrl};
}

pub mod ring {
    pub use crate::ring::Member;
    pub use crate::ring::naive::NaiveRing;
    pub use crate::ring::topology::{MAX_VOTERS, Need, ReadPlan, Stage, Topology, TopologyRecord, WritePlan};
}

#[cfg(feature = "cli")]
pub mod shell {
    pub use crate::shell::demo::{ChapterStep, lessons};
    pub use crate::shell::{
        LineSource, OutputFormat, Printer, SessionOptions, SessionStatus, run_into, save_seed, stdout_style,
    };
}

pub mod storage {
    pub use crate::storage::cache::{Cache, CacheIndex, CacheLimit};
    pub use crate::storage::directory::{ClockKind, Directory, LockedDir, Manifest};
    pub use crate::storage::disk::{CrashEffect, Disk, DiskFile, FaultyDisk, MemoryDisk, RealDisk, SyncFault};
    pub use crate::storage::key_map::KeyMap;
    pub use crate::storage::log::{Location, Log, LogIdentity, LogOptions, LogPosition, LogRecovery};
    pub use crate::storage::record::{
        FRAME_BYTES, HEADER_BYTES, LostData, Record, RecordBody, SegmentHeader, decode as decode_record,
        encode as encode_record, seed as record_seed,
    };
    pub use crate::storage::store::{PutResult, RecoveredState, Store, StoreOptions, StoreRefusal};
}

pub mod types {
    pub use crate::named_enum;
    pub use crate::types::escape::{escaped, is_unsafe, word as escaped_word};
    pub use crate::types::rng::{Rng, RngStreams};
    pub use crate::types::{
        ByToken, DEFAULT_MAX_VALUE, Entry, Epoch, Key, Levels, Limits, MAX_COPIES, MAX_NODES, MAX_VALUE_CAP, NodeId,
        RangeDigest, RangeFloor, Replicas, RunId, Token, TokenRange, Version, parse_integer,
    };
}
