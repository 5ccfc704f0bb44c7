//! A few commands, clients, and a clock to move.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use bytes::Bytes;

use super::super::{RealtimeEngine, TimeSource};
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::server::redis::commands::{Handler, RedisCommand, StoreCall};
use crate::server::redis::engine::{Job, JobKind, RedisCall, RedisEngine, ReplyTo, TxStep};
use crate::server::redis::keyspace::KeyQuery;
use crate::server::redis::resp::Resp;
use crate::server::redis::watched_keys::KeyWatch;
use crate::server::redis::working_set::WorkingSet;
use crate::types::{Key, Time, Value};

/// A clock that stands until it is moved, or until it is looked at.
#[derive(Clone)]
pub(super) struct Hand {
    at: Rc<Cell<Time>>,
    /// So slow is the machine.
    look: Rc<Cell<Time>>,
}

impl TimeSource for Hand {
    fn elapsed(&self) -> Time {
        self.at.set(self.at.get().plus(self.look.get()));
        self.at.get()
    }

    fn unix(&self) -> Time {
        UNIX_START.plus(self.at.get())
    }
}

pub(super) const UNIX_START: Time = Time(1_700_000_000_000_000);

/// A request that was answered.
#[derive(Debug)]
pub(super) struct Answered {
    pub(super) client: u64,
    pub(super) request: u64,
    pub(super) answer: Resp,
    /// Virtual time.
    pub(super) at: Time,
}

pub(super) struct World {
    pub(super) engine: RealtimeEngine<Hand>,
    clock: Hand,
    next_request: u64,
    jobs: Vec<Job>,
    pub(super) answered: Vec<Answered>,
}

impl World {
    /// Five nodes that have had a second to find each other.
    pub(super) fn new(seed: u64) -> World {
        World::of(ClusterConfig { nodes: 5, seed, ..ClusterConfig::default() })
    }

    pub(super) fn of(config: ClusterConfig) -> World {
        let (cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        let clock = Hand { at: Rc::new(Cell::new(Time(1))), look: Rc::default() };
        let engine = RealtimeEngine::new(cluster, clock.clone(), 1 << 20);
        let mut world = World { engine, clock, next_request: 0, jobs: Vec::new(), answered: Vec::new() };
        world.pass(Time::SECOND);
        world
    }

    pub(super) fn now(&self) -> Time {
        self.engine.reactor().cluster.now()
    }

    /// A client asks. The number of its request.
    pub(super) fn ask(&mut self, client: u64, work: JobKind) -> u64 {
        let request = self.next_request;
        self.next_request += 1;
        self.jobs.push(Job { reply_to: ReplyTo { client, request, ..ReplyTo::default() }, kind: work });
        request
    }

    pub(super) fn call(&mut self, client: u64, spec: &'static RedisCommand, words: &[&str]) -> u64 {
        self.ask(client, JobKind::One(call(spec, words)))
    }

    /// A line of the prompt.
    pub(super) fn line(&mut self, client: u64, line: &str) -> u64 {
        self.ask(client, JobKind::One(prompt(line)))
    }

    pub(super) fn turn(&mut self) {
        let answered = &mut self.answered;
        let mut told = Vec::new();
        self.engine.work(std::mem::take(&mut self.jobs), Vec::new(), &mut |ticket, answer| told.push((ticket, answer)));
        let at = self.engine.reactor().cluster.now();
        answered.extend(told.into_iter().map(|(ReplyTo { client, request, .. }, answer)| Answered {
            client,
            request,
            answer,
            at,
        }));
    }

    /// The clock moves on to the next event. It does so at once, as the endpoint waits.
    pub(super) fn step(&mut self) {
        let idle = self.engine.idle_time().map_or(Time(1), |idle| Time(idle.as_micros() as u64));
        self.set(self.clock.at.get().plus(idle.max(Time(1))));
        self.turn();
    }

    /// The clock is moved to `at` at one go.
    pub(super) fn set(&mut self, at: Time) {
        self.clock.at.set(at);
    }

    /// From here on so much time passes with each look at the clock.
    pub(super) fn slow_down(&mut self, look: Time) {
        self.clock.look.set(look);
    }

    pub(super) fn elapsed(&self) -> Time {
        self.clock.at.get()
    }

    pub(super) fn pass(&mut self, span: Time) {
        let until = self.elapsed().plus(span);
        self.turn();
        while self.elapsed() < until {
            self.step();
        }
    }

    /// What a request is answered, within a virtual minute.
    pub(super) fn reply(&mut self, request: u64) -> Resp {
        let until = self.elapsed().plus(Time(60 * Time::SECOND.0));
        self.turn();
        loop {
            if let Some(at) = self.answered.iter().position(|answered| answered.request == request) {
                return self.answered.remove(at).answer;
            }
            assert!(self.elapsed() < until, "request {request} has no answer after a minute");
            self.step();
        }
    }

    /// Returns the numbers of running and of queued operations.
    pub(super) fn operations(&self) -> (usize, usize) {
        let waits = &self.engine.reactor().waits;
        (waits.running.len(), waits.queued.len())
    }

    pub(super) fn get(&mut self, key: &str) -> Resp {
        let request = self.call(99, &GET, &[key]);
        self.reply(request)
    }

    pub(super) fn set_key(&mut self, key: &str, value: &str) -> Resp {
        let request = self.call(99, &SET, &[key, value]);
        self.reply(request)
    }

    /// A line of the prompt, and its answer.
    pub(super) fn say(&mut self, line: &str) -> Resp {
        let request = self.line(77, line);
        self.reply(request)
    }

    pub(super) fn tell(&mut self, line: &str) -> String {
        match self.say(line) {
            Resp::Text(text) => text,
            other => panic!("{line}: {other:?}"),
        }
    }

    pub(super) fn watch(&mut self, client: u64, keys: &[&str]) -> Vec<KeyWatch> {
        let keys = keys.iter().map(|key| Key::new(key).unwrap()).collect();
        let watches = Rc::new(RefCell::new(Vec::new()));
        let request = self.ask(client, JobKind::Watch { keys, into: Rc::clone(&watches) });
        assert_eq!(self.reply(request), Resp::Simple("OK"));
        watches.take()
    }

    pub(super) fn exec(&mut self, client: u64, watched: Vec<KeyWatch>, calls: Vec<RedisCall>) -> u64 {
        let steps = calls.into_iter().map(TxStep::Call).collect();
        self.ask(client, JobKind::Transaction { watched, steps })
    }
}

pub(super) fn bulk(text: &str) -> Resp {
    Resp::Value(Value::from(text.as_bytes()))
}

pub(super) fn call(spec: &'static RedisCommand, words: &[&str]) -> RedisCall {
    let words = std::iter::once(spec.name).chain(words.iter().copied());
    RedisCall {
        command: spec,
        args: words.map(|word| Bytes::copy_from_slice(word.as_bytes())).collect(),
        store: None,
        database: 0,
    }
}

pub(super) fn prompt(line: &str) -> RedisCall {
    let line = Bytes::copy_from_slice(line.as_bytes());
    RedisCall { command: &STORE, args: Vec::new(), store: Some(StoreCall::Prompt(line)), database: 0 }
}

pub(super) fn look(look: KeyQuery) -> RedisCall {
    RedisCall { command: &STORE, args: Vec::new(), store: Some(StoreCall::Query(look)), database: 0 }
}

pub(super) fn flush() -> RedisCall {
    RedisCall { command: &STORE, args: Vec::new(), store: Some(StoreCall::FlushAll), database: 0 }
}

type Apply = fn(&[Bytes], &mut WorkingSet) -> Result<Resp, String>;

const fn spec(name: &'static str, last: i32, step: usize, reads: bool, writes: bool, apply: Apply) -> RedisCommand {
    RedisCommand {
        name,
        arity: -1,
        flags: &[],
        keys: (1, last, step),
        handler: Handler::Keys { reads: if reads { |_| true } else { |_| false }, writes, run: apply },
    }
}

static STORE: RedisCommand = RedisCommand {
    name: "store",
    arity: -1,
    flags: &[],
    keys: (0, 0, 0),
    handler: Handler::Store(|_| Err(String::new())),
};
pub(super) static GET: RedisCommand = spec("get", 1, 1, true, false, |words, view| {
    Ok(view.get(&key(words, 1))?.map_or(Resp::Nil, |held| Resp::Value(held.value)))
});
/// `SET key value [milliseconds]`
pub(super) static SET: RedisCommand = spec("set", 1, 1, false, true, |words, view| {
    let expires = words.get(3).map(|span| {
        let span: u64 = std::str::from_utf8(span).unwrap().parse().unwrap();
        view.now.plus(Time(span * 1_000))
    });
    view.put(key(words, 1), Value::from(&words[2][..]), expires)?;
    Ok(Resp::Simple("OK"))
});
/// `PXAT key value milliseconds-since-1970`
pub(super) static PXAT: RedisCommand = spec("pxat", 1, 1, false, true, |words, view| {
    let at: u64 = std::str::from_utf8(&words[3]).unwrap().parse().unwrap();
    let at = view.engine_time(Time(at * 1_000));
    view.put(key(words, 1), Value::from(&words[2][..]), Some(at))?;
    Ok(Resp::Simple("OK"))
});
/// Milliseconds since 1970.
pub(super) static EXPIRES: RedisCommand = spec("expires", 1, 1, true, false, |words, view| {
    let expires = view.get(&key(words, 1))?.and_then(|held| held.expires);
    Ok(expires.map_or(Resp::Nil, |at| Resp::Integer((view.unix_time(at).0 / 1_000) as i64)))
});
pub(super) static DEL: RedisCommand = spec("del", 1, 1, true, true, |words, view| {
    let existed = view.get(&key(words, 1))?.is_some();
    view.delete(key(words, 1));
    Ok(Resp::Integer(i64::from(existed)))
});
pub(super) static INCR: RedisCommand = spec("incr", 1, 1, true, true, |words, view| {
    let held = view.get(&key(words, 1))?;
    let before = held.map_or(0, |held| std::str::from_utf8(&held.value).unwrap().parse::<i64>().unwrap());
    view.put(key(words, 1), Value::from((before + 1).to_string().as_bytes()), None)?;
    Ok(Resp::Integer(before + 1))
});
pub(super) static MSET: RedisCommand = spec("mset", -1, 2, false, true, |words, view| {
    for at in (1..words.len()).step_by(2) {
        view.put(key(words, at), Value::from(&words[at + 1][..]), None)?;
    }
    Ok(Resp::Simple("OK"))
});
pub(super) static MGET: RedisCommand = spec("mget", -1, 1, true, false, |words, view| {
    let each =
        (1..words.len()).map(|at| Ok(view.get(&key(words, at))?.map_or(Resp::Nil, |held| Resp::Value(held.value))));
    Ok(Resp::Array(each.collect::<Result<_, String>>()?))
});

fn key(words: &[Bytes], at: usize) -> Key {
    Key::new(&words[at]).unwrap()
}
