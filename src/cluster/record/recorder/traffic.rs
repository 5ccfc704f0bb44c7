//! Counts the messages of every millisecond, in about five bits each under load.
//!
//! A count is written as its difference from a running mean, in an adaptive Rice code (as in JPEG-LS). A zero is followed
//! by the length of the silence, so that costs a few bytes however long it is. `model/traffic.ts` of the page decodes it.

use std::ops::AddAssign;

use crate::api::recording::{RecordedEvent, TimedEvent};
use crate::types::Time;

/// Sums over equal spans of time.
#[derive(Debug, Default)]
pub(super) struct TimeSeries<T> {
    /// The spans that have anything: the number of each, and its sum.
    pub spans: Vec<(u64, T)>,
    /// A span lasts 2 to this power milliseconds.
    bits: u32,
}

impl<T: Copy + AddAssign> TimeSeries<T> {
    /// Adds `count` to the span of the time `at`. Returns true if that span is new.
    pub fn add(&mut self, at: Time, count: T) -> bool {
        let span = (at.0 / 1_000) >> self.bits;
        let before = self.spans.len();
        match self.spans.last_mut() {
            Some((last, sum)) if *last == span => *sum += count,
            _ => self.spans.push((span, count)),
        }
        self.spans.len() > before
    }

    /// Doubles the length of a span.
    pub fn join(&mut self) {
        self.bits += 1;
        for (span, _) in &mut self.spans {
            *span /= 2;
        }
        // Two neighbours may now have the same number. The earlier one takes the count of the later one.
        self.spans.dedup_by(|(span, count), (earlier, sum)| {
            let is_same = *span == *earlier;
            if is_same {
                *sum += *count;
            }
            is_same
        });
    }

    pub fn start(&self, span: u64) -> Time {
        Time((span << self.bits).saturating_mul(1_000))
    }
}

#[derive(Debug, Default)]
pub(super) struct TrafficCounter {
    counts: TimeSeries<u64>,
    /// The code of each full block of counts.
    blocks: Vec<String>,
    /// The size of their events.
    pub(super) bytes: usize,
}

impl TrafficCounter {
    /// Counts messages. Returns true if `bytes` has changed.
    pub fn add(&mut self, at: Time, messages: u64) -> bool {
        let before = self.bytes;
        if self.counts.add(at, messages) {
            if self.counts.spans.len() > MAX_SPANS { self.join() } else { self.close_blocks() }
        }
        self.bytes != before
    }

    /// Returns true if the session has lasted far more spans than ten minutes have milliseconds.
    pub fn is_long(&self) -> bool {
        matches!(self.counts.spans[..], [(first, _), .., (last, _)] if last - first > MAX_SPANS as u64)
    }

    /// Doubles the length of a span.
    pub fn join(&mut self) {
        self.counts.join();
        // The counts have changed, so every block is encoded again.
        self.blocks = Vec::new();
        self.bytes = 0;
        self.close_blocks();
    }

    /// Encodes all blocks but the last, which can still change.
    fn close_blocks(&mut self) {
        while self.counts.spans.len() > (self.blocks.len() + 1) * BLOCK_SPANS {
            let code = encode(&self.counts.spans[self.blocks.len() * BLOCK_SPANS..][..BLOCK_SPANS]);
            self.bytes += code.len() + EVENT_BYTES;
            self.blocks.push(code);
        }
    }

    pub fn events(&self, now: Time) -> impl Iterator<Item = TimedEvent> {
        self.counts.spans.chunks(BLOCK_SPANS).enumerate().map(move |(block, counts)| {
            // A chunk is never empty.
            let first = counts[0].0;
            let end = counts[counts.len() - 1].0 + 1;
            let ms = 1 << self.counts.bits;
            let code = self.blocks.get(block).cloned().unwrap_or_else(|| encode(counts));
            let event = RecordedEvent::Traffic { from_ms: first * ms, ms, spans: end - first, code };
            TimedEvent { virtual_us: self.counts.start(end).min(now), sequence: u64::MAX, event }
        })
    }
}

fn encode(counts: &[(u64, u64)]) -> String {
    let mut encoder = Encoder::default();
    // No silence comes before the first span: the event says where the block begins.
    let mut next = u64::MAX;
    for &(span, count) in counts {
        if span > next {
            encoder.count(0);
            encoder.gamma(span - next);
        }
        encoder.count(count);
        next = span + 1;
    }
    // Only whole words are written, so the last one is filled up.
    encoder.bits(0, WORD_BITS - 1);
    encoder.code
}

#[derive(Default)]
struct Encoder {
    code: String,
    word: u64,
    word_bits: u32,
    /// Sixteen times the running means of the counts and of their coded differences.
    mean: u64,
    spread: u64,
}

impl Encoder {
    fn count(&mut self, count: u64) {
        let expected = self.mean / 16;
        // The code has no sign: the differences 0, -1, 1, -2, 2 become 0, 1, 2, 3, 4.
        let difference = 2 * count.abs_diff(expected) - u64::from(count < expected);
        let low_bits = (self.spread / 16).max(1).ilog2();
        let high = difference >> low_bits;

        self.bits(0, high.min(MAX_UNARY) as u32);
        if high < MAX_UNARY {
            self.bits(1, 1)
        } else {
            self.gamma(high - MAX_UNARY + 1)
        }
        self.bits(difference, low_bits);

        self.mean = self.mean - expected + count;
        self.spread = self.spread - self.spread / 16 + difference;
    }

    /// Writes a positive number in Elias's gamma code.
    fn gamma(&mut self, number: u64) {
        self.bits(0, number.ilog2());
        self.bits(number, number.ilog2() + 1);
    }

    fn bits(&mut self, value: u64, count: u32) {
        for bit in (0..count).rev() {
            self.word = 2 * self.word + ((value >> bit) & 1);
            self.word_bits += 1;
            if self.word_bits == WORD_BITS {
                self.code.extend([self.word / 91, self.word % 91].map(|digit| char::from(DIGITS[digit as usize])));
                self.word = 0;
                self.word_bits = 0;
            }
        }
    }
}

/// Two digits hold a word. None of them is escaped in JSON or in the page; Base64 would take 40 KB more in ten minutes.
const DIGITS: &[u8; 91] =
    b"!#$%&'()*+,-./0123456789:;=>?@ABCDEFGHIJKLMNOPQRSTUVWXYZ[]^_`abcdefghijklmnopqrstuvwxyz{|}~";
const WORD_BITS: u32 = 13;
/// Keeps the code of a sudden burst short.
const MAX_UNARY: u64 = 8;
/// A live page is sent the last block again with each update.
const BLOCK_SPANS: usize = 8_192;
/// The size of an event without its code.
const EVENT_BYTES: usize = 90;
/// 17 minutes of milliseconds, and 16 MB of memory.
const MAX_SPANS: usize = 1 << 20;
