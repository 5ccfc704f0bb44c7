//! Truncates random logs at every byte, flips every bit, and overwrites a run from every byte of
//! each header. The log must be refused with the right code and left unchanged, or truncated before
//! the damage. The expected result follows the specification (WAL-5).

use std::sync::Arc;

use kvsim::simulator::StorageError;
use kvsim::{SyncPolicy, Time};
use kvsim_core::storage::disk::MemoryDisk;
use kvsim_core::storage::record::{HEADER_BYTES, Record, RecordBody, SegmentHeader};
use kvsim_core::storage::wal::{Location, Wal, WalIdentity, WalOptions};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Entry, Epoch, Key, NodeId, Token, TokenRange, Version};

use crate::{Row, grouped, is_hour, on_all_cores};

#[test]
fn damaged_log_is_refused_or_truncated() {
    let (wals, least) = if is_hour() { (1_500, 10_000_000) } else { (6, 39_000) };
    let row = Row::begin("log damage");
    let mut all = Tally::default();

    on_all_cores(wals, damage_everywhere).iter().for_each(|tally| all.add(tally));
    assert!(all.refused > 0);
    assert!(all.cut > 0);
    assert!(all.compacted_cuts > 0);

    let told = format!(
        "truncations, bit flips and overwritten headers: {} refused, {} cut as they should be, {} \
         that a short log cannot tell",
        grouped(all.refused),
        grouped(all.cut),
        grouped(all.untold)
    );
    row.end(all.refused + all.cut + all.untold, least, &told);
}

/// How many damages ended how.
#[derive(Default)]
struct Tally {
    refused: u64,
    cut: u64,
    /// Cut between two records, where the log may have ended.
    untold: u64,
    /// The truncations of a merged segment, which are among the refused.
    compacted_cuts: u64,
}

impl Tally {
    fn add(&mut self, other: &Tally) {
        self.refused += other.refused;
        self.cut += other.cut;
        self.untold += other.untold;
        self.compacted_cuts += other.compacted_cuts;
    }
}

/// One file of a log.
struct Segment {
    name: String,
    bytes: Vec<u8>,
    is_compacted: bool,
    is_last: bool,
    /// How many records precede it in the log.
    before: usize,
    /// Where each of its records ends, and which number it says was synced.
    records: Vec<(usize, u64)>,
}

/// What has to be made of damage.
#[derive(PartialEq, Debug)]
enum Expected {
    /// One of these codes.
    Refused(&'static [&'static str]),
    /// The first so many records are kept; whether something was cut off behind them.
    Kept(usize, bool),
}

fn damage_everywhere(seed: u64) -> Tally {
    let disk = written(&mut Rng::from_seed(seed));
    let (all, segments) = segments(&disk);
    let mut tally = Tally::default();
    for segment in &segments {
        for cut in 0..segment.bytes.len() {
            let expected = segment.cut_at(cut, &all);
            judge(&disk, segment, &segment.bytes[..cut], &all, &expected, &mut tally);
            if segment.is_compacted {
                is_set_aside(
                    &disk,
                    segment,
                    &segment.bytes[..cut],
                    &all[..segment.before + segment.good(cut)],
                );
                tally.compacted_cuts += 1;
            }
        }
        let mut flipped = segment.bytes.clone();
        for bit in 0..flipped.len() * 8 {
            flipped[bit / 8] ^= 1 << (bit % 8);
            judge(&disk, segment, &flipped, &all, &segment.damaged_at(bit / 8, &all), &mut tally);
            flipped[bit / 8] ^= 1 << (bit % 8);
        }
        for bytes in overwritten_headers(&segment.bytes, &mut Rng::from_seed(seed)) {
            judge(&disk, segment, &bytes, &all, &Expected::Refused(&["KV-E101"]), &mut tally);
            is_set_aside(&disk, segment, &bytes, &all[..segment.before]);
        }
    }
    tally
}

/// Returns copies of a segment in which zeros, ones or noise have replaced a run that begins in the
/// header.
pub(crate) fn overwritten_headers(intact: &[u8], rng: &mut Rng) -> Vec<Vec<u8>> {
    let mut copies = Vec::new();
    for start in 0..HEADER_BYTES {
        for end in [start + 16, HEADER_BYTES, 512, 4_096] {
            for fill in [Some(0), Some(0xff), None] {
                let mut bytes = intact.to_vec();
                bytes[start..end.min(intact.len())]
                    .fill_with(|| fill.unwrap_or_else(|| rng.next_u64() as u8));
                if bytes[..HEADER_BYTES] != intact[..HEADER_BYTES] {
                    copies.push(bytes);
                }
            }
        }
    }
    copies
}

/// Checks that `--recover prefix` keeps the `intact` records and the damaged `bytes`, and records
/// the loss.
fn is_set_aside(disk: &MemoryDisk, segment: &Segment, bytes: &[u8], intact: &[Record]) {
    let image = disk.after_kill();
    image.plant(&segment.name, bytes);
    let options = WalOptions { recover_prefix: true, ..options(1 << 20) };
    Wal::open(Arc::new(image.clone()), identity(), options, &mut |_, _| {}).unwrap();
    assert_eq!(image.dump()[&format!("{}.damaged-1", segment.name)], bytes);

    let (records, _) = open(&image).unwrap();
    let (kept, added) = records.split_at(intact.len());
    assert!(replayed(kept).eq(intact), "{}", segment.name);
    assert!(matches!(added[0].1.body, RecordBody::Recovering { .. }), "{}", segment.name);
}

impl Segment {
    /// How many of its records end at or before `at`.
    fn good(&self, at: usize) -> usize {
        self.records.iter().take_while(|(end, _)| *end <= at).count()
    }

    fn damaged_at(&self, at: usize, all: &[Record]) -> Expected {
        if at < HEADER_BYTES {
            return Expected::Refused(&["KV-E101"]);
        }
        if self.is_compacted {
            return Expected::Refused(&["KV-E107"]);
        }
        let good = self.good(at);
        let hole = all[self.before + good].sequence;
        let is_synced = self.records.iter().skip(good + 1).any(|(_, synced)| *synced >= hole);
        if !self.is_last || is_synced {
            return Expected::Refused(&["KV-E101"]);
        }
        Expected::Kept(self.before + good, true)
    }

    fn cut_at(&self, at: usize, all: &[Record]) -> Expected {
        let good = self.good(at);
        let good_end = if good == 0 { HEADER_BYTES } else { self.records[good - 1].0 };
        let is_between = at == good_end;
        match (at < HEADER_BYTES, is_between) {
            (true, _) => Expected::Refused(&["KV-E101"]),
            (false, _) if self.is_compacted => Expected::Refused(&["KV-E107"]),
            // The next segment says how far this one went.
            (false, true) if !self.is_last => Expected::Refused(&["KV-E102"]),
            (false, true) => Expected::Kept(self.before + good, false),
            (false, false) if self.is_last => Expected::Kept(self.before + good, true),
            (false, false) => self.damaged_at(at, all),
        }
    }
}

fn judge(
    disk: &MemoryDisk,
    segment: &Segment,
    bytes: &[u8],
    all: &[Record],
    expected: &Expected,
    tally: &mut Tally,
) {
    let image = disk.after_kill();
    image.plant(&segment.name, bytes);
    let opened = open(&image);
    let context = || format!("{} of {} bytes, should be {expected:?}", segment.name, bytes.len());
    match (opened, expected) {
        (Err(error), Expected::Refused(codes)) => {
            assert!(codes.contains(&error.code().name()), "{}: {error}", context());
            let mut before = disk.dump();
            before.insert(segment.name.clone(), bytes.to_vec());
            assert!(image.dump() == before, "{}: refused, and changed", context());
            tally.refused += 1;
        }
        (Ok((records, is_torn)), Expected::Kept(kept, is_cut)) => {
            assert!(
                replayed(&records).eq(&all[..*kept]),
                "{}: {} records",
                context(),
                records.len()
            );
            assert_eq!(is_torn, *is_cut, "{}", context());
            *(if is_torn { &mut tally.cut } else { &mut tally.untold }) += 1;
        }
        (opened, _) => {
            panic!("{}: {:?}", context(), opened.map(|(records, is_torn)| (records.len(), is_torn)))
        }
    }
}

fn replayed(records: &[(Location, Record)]) -> impl Iterator<Item = &Record> {
    records.iter().map(|(_, record)| record)
}

/// What the log on `disk` replays, and whether an end was cut off.
type Opened = (Vec<(Location, Record)>, bool);

fn open(disk: &MemoryDisk) -> Result<Opened, StorageError> {
    let mut records = Vec::new();
    let replay = &mut |at, record| records.push((at, record));
    let (_, recovered) = Wal::open(Arc::new(disk.clone()), identity(), options(1 << 20), replay)?;
    Ok((records, recovered.torn.is_some()))
}

/// The records of a sound log, and its files.
fn segments(disk: &MemoryDisk) -> (Vec<Record>, Vec<Segment>) {
    let (records, is_torn) = open(&disk.after_kill()).unwrap();
    assert!(!is_torn);
    let files: Vec<(String, Vec<u8>, SegmentHeader)> = disk
        .dump()
        .into_iter()
        .filter(|(name, _)| name.ends_with(".wal"))
        .map(|(name, bytes)| (name, bytes.clone(), SegmentHeader::decode(&bytes).unwrap()))
        .collect();
    let nexts = files.iter().skip(1).map(|(_, _, header)| header.first_sequence).chain([u64::MAX]);
    let mut segments = Vec::new();
    for ((name, bytes, header), next) in files.iter().zip(nexts) {
        let is_here = |record: &Record| (header.first_sequence..next).contains(&record.sequence);
        let here = records.iter().filter(|(_, record)| is_here(record));
        segments.push(Segment {
            name: name.clone(),
            bytes: bytes.clone(),
            is_compacted: header.compacted_upto.is_some(),
            is_last: next == u64::MAX,
            before: replayed(&records)
                .take_while(|record| record.sequence < header.first_sequence)
                .count(),
            records: here
                .map(|(at, record)| ((at.offset + at.length) as usize, record.synced))
                .collect(),
        });
    }
    (records.into_iter().map(|(_, record)| record).collect(), segments)
}

/// A log of some segments, synced here and there, now and then partly merged.
fn written(rng: &mut Rng) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let segment_bytes = 250 + rng.below(900) as u32;
    let (wal, _) =
        Wal::open(Arc::new(disk.clone()), identity(), options(segment_bytes), &mut |_, _| {})
            .unwrap();
    for number in 1..=6 + rng.below(9) {
        let at = wal.append(Epoch(number / 5), &body(rng)).unwrap();
        wal.commit(at.into()).unwrap();
        if rng.below(4) == 0 {
            wal.sync().unwrap();
        }
    }
    let closed: Vec<u32> =
        wal.segments().iter().filter(|segment| segment.closed).map(|one| one.segment).collect();
    if closed.len() > 1 && rng.below(2) == 0 {
        let mut places = Vec::new();
        wal.scan(&mut |at, _| places.push(at)).unwrap();
        places.retain(|at| closed[..2].contains(&at.segment) && rng.below(3) > 0);
        let mut compaction = wal.start_compaction(&closed[..2]).unwrap();
        places.into_iter().for_each(|at| compaction.keep(at).unwrap());
        wal.finish_compaction(compaction, &mut |_, _| {}).unwrap();
    }
    disk
}

fn body(rng: &mut Rng) -> RecordBody {
    let version = Version { time: Time(rng.next_u64()), coordinator: NodeId(1), counter: 0 };
    let range =
        TokenRange { first: Token(rng.below(1 << 20)), last: Token(u64::MAX - rng.below(1 << 20)) };
    match rng.below(10) {
        0 => RecordBody::Discard { ranges: vec![range], upto: version },
        1 => RecordBody::Floor { range, version },
        2 => RecordBody::Promise { range, version },
        3 => RecordBody::Topology { encoded: bytes(rng) },
        4 => RecordBody::Incarnation { incarnation: rng.next_u64() },
        _ => {
            let value = (rng.below(4) > 0).then(|| bytes(rng).into());
            let expires = (rng.below(3) == 0).then_some(Time(rng.next_u64()));
            RecordBody::Version {
                key: Key::new(b"key".as_slice()).unwrap(),
                entry: Entry::new(value, version, expires),
            }
        }
    }
}

fn bytes(rng: &mut Rng) -> Vec<u8> {
    (0..rng.below(60)).map(|_| rng.next_u64() as u8).collect()
}

fn identity() -> WalIdentity {
    WalIdentity { directory: "node1".to_owned(), uid: 7 }
}

fn options(segment_bytes: u32) -> WalOptions {
    WalOptions { sync: SyncPolicy::Never, segment_bytes, ..WalOptions::default() }
}
