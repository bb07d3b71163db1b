// The verdict, the details of the selected cell or datagram, and the keyboard and mouse controls.

function describe(which) {
  const text = run.texts[datagrams.text[which]] || "(content not recorded)";
  const fate = datagrams.lost[which] ? `LOST: ${run.datagrams.reasons[datagrams.lost[which] - 1]}` : `took ${((datagrams.ended[which] - datagrams.sent[which]) / 1e3).toFixed(1)} ms`;
  return `${short(datagrams.from[which])} → ${short(datagrams.to[which])}, ${fate}: ${text}`;
}

function item(list, at, text, which) {
  const row = html(list, "li");
  const target = which === undefined ? row : html(row, "button", undefined, { type: "button" });
  if (which !== undefined) target.dataset.datagram = which;
  html(target, "time", clock(at, 1e6));
  target.append(` ${text}`);
  return row;
}

/** Summarises the state of a member at a time. */
function condition(member, at) {
  const holds = (fault) => fault.nodes.includes(member) && fault.from <= at && (fault.until ?? Infinity) > at;
  const faults = run.faults.filter(holds).map((fault) => fault.text);
  const lease = run.leases.find(([leader, , from, until]) => leader === member && from <= at && until > at);
  const words = [isMember(member, at) ? "It is a member." : "It is not a member."];
  if (lease) words.push(`It leads with token ${lease[1]}.`);
  return words.concat(faults.map((text) => `${text}.`)).join(" ");
}

function tellView(member, at) {
  html(detail, "h3", isMember(member, at) ? "Its view" : "Its last view");
  const held = view(member, at);
  const others = [...held.keys()].filter((other) => other !== member);
  const wrong = isMember(member, at) ? outdated(member, at, held) : [];
  const tell = (text, members, name = "") => members.length && html(detail, "p", `${text} ${group(members)}`, { className: name });
  tell("✗ Running, but not seen as alive:", wrong.filter((other) => held[other] > SUSPECT), "is-wrong");
  tell("✗ Gone, but still seen as alive:", wrong.filter((other) => held[other] <= SUSPECT), "is-wrong");
  if (isMember(member, at)) tell("Behind a partition:", others.filter((other) => isSeparated(member, other, at)));
  ["Alive:", "Suspected:", "Down:", "Left:"].forEach((text, opinion) => tell(text, others.filter((other) => held[other] === opinion)));
}

/** The last events of a member before a time, and the next ones. */
function tellEvents(member, at) {
  const events = run.events.filter(([, node]) => node === member || node < 0).map(([when, , text]) => [when, text]);
  changes(member, Infinity, (when, opinion, members) => {
    if (opinion !== BLANK) events.push([when, `${VERBS[opinion]} ${group(members)}`]);
  });
  events.sort((one, other) => one[0] - other[0]);
  const next = first(events.length, (i) => events[i][0] > at);
  const near = events.slice(Math.max(next - 7, 0), next + 4);
  if (!near.length) return;
  html(detail, "h3", "Its commands and notices");
  const list = html(detail, "ul");
  near.forEach(([when, text]) => item(list, when, text).classList.toggle("here", when <= at));
}

function tellDatagrams(member, at) {
  const isOwn = (i) => datagrams.from[i] === member || datagrams.to[i] === member;
  const next = first(datagrams.length, (i) => datagrams.sent[i] > at);
  const near = [];
  for (let i = next - 1; i >= 0 && near.length < 7; i--) if (isOwn(i)) near.unshift(i);
  for (let i = next, more = 0; i < datagrams.length && more < 5; i++) if (isOwn(i)) more = near.push(i) && more + 1;
  html(detail, "h3", "Its datagrams");
  const { forgotten } = run.datagrams;
  if (forgotten && at < datagrams.sent[0]) html(detail, "p", `The report contains the last ${datagrams.length} datagrams, from ${clock(datagrams.sent[0])} on.`);
  if (!near.length) return html(detail, "p", "None.");
  const list = html(detail, "ul");
  near.forEach((which) => item(list, datagrams.sent[which], describe(which), which));
}

function tellCell() {
  const { member, at } = state;
  detail.replaceChildren();
  html(detail, "h2", `${label(member)} at ${clock(at, 1e6)}`);
  html(detail, "p", condition(member, at));
  if (run.opinions[member]) tellView(member, at);
  else html(detail, "p", "Its view was omitted to limit the size of the report. Run again with fewer members.");
  tellHoldings(member, at);
  tellEvents(member, at);
  tellDatagrams(member, at);
}

function tellDatagram() {
  const which = state.datagram;
  detail.replaceChildren();
  html(detail, "h2", `A datagram at ${clock(datagrams.sent[which], 1e6)}`);
  html(detail, "p", describe(which));
  const tell = (title, text, steps) => {
    html(detail, "h3", title);
    html(detail, "p", text);
    const list = html(detail, "ul");
    steps.forEach(({ by }) => item(list, datagrams.sent[by], describe(by), by));
  };
  const before = [...past(which).values()].sort((one, other) => other.at - one.at).slice(0, 8).reverse();
  tell("Its past (dashed)", before.length ? "The latest datagrams that had reached its sender, directly or indirectly:" : "Its sender had received nothing.", before);
  const after = [...future(which).values()].sort((one, other) => one.at - other.at);
  const through = after.filter(({ by }) => by !== which);
  let reached = "It was not delivered, so it affected no member.";
  if (after.length) reached = "It could affect only its receiver.";
  if (through.length) reached = `By ${clock(after[after.length - 1].at, 1e6)} ${after.length} others could be affected, through:`;
  tell("Its future", reached, through.slice(0, 8));
}

function tellRun() {
  detail.replaceChildren();
  html(detail, "h2", "How to read this");
  for (const text of [
    "Each row is a member, and time runs from left to right. Orange cells show when a member's view is outdated.",
    ...(tracks.length ? ["Each lock and shard has a row in the colour of its holder. Select it to see the fencing tokens."] : []),
    "Select a cell to see the member's view. Select a datagram to see its causal past and future. Zoom in to see datagrams as arrows.",
    "Keys: arrows move, with Shift further; + and − zoom; 0 shows the whole run; N and P go to the next and to the previous fault; F goes to the failure.",
  ]) html(detail, "p", text);
  if (!run.faults.length) return;
  html(detail, "h3", "Injected faults");
  const list = html(detail, "ul");
  run.faults.slice(0, 30).forEach((fault) => {
    const button = html(html(list, "li"), "button", undefined, { type: "button" });
    button.dataset.fault = run.faults.indexOf(fault);
    html(button, "time", clock(fault.from));
    button.append(` ${fault.text}`);
  });
}

function show() {
  paint();
  const is_whole = state.to - state.from >= run.end;
  part("span").textContent = is_whole ? "" : `${clock(state.from)} to ${clock(state.to)} of ${clock(run.end, 1e8)}`;
  if (state.datagram >= 0) tellDatagram();
  else if (state.track) tellTrack();
  else if (state.member >= 0) tellCell();
  else tellRun();
}

/** Shows a span of time that lies within the run. */
function zoom(from, to) {
  const span = clamp(to - from, 200, run.end || 1);
  state.from = clamp(from, 0, Math.max(run.end - span, 0));
  state.to = state.from + span;
}

function scaleBy(factor) {
  const span = state.to - state.from;
  const at = state.member >= 0 && isVisible(state.at, state.at) ? state.at : state.from + span / 2;
  zoom(at - (at - state.from) * factor, at + (state.to - at) * factor);
  show();
}

/** Selects a cell, and scrolls to it if it is not visible. */
function choose(member, at, track = null) {
  state.track = track;
  state.member = clamp(member, 0, count - 1);
  state.at = clamp(at, 0, run.end);
  state.datagram = -1;
  const span = state.to - state.from;
  if (!isVisible(state.at, state.at)) zoom(state.at - span / 2, state.at + span / 2);
  show();
  part("said").textContent = `${label(state.member)} at ${clock(state.at)}. ${condition(state.member, state.at)}`;
}

function chooseDatagram(which) {
  state.datagram = which;
  const [from, to] = [datagrams.sent[which], datagrams.ended[which]];
  const span = Math.max((to - from) * 12, 5e4);
  if (state.to - state.from > span * 6 || !isVisible(from, to)) zoom(from - span / 2, to + span / 2);
  show();
  part("said").textContent = describe(which);
}

/** Returns the member that the violation names, or else a member whose view was outdated at that time. */
const culprit = (() => {
  if (!run.violation) return 0;
  const { at, node } = run.violation;
  const wrong = [...concerned, ...rows.keys(), ...run.names.keys()].find((member) => isMember(member, at) && outdated(member, at).length);
  return node ?? wrong ?? concerned[0] ?? 0;
})();

function toFailure() {
  const { at } = run.violation;
  for (let span = 4e6; span > 1e4; span /= 2) {
    zoom(at - span * 0.9, at + span * 0.1);
    if (visible().length) break;
  }
  choose(culprit, at);
  map.focus({ preventScroll: true });
}

function toFault(step) {
  const times = run.faults.map((fault) => fault.from);
  const from = state.member < 0 ? -1 : state.at;
  const next = step > 0 ? times.findIndex((at) => at > from) : times.findLastIndex((at) => at < from);
  if (next >= 0) choose(run.faults[next].nodes[0] ?? Math.max(state.member, 0), times[next]);
}

/** The members in the order of their rows. */
const order = () => [...rows.keys()].sort((one, other) => rows[one].y - rows[other].y);

function move(down, right) {
  const places = order();
  const place = clamp(places.indexOf(state.member) + down, 0, count - 1);
  choose(places[place], (state.member < 0 ? state.from : state.at) + (right * (state.to - state.from)) / 100);
}

const keys = {
  ArrowUp: (by) => move(-by, 0), ArrowDown: (by) => move(by, 0), ArrowLeft: (by) => move(0, -by), ArrowRight: (by) => move(0, by),
  "+": () => scaleBy(0.5), "=": () => scaleBy(0.5), "-": () => scaleBy(2),
  0: () => (zoom(0, run.end), show()), n: () => toFault(1), p: () => toFault(-1), f: () => run.violation && toFailure(),
};

map.addEventListener("keydown", (event) => {
  const action = keys[event.key.length > 1 ? event.key : event.key.toLowerCase()];
  if (!action || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  action(event.shiftKey ? 10 : 1);
});

document.addEventListener("click", (event) => {
  const target = event.target.closest("[data-datagram], [data-fault]");
  if (target?.dataset.datagram) return chooseDatagram(Number(target.dataset.datagram));
  if (target) {
    const fault = run.faults[target.dataset.fault];
    return choose(fault.nodes[0] ?? 0, fault.from);
  }
  if (!map.contains(event.target)) return;
  const box = map.getBoundingClientRect();
  const [px, py] = [event.clientX - box.left, event.clientY - box.top];
  const member = rows.findIndex(({ y, high }) => py >= y && py < y + high);
  if (member >= 0 && px >= left) choose(member, time(px));

  const track = trackAt(py);
  const at = time(Math.max(px, left));
  if (track) choose(holdsAt(track, at)[0]?.member ?? state.member, at, track);
});

part("help").onclick = tellRun;
part("whole").onclick = keys[0];
part("in").onclick = keys["+"];
part("out").onclick = keys["-"];
const pan = (part) => {
  const span = state.to - state.from;
  zoom(state.from + span * part, state.to + span * part);
  show();
};
part("earlier").onclick = () => pan(-0.5);
part("later").onclick = () => pan(0.5);
part("member").onchange = (event) => {
  const text = event.target.value.trim();
  const named = run.names.indexOf(text);
  const member = text && named >= 0 ? named : Number(text.replace(/^n/i, "")) - 1;
  const known = Number.isInteger(member) && member >= 0 && member < count;
  event.target.setCustomValidity(known ? "" : `Enter a member from n1 to n${count}.`);
  event.target.reportValidity();
  if (!known) return;
  if (count > 60 && !concerned.includes(member)) {
    concerned.unshift(member);
    layOut();
  }
  choose(member, state.member < 0 ? state.to : state.at);
};

/** Finds the most common error in the members' views at a time, which often explains the failure. */
function tellMistakes(parent, at) {
  const members = run.names.map((_, member) => member).filter((member) => isMember(member, at) && run.opinions[member]);
  const wrong = new Map();
  for (const member of members) {
    for (const other of outdated(member, at)) wrong.set(other, (wrong.get(other) || 0) + 1);
  }
  const all = [...wrong].sort((one, other) => other[1] - one[1]);
  const tell = (begin, others) => {
    if (!others.length) return;
    const few = others.slice(0, 3).map(([other, by]) => `${label(other)} (${by} of ${members.length} members)`);
    const more = others.length > 3 ? ` and ${others.length - 3} others` : "";
    html(parent, "p", `${begin} ${few.join(", ")}${more}.`);
  };
  tell("Gone, but still seen as alive at that time:", all.filter(([other]) => !isMember(other, at)));
  tell("Running, but not seen as alive at that time:", all.filter(([other]) => isMember(other, at)));
}

/** Shows the events that led to the failure. A long list is collapsed. */
function tellCauses(parent) {
  if (!run.causes.length) return;
  const story = html(parent, "details", undefined, { open: run.causes.length <= 12 });
  html(story, "summary", "Events that led to the failure");
  const list = html(story, "ul");
  for (const [at, member, text] of run.causes) {
    const button = html(html(list, "li"), "button", undefined, { type: "button" });
    button.onclick = () => choose(Math.max(member, 0), at);
    html(button, "time", clock(at, 1e6));
    button.append(` ${member < 0 ? "" : short(member)} ${text}`);
  }
}

function tellApps(parent) {
  if (!run.apps.length) return;
  const states = html(parent, "details");
  html(states, "summary", "Application state at the failure");
  const list = html(states, "ul");
  for (const [name, state] of run.apps) html(html(list, "li"), "code", `${name}: ${state}`);
}

function tellVerdict() {
  part("title").textContent = run.title;
  if (run.again) {
    part("again").textContent = "Run it again: ";
    html(part("again"), "code", run.again);
  } else part("again").hidden = true;
  const verdict = part("verdict");
  const failed = run.violation;
  if (!failed) {
    html(verdict, "strong", "✓ No check has failed");
    return verdict.append(` in ${clock(run.end, 1e8)} with ${count} members.`);
  }
  verdict.className = "bad";
  html(verdict, "strong", `✗ ${failed.check} failed at ${clock(failed.at, 1e6)}${failed.node === null ? "" : `, ${label(failed.node)}`}`);
  html(verdict, "p", failed.text);
  if (failed.promise) html(verdict, "p", `Guarantee: ${failed.promise}.`);
  tellMistakes(verdict, failed.at);
  tellCauses(verdict);
  tellApps(verdict);
  part("fail").hidden = false;
  part("fail").onclick = toFailure;
}

function tellChecks() {
  const box = part("checks");
  box.hidden = !run.checks.length;
  const failed = run.violation?.check;
  html(box, "summary", `The ${run.checks.length} checks, and the number of cases that each evaluated`);
  const table = html(box, "table");
  const head = html(table, "tr");
  ["", "Check", "Promise", "Cases"].forEach((text) => html(head, "th", text));
  const rank = ([id]) => (id === failed ? 0 : 1);
  for (const [id, promise, judged] of run.checks.slice().sort((one, other) => rank(one) - rank(other))) {
    const row = html(table, "tr");
    [id === failed ? "✗ failed" : judged ? "✓" : "– no case", id, promise, judged].forEach((text) => html(row, "td", text));
  }
}

function tellLegend() {
  const sign = (text, name, attributes) => {
    const entry = html(part("legend"), "span");
    const icon = document.createElementNS(map.namespaceURI, "svg");
    draw(icon, name, attributes);
    entry.append(icon, text);
  };
  const box = { width: "100%", height: "100%" };
  sign("correct view", "rect", { ...box, class: "l8" });
  if (map.querySelector(".l9")) sign("partition detected", "rect", { ...box, class: "l9" });
  sign("partly outdated", "rect", { ...box, class: "l5" });
  sign("mostly outdated", "rect", { ...box, class: "l1" });
  const has = (kind) => run.faults.some((fault) => fault.kind === kind && fault.nodes.length <= 8);
  if (run.leases.length) sign("leads", "rect", { width: "100%", height: 4, class: "lease" });
  if (has("pause") || has("disk")) sign("paused, or disk failure", "rect", { ...box, class: "striped" });
  if (has("crash")) sign("has crashed or exited", "path", { class: "gone", d: "M0 6h30" });
  if (has("cut")) sign("partitioned", "path", { class: "named", d: "M0 8h30" });

  if (holds.length) sign("held, in the holder's colour", "rect", { ...box, fill: holderColour(holds[0].member) });
  if (overlaps.length) sign("several holders", "rect", { ...box, class: "overlap" });
  if (run.holders.omitted) html(part("legend"), "strong", `${run.holders.omitted} earlier holds are omitted.`);
}

/** The time of the last fault, outdated view or change of holder. */
function lastTrouble() {
  const wrong = run.wrong.findLastIndex(Boolean) + 1;
  const ends = run.faults.map((fault) => fault.until ?? fault.from);
  for (const { from, until } of holds) ends.push(until === Infinity ? from : until);
  const last = Math.max((wrong / run.wrong.length) * run.end, ...ends, 0);
  return last > run.end / 2 || !last ? run.end : last;
}

tellVerdict();
tellChecks();
tellLegend();
layOut();
if (run.violation) choose(culprit, run.violation.at);
else {
  zoom(0, lastTrouble() * 1.2);
  show();
}
new ResizeObserver(() => {
  layOut();
  paint();
}).observe(part("run"));
