// The moves of the viewer in time. These tests need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { after, hasTravelled, isPlaying } from "../src/model/viewpoint.ts";

const LIVE = { mode: "following", clock: "running" };
const ARRIVE = { type: "arrive", canRun: true };
const STOPPED = { type: "report", isRunning: false, canRun: true };
const RUNNING = { type: "report", isRunning: true, canRun: true };

/** Applies moves, which may be given by their type alone. */
const play = (view, ...moves) => moves.map((move) => (move.type ? move : { type: move })).reduce(after, view);

test("a pause is no travel, and time runs again at the end of the slow motion", () => {
  const paused = play(LIVE, "pause", STOPPED);
  assert.deepEqual([isPlaying(paused), hasTravelled(paused), paused.clock], [false, false, "held"]);
  assert.equal(play(paused, ARRIVE).clock, "held");
  assert.deepEqual(play(paused, "play", ARRIVE), LIVE);
});

test("a viewer who has gone back is away until playback arrives", () => {
  assert.ok(hasTravelled(play(LIVE, "seek", "play")));
  assert.equal(play(LIVE, "seek", "play", "pause").mode, "rewound");
  assert.deepEqual(play(LIVE, "seek", "play", ARRIVE), LIVE);
});

test("time that the viewer has stopped stays stopped", () => {
  assert.equal(play(LIVE, "stopTime", STOPPED, "seek", "follow", ARRIVE).clock, "stopped");
  assert.equal(play(LIVE, "stopTime", "runTimeSoon", ARRIVE).clock, "running");
});

test("a late report does not make held time stay stopped", () => {
  assert.deepEqual(play(LIVE, "seek", RUNNING, STOPPED, "follow", ARRIVE), LIVE);
});

test("another tab can stop and start time", () => {
  assert.equal(play(LIVE, STOPPED, ARRIVE).clock, "stopped");
  assert.deepEqual(play(LIVE, STOPPED, RUNNING), LIVE);
});

test("time waits for the end of a lesson, or for the change after a back", () => {
  const waiting = play(LIVE, { ...STOPPED, canRun: false }, { ...ARRIVE, canRun: false });
  assert.equal(waiting.clock, "held");
  assert.deepEqual(play(waiting, ARRIVE), LIVE);
});

test("a change in the past plays on, and a refused one stays", () => {
  const sent = play(LIVE, "seek", { type: "await", awaited: { type: "continue", hasLine: true, from: "rewound" } });
  assert.equal(play(sent, "follow", ARRIVE).clock, "held");
  assert.equal(play(sent, { type: "answer", isRefused: true }).mode, "rewound");
  assert.deepEqual(play(sent, STOPPED, { type: "answer", isRefused: false }, ARRIVE), { ...LIVE, awaited: undefined });
});

test("visits return to where the first one began", () => {
  const visit = (position) => ({ type: "visit", from: { step: 0, position }, isAtEnd: false });
  assert.deepEqual(play(LIVE, visit(5), visit(2)).origin, { step: 0, position: 5, isPresent: true });
  assert.equal(play(LIVE, "pause", visit(5)).origin.isPresent, true);
  assert.equal(play(LIVE, "seek", visit(5)).origin.isPresent, false);
  assert.equal(play(LIVE, visit(5), "endVisit").origin, undefined);
});
