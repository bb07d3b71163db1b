// Queries over the recorded run. Times are in microseconds, and members are numbered from 0.

const run = JSON.parse(document.getElementById("data").textContent);
const count = run.names.length;
const VERBS = ["sees", "suspects", "marks down", "sees the leave of", "forgets"];

/** Returns the first position at which the monotonic predicate `after` is true. */
function first(length, after) {
  let [low, high] = [0, length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (after(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Columns of numbers. The first column is delta-encoded. */
const datagrams = (() => {
  const { sent, from, to, took, lost, text } = run.datagrams;
  const all = { length: sent.length, from, to, text, lost: Uint8Array.from(lost) };
  all.sent = new Float64Array(sent.length);
  all.ended = new Float64Array(sent.length);
  let at = 0;
  for (let i = 0; i < sent.length; i++) {
    at += sent[i];
    all.sent[i] = at;
    all.ended[i] = at + took[i];
  }
  return all;
})();

/** Whether a process was a member at a time. */
function isMember(member, at) {
  const times = run.present[member] || [];
  return first(times.length, (i) => times[i] > at) % 2 === 1;
}

/** Calls `change(at, opinion, members)` for each change of a member's view up to a time. */
function changes(member, until, change) {
  const numbers = run.opinions[member] || [];
  let at = 0;
  for (let i = 0; i < numbers.length; ) {
    at += numbers[i];
    if (at > until) return;
    const [opinion, length] = [numbers[i + 1], numbers[i + 2]];
    const members = [];
    let last = 0;
    for (let j = 0; j < length; j++) members.push((last += numbers[i + 3 + j]));
    change(at, opinion, members);
    i += 3 + length;
  }
}

/** Returns a member's view at a time. */
function view(member, at) {
  const held = new Uint8Array(count).fill(UNKNOWN);
  changes(member, at, (_, opinion, members) => {
    if (opinion === BLANK) held.fill(UNKNOWN);
    else for (const other of members) if (other < count) held[other] = opinion;
  });
  return held;
}

/** Returns the changes of a member's member count, which includes itself. */
function seen(member) {
  const steps = [];
  const held = new Uint8Array(count).fill(UNKNOWN);
  let alive = 1;
  changes(member, Infinity, (at, opinion, members) => {
    if (opinion === BLANK) {
      held.fill(UNKNOWN);
      alive = 1;
    } else {
      for (const other of members) {
        if (other >= count) continue;
        alive += (opinion <= SUSPECT) - (held[other] <= SUSPECT);
        held[other] = opinion;
      }
    }
    if (steps.length && steps[steps.length - 1][0] === at) steps.pop();
    steps.push([at, alive]);
  });
  return steps;
}

/** The changes of the true member count. */
const running = (() => {
  const turns = run.present.flatMap((times) => times.map((at, i) => [at, i % 2 ? -1 : 1]));
  turns.sort((one, other) => one[0] - other[0]);
  const steps = [[0, 0]];
  for (const [at, by] of turns) {
    const last = steps[steps.length - 1];
    if (last[0] === at) last[1] += by;
    else steps.push([at, last[1] + by]);
  }
  return steps;
})();

const valueAt = (steps, at) => (steps[first(steps.length, (i) => steps[i][0] > at) - 1] || [0, 0])[1];

/** Whether a partition separated two running members at a time. */
function isSeparated(member, other, at) {
  const sides = valueAt(run.sides, at) || [];
  return isMember(other, at) && (sides[member] ?? 0) !== (sides[other] ?? 0);
}

/** The members about which a view is outdated. It is correct to miss a member that is behind a partition. */
const outdated = (member, at, held) => mistakes(member, at, held).filter((other) => !isSeparated(member, other, at));

/** Returns a datagram's causal future: which members it can have affected, when, and by which datagram. */
function future(which) {
  const known = new Map([[datagrams.from[which], { at: datagrams.sent[which], by: -1 }]]);
  const reach = (i) => {
    const [to, at] = [datagrams.to[i], datagrams.ended[i]];
    if (datagrams.lost[i] || to < 0 || (known.has(to) && known.get(to).at <= at)) return;
    known.set(to, { at, by: i });
  };
  reach(which);
  for (let i = which + 1; i < datagrams.length; i++) {
    const from = known.get(datagrams.from[i]);
    // Follow only this datagram from the sender, not its other datagrams.
    if (from && from.by >= 0 && from.at <= datagrams.sent[i]) reach(i);
  }
  known.delete(datagrams.from[which]);
  return known;
}

const byEnd = (() => {
  let order = null;
  return () => (order ||= Uint32Array.from(datagrams.sent.keys()).sort((a, b) => datagrams.ended[b] - datagrams.ended[a]));
})();

/** Returns a datagram's causal past: each member's latest datagram that can have affected the sender. */
function past(which) {
  const told = new Map([[datagrams.from[which], { at: datagrams.sent[which], by: -1 }]]);
  for (const i of byEnd()) {
    const to = told.get(datagrams.to[i]);
    if (datagrams.lost[i] || !to || datagrams.ended[i] > to.at) continue;
    const before = told.get(datagrams.from[i]);
    if (!before || before.at < datagrams.sent[i]) told.set(datagrams.from[i], { at: datagrams.sent[i], by: i });
  }
  told.delete(datagrams.from[which]);
  return told;
}
