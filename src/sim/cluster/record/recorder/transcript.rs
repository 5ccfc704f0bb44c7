//! The transcript: commands, answers and the text of lessons. A replay cannot make them again, so it inherits them.

use kvsim_core::types::Time;

use super::Recorder;
use crate::api::recording::{RecordedEvent, TimedEvent, Transcript};
use crate::cluster::push_bounded;
use crate::cluster::world::World;

impl Recorder {
    pub fn narrate(&mut self, world: &World, event: RecordedEvent) {
        self.between_commands(world);
        let position = self.transcript_position() + 1;
        let event = TimedEvent { virtual_us: world.now, sequence: self.tape.sequence, event };
        push_bounded(&mut self.transcript, (position, event), MAX_TRANSCRIPT);
    }

    pub fn amend_transcript(&mut self, event: RecordedEvent) {
        if let Some((_, last)) = self.transcript.back_mut() {
            last.event = event;
        }
    }

    pub fn transcript_position(&self) -> u64 {
        self.transcript.back().map_or(0, |(position, _)| *position)
    }

    pub fn transcript(&self) -> Transcript {
        self.transcript.clone()
    }

    /// Takes the entries of `original` that are before position `end`, and not after `now`.
    pub fn set_transcript(&mut self, original: Transcript, end: u64, now: Time) {
        self.transcript = original;
        self.transcript.retain(|(position, event)| *position < end && event.virtual_us <= now);
        // The replay may have fewer events than the original. No entry may sort after events that are still to come.
        for (_, event) in &mut self.transcript {
            event.sequence = event.sequence.min(self.tape.sequence);
        }
    }
}

const MAX_TRANSCRIPT: usize = 10_000;
