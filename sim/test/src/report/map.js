// Lays out and draws the heat map.

const marks = part("marks");
/** The visible time span, the cursor position, and the selected datagram or track. */
const state = { from: 0, to: run.end || 1, member: -1, at: 0, datagram: -1, track: null };
const concerned = run.concerned.slice();
const LANE = 18, LANES_MAX = 5, WRONG = 30, AXIS = 20, TALL = 22, ARROWS_MAX = 220;
const FLAG = run.violation ? 20 : 4;
let left = 50, wide = 600, top_ = 0, rows = [], bottom = 0;

const x = (at) => left + ((at - state.from) / (state.to - state.from)) * wide;
const time = (px) => Math.round(state.from + ((px - left) / wide) * (state.to - state.from));
const middle = (member) => rows[member].y + rows[member].high / 2;
const isVisible = (from, until) => until >= state.from && from <= state.to;

/** Formats a time with the precision that the visible span needs. */
function clock(at, span = state.to - state.from) {
  const digits = span < 2e4 ? 6 : span < 2e7 ? 3 : 2;
  return `${(at / 1e6).toFixed(digits)} s`;
}

/** Up to 60 members get rows of equal height. With more, the affected members come first and get tall rows. */
function layOut() {
  const width = Math.max(map.clientWidth, 280);
  const longest = Math.max(...run.names.map((name, i) => (name ? Math.min(name.length, 14) : short(i).length)), 3);
  const longestLabel = tracks.reduce((most, track) => Math.max(most, Math.min(track.label.length, 18)), longest);
  left = Math.max(Math.min(longestLabel * 7.2 + 12, width / 4), 70);
  wide = width - left - 12;
  const lanes = packLanes();
  top_ = FLAG + Math.min(lanes, LANES_MAX) * LANE + WRONG + AXIS;
  rows = new Array(count);
  let y = top_;
  const place = (member, high) => {
    rows[member] = { y, high };
    y += high;
  };
  if (count <= 60) {
    const high = clamp(Math.floor((tracks.length ? 300 : 620) / count), 12, 44);
    for (let i = 0; i < count; i++) place(i, high);
  } else {
    concerned.forEach((member) => place(member, TALL));
    y += concerned.length ? 18 : 0;
    const high = clamp(560 / (count - concerned.length), 1.2, 8);
    for (let i = 0; i < count; i++) if (!rows[i]) place(i, high);
  }
  bottom = layOutHolders(y);
  map.setAttribute("height", bottom + 22);
  const frame = { x: left, y: 0, width: wide, height: bottom + 22 };
  for (const [key, value] of Object.entries(frame)) part("frame").setAttribute(key, value);
}

const cuts = run.faults.filter((fault) => fault.kind === "cut");

/** Assigns lanes to partitions, so that concurrent partitions do not overlap. */
function packLanes() {
  const free = [];
  for (const cut of cuts) {
    const lane = free.findIndex((until) => until <= cut.from);
    cut.lane = lane < 0 ? free.length : lane;
    free[cut.lane] = cut.until ?? run.end;
  }
  return free.length;
}

function paint() {
  const cells = part("cells");
  const scale = (wide / Number(cells.dataset.columns)) * (run.end / (state.to - state.from));
  cells.setAttribute("transform", `matrix(${scale} 0 0 1 ${x(0)} 0)`);
  [...cells.children].forEach((row, i) => {
    const gap = rows[i].high >= 10 ? 1.5 : 0;
    row.setAttribute("transform", `translate(0 ${rows[i].y}) scale(1 ${rows[i].high - gap})`);
  });
  for (const group of [marks, part("under"), part("over")]) group.replaceChildren();
  paintAxis();
  paintLabels();
  paintCuts();
  paintWrong();
  for (let i = 0; i < count; i++) if (rows[i].high >= 12) paintRow(i);
  paintHolders();
  paintFailure();
  paintDatagrams();
  paintCursor();
}

function paintAxis() {
  const span = state.to - state.from;
  const least = (span * 90) / wide;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = [1, 2, 5, 10].map((times) => times * power).find((step) => step >= least);
  const digits = Math.max(0, -Math.floor(Math.log10(step / 1e6) + 1e-9));
  for (let at = Math.ceil(state.from / step) * step; at <= state.to; at += step) {
    draw(part("under"), "path", { class: "grid", d: `M${x(at)} ${top_ - 5}V${bottom}` });
    const anchor = x(at) > left + wide - 20 ? "end" : "middle";
    const text = { class: "faint", x: x(at), "text-anchor": anchor };
    draw(part("over"), "text", { ...text, y: top_ - 8 }, `${(at / 1e6).toFixed(digits)} s`);
    if (bottom - top_ > 300) draw(part("over"), "text", { ...text, y: bottom + 15 }, `${(at / 1e6).toFixed(digits)} s`);
  }
}

function paintLabels() {
  let free = 0;
  for (let i = 0; i < count; i++) {
    const { y, high } = rows[i];
    const is_tall = high >= 10;
    if (!is_tall && (y < free || (i + 1) % 10)) continue;
    if (!is_tall) free = y + 26;
    const name = /^n\d+$/.test(run.names[i]) ? short(i) : run.names[i] || short(i);
    const text = name.length > 14 ? `${name.slice(0, 13)}…` : name;
    const place = { class: is_tall ? "" : "faint", x: left - 7, y: y + high / 2 + 4, "text-anchor": "end" };
    const shown = draw(part("over"), "text", place, text);
    draw(shown, "title", {}, label(i));
  }
  if (count > 60 && concerned.length) {
    const text = `the other ${count - concerned.length} members, one thin row each`;
    const y = rows[concerned[concerned.length - 1]].y + TALL + 13;
    draw(part("over"), "text", { class: "faint", x: left, y }, text);
  }
}

function paintCuts() {
  for (const cut of cuts.filter((cut) => cut.lane < LANES_MAX)) {
    const until = cut.until ?? run.end;
    if (!isVisible(cut.from, until)) continue;
    const [from, to] = [Math.max(x(cut.from), left), Math.min(x(until), left + wide)];
    const y = FLAG + cut.lane * LANE;
    const band = draw(marks, "rect", { class: "cut", x: from, y, width: Math.max(to - from, 2), height: LANE - 4 });
    draw(band, "title", {}, cut.text);
    const room = Math.floor((left + wide - from) / 6.6);
    const others = cuts.some((other) => other !== cut && other.lane === cut.lane && other.from > cut.from);
    const fits = others ? Math.floor((to - from) / 6.6) : room;
    if (fits > 5) draw(marks, "text", { class: "halo", x: from + 5, y: y + 11 }, clip(cut.text, fits));
  }
}

/** Plots the number of members with an outdated view. */
function paintWrong() {
  const high = Math.max(...run.wrong, 1);
  const [base, width] = [top_ - AXIS - 3, run.end / run.wrong.length];
  const y = (wrong) => base - (wrong / high) * (WRONG - 14);
  const steps = run.wrong.map((wrong, i) => `L${x(i * width)} ${y(wrong)}H${x((i + 1) * width)}`);
  draw(marks, "path", { class: "wrong", d: `M${x(0)} ${base}${steps.join("")}V${base}z` });
  const label = draw(part("over"), "text", { class: "faint", x: left - 7, y: base - 4, "text-anchor": "end" }, "outdated");
  draw(label, "title", {}, `Number of members with an outdated view. The peak is ${Math.max(...run.wrong, 0)}.`);
}

const steps = new Map();

/** Draws the faults, leases and member counts of a tall row. */
function paintRow(member) {
  const { y, high } = rows[member];
  for (const fault of run.faults) {
    const until = fault.until ?? run.end;
    if (fault.nodes.length > 8 || !fault.nodes.includes(member) || !isVisible(fault.from, until)) continue;
    const [from, to] = [Math.max(x(fault.from), left), Math.min(x(until), left + wide)];
    const width = Math.max(to - from, 2);
    if (fault.kind === "cut") draw(marks, "path", { class: "named", d: `M${from} ${y + high - 3}h${width}` });
    else if (fault.kind === "crash") draw(marks, "path", { class: "gone", d: `M${from} ${y + high / 2}h${width}` });
    else draw(marks, "rect", { class: "striped", x: from, y, width, height: high - 1.5 });
    const crash = fault.text.endsWith("has exited") ? "exited" : "crashed";
    const word = { crash, pause: "paused", disk: "disk fails" }[fault.kind];
    if (word && width > 60 && high >= 14) draw(marks, "text", { class: "halo", x: from + 5, y: y + high / 2 + 4 }, word);
  }
  paintAbsence(member);
  for (const [leader, token, since, until] of run.leases) {
    if (leader !== member || !isVisible(since, until)) continue;
    const [from, to] = [Math.max(x(since), left), Math.min(x(until), left + wide)];
    const bar = draw(marks, "rect", { class: "lease", x: from, y, width: Math.max(to - from, 2), height: high >= 20 ? 5 : 3 });
    draw(bar, "title", {}, `${label(member)} leads with token ${token}`);
    if (to - from > 60 && high >= 22) draw(marks, "text", { class: "halo", x: from + 4, y: y + 16 }, "leads");
  }
  if (high >= 20) paintSeen(member);
}

/** Labels the periods in which a running process is not a member, because it has left or stopped. */
function paintAbsence(member) {
  const { y, high } = rows[member];
  const times = run.present[member];
  for (let i = 1; i < times.length; i += 2) {
    const [gone, back] = [times[i], times[i + 1] ?? run.end];
    const crashed = run.faults.some(({ kind, nodes, from, until }) => kind === "crash" && nodes[0] === member && from < back && (until ?? run.end) >= gone);
    const [from, to] = [Math.max(x(gone), left), Math.min(x(back), left + wide)];
    if (crashed || to - from < 70 || high < 14) continue;
    draw(marks, "text", { class: "faint", x: from + 5, y: y + high / 2 + 4 }, "not a member");
  }
}

/** Labels the wide cells of an outdated view with its member count and the true count. */
function paintSeen(member) {
  if (!steps.has(member)) steps.set(member, seen(member));
  const own = steps.get(member);
  const { y, high } = rows[member];
  const turns = [...own, ...running].map(([at]) => at).concat(run.present[member], run.end);
  const times = [...new Set(turns)].sort((one, other) => one - other);
  let begun = 0;
  let before = "";
  for (const at of times) {
    const [sees, runs] = [valueAt(own, at), valueAt(running, at)];
    const is_wrong = at < run.end && isMember(member, at) && sees !== runs;
    const text = !is_wrong ? "" : sees < runs ? `sees ${sees} of ${runs}` : `sees ${sees}, ${runs} run`;
    if (text === before) continue;
    const [from, to] = [Math.max(x(begun), left), Math.min(x(at), left + wide)];
    if (before && to - from > before.length * 6.6 + 8) {
      draw(marks, "text", { class: "halo", x: (from + to) / 2, y: y + high / 2 + 4, "text-anchor": "middle" }, before);
    }
    [begun, before] = [at, text];
  }
}

function paintFailure() {
  const failed = run.violation;
  if (!failed || !isVisible(failed.at, failed.at)) return;
  const at = x(failed.at);
  draw(part("over"), "path", { class: "failed", d: `M${at} 4V${bottom}` });
  if (failed.node !== null) {
    const { y, high } = rows[failed.node];
    draw(part("over"), "rect", { class: "failed", x: left - 1, y: y - 1, width: wide + 2, height: high });
  }
  const is_right = at > left + wide / 2;
  const place = { class: "flag halo", x: at + (is_right ? -6 : 6), y: 14, "text-anchor": is_right ? "end" : "start" };
  draw(part("over"), "text", { ...place, "font-size": 14 }, `✗ ${failed.check} failed`);
}

/** Draws the visible datagrams between tall rows, if they fit. The list beside the map has all of them. */
function visible() {
  const begin = first(datagrams.length, (i) => datagrams.sent[i] >= state.from);
  const shown = [];
  for (let i = begin; i < datagrams.length && datagrams.sent[i] <= state.to; i++) {
    const is_tall = (member) => rows[member]?.high >= 10;
    if (!is_tall(datagrams.from[i]) || !is_tall(datagrams.to[i])) continue;
    if (shown.push(i) > ARROWS_MAX) return [];
  }
  return shown;
}

function arrow(which, kind) {
  const [from, to] = [datagrams.from[which], datagrams.to[which]];
  if (!rows[from]) return;
  const start = `M${x(datagrams.sent[which])} ${middle(from)}`;
  const lost = datagrams.lost[which] > 0;
  const end = rows[to] ? `L${x(datagrams.ended[which])} ${middle(to)}` : "v12";
  draw(marks, "path", { class: `sent ${lost ? "lost" : ""} ${kind}`, d: start + end, "marker-end": "url(#tip)" });
  if (lost) {
    const [px, py] = rows[to] ? [(x(datagrams.sent[which]) + x(datagrams.ended[which])) / 2, (middle(from) + middle(to)) / 2] : [x(datagrams.sent[which]), middle(from) + 12];
    draw(marks, "text", { class: "halo", x: px, y: py + 4, "text-anchor": "middle" }, "✕");
  }
  const area = draw(marks, "path", { class: "hit", d: start + end });
  area.dataset.datagram = which;
  draw(area, "title", {}, describe(which));
}

function paintDatagrams() {
  visible().forEach((which) => arrow(which, ""));
  if (state.datagram < 0) return;
  for (const { by } of past(state.datagram).values()) arrow(by, "past");
  for (const { by } of future(state.datagram).values()) if (by !== state.datagram) arrow(by, "future");
  arrow(state.datagram, "chosen");
}

function paintCursor() {
  if (state.member < 0) return;
  const { y, high } = rows[state.member];
  const at = x(state.at);
  const over = part("over");
  if (at >= left && at <= left + wide) {
    draw(over, "path", { class: "cursor", d: `M${at} ${top_}V${bottom}`, "stroke-dasharray": "2 3" });
    draw(over, "rect", { class: "cursor", x: at - 4, y: y - 1, width: 8, height: Math.max(high, 4) + 1 });
  }
  if (high < 10) draw(over, "text", { class: "halo", x: left - 7, y: y + high / 2 + 4, "text-anchor": "end", "font-weight": 700 }, short(state.member));
}
