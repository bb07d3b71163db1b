// Locks and shards: one track each below the members, with a bar for every hold. Register requests have two tracks.

const TRACK = 16, SECTION_TITLE = 24, SECTION_MAX = 520, LISTED_MAX = 12;

const holderColour = (member) => `hsl(${(205 + member * 137.5) % 360} 58% ${[76, 66, 84][member % 3]}%)`;

/** Returns the track of a lock, or one track for each shard of a set. */
function tracksOf({ name, shards, holds }) {
  const tracks = Array.from({ length: shards ?? 1 }, (_, shard) => ({
    label: shards ? String(shard) : name,
    title: shards ? `shard ${shard} of "${name}"` : `lock "${name}"`,
    holds: [],
  }));

  for (const [shard, member, token, from, until] of holds) {
    tracks[shard].holds.push({ member, token, from, until: until ?? Infinity });
  }
  for (const track of tracks) track.holds.sort((one, other) => one.from - other.from || one.until - other.until);
  return tracks;
}

function makeSection(title, tracks) {
  const high = Math.min(SECTION_MAX / tracks.length, TRACK);
  if (high >= 10) return { title, tracks, high };

  // Thin tracks have no labels. Sorting them by their holders merges them into readable bands.
  for (const track of tracks) track.history = track.holds.map((hold) => 1e6 + hold.member).join();
  tracks.sort((one, other) => (one.history > other.history) - (one.history < other.history));
  return { title: `${title}, sorted by holder`, tracks, high };
}

/** Returns the track of the register requests that have succeeded, or that of all others. */
function registerTrack(succeeded) {
  const calls = run.registers.filter((call) => call.succeeded === succeeded);
  return {
    label: succeeded ? "succeeded" : "failed or open",
    title: succeeded ? "successful register requests" : "failed or open register requests",
    hasRequests: true,
    holds: calls.map((call) => ({ ...call, until: call.until ?? Infinity })).sort((one, other) => one.from - other.from),
  };
}

/** One section for all locks, one for each shard set, and one for the registers. */
const sections = (() => {
  const locks = run.holders.groups.filter((group) => !group.shards).flatMap(tracksOf);
  const sets = run.holders.groups.filter((group) => group.shards);
  return [
    ...(locks.length ? [makeSection(`Locks (${locks.length})`, locks)] : []),
    ...sets.map((set) => makeSection(`Shards of "${clip(set.name, 40)}" (${set.shards})`, tracksOf(set))),
    ...(run.registers.length ? [makeSection("Latest register requests", [true, false].map(registerTrack))] : []),
  ];
})();
const tracks = sections.flatMap((section) => section.tracks);
const exclusiveTracks = tracks.filter((track) => !track.hasRequests);
const holds = tracks.flatMap((track) => track.holds);

/** The periods in which a track had several holders. */
const overlaps = exclusiveTracks.flatMap((track) => {
  const found = [];
  let heldUntil = 0;
  for (const { from, until } of track.holds) {
    if (from < heldUntil) found.push({ track, from, until: Math.min(until, heldUntil) });
    heldUntil = Math.max(heldUntil, until);
  }
  return found;
});

const holdsAt = (track, at) => track.holds.filter(({ from, until }) => from <= at && at < until);
const trackAt = (py) => tracks.find(({ y, high }) => py >= y && py < y + high);

/** Places the sections from `y` downwards, and returns where they end. */
function layOutHolders(y) {
  for (const section of sections) {
    y += SECTION_TITLE;
    section.y = y;
    for (const track of section.tracks) {
      Object.assign(track, { y, high: section.high });
      y += section.high;
    }
  }
  return y;
}

/** The horizontal extent of a period. A short period stays visible, even at the right edge. */
function extent({ from, until }, widthMin) {
  const start = clamp(x(from), left, left + wide - widthMin);
  return { x: start, width: Math.max(Math.min(x(until), left + wide) - start, widthMin) };
}

function paintHolders() {
  for (const section of sections) {
    draw(marks, "text", { class: "halo", x: left, y: section.y - 6, "font-weight": 600 }, section.title);
    paintBars(section);
    if (section.high >= 10) section.tracks.forEach(paintTrackLabels);
  }

  for (const overlap of overlaps.filter(({ from, until }) => isVisible(from, until))) {
    const { y, high } = overlap.track;
    draw(marks, "rect", { class: "overlap", ...extent(overlap, 5), y, height: Math.max(high, 3) });
  }

  // A swatch beside each holder's row is the key to the colours.
  for (const member of new Set(holds.map((hold) => hold.member))) {
    if (!rows[member]) continue;
    const { y, high } = rows[member];
    draw(part("over"), "rect", { x: left - 5, y, width: 5, height: high * 0.95, fill: holderColour(member) });
  }

  if (state.track) {
    const { y, high } = state.track;
    draw(part("over"), "rect", { class: "cursor", x: left, y: y - 1, width: wide, height: high + 1 });
  }
}

/** Draws one path for each holder, because thousands of elements would make zooming slow. */
function paintBars({ tracks, high }) {
  const height = high >= 5 ? high - 1 : high;
  const paths = new Map();
  for (const track of tracks) {
    for (const hold of track.holds.filter(({ from, until }) => isVisible(from, until))) {
      const bar = extent(hold, 1);
      const outline = `M${bar.x} ${track.y}h${bar.width}v${height}h${-bar.width}z`;
      paths.set(hold.member, (paths.get(hold.member) ?? "") + outline);
    }
  }

  for (const [member, d] of paths) draw(marks, "path", { class: "held", d, fill: holderColour(member) });
}

function paintTrackLabels(track) {
  const y = track.y + track.high / 2 + 4;
  const text = clip(track.label, Math.floor((left - 11) / 7.2));
  const name = draw(part("over"), "text", { class: "faint", x: left - 7, y, "text-anchor": "end" }, text);
  draw(name, "title", {}, track.title);

  for (const hold of track.holds) {
    const bar = extent(hold, 1);
    const holder = short(hold.member);
    if (bar.width > holder.length * 7.2 + 6) draw(marks, "text", { class: "holder", x: bar.x + 3, y }, holder);
  }
}

/** Lists what a member holds at a time. Each entry selects its track. */
function tellHoldings(member, at) {
  const held = exclusiveTracks.filter((track) => holdsAt(track, at).some((hold) => hold.member === member));
  if (!held.length) return;

  html(detail, "h3", `Its locks and shards (${held.length})`);
  const list = html(detail, "ul");
  for (const track of held.slice(0, LISTED_MAX)) {
    html(html(list, "li"), "button", track.title, { type: "button", onclick: () => choose(member, at, track) });
  }
  if (held.length > LISTED_MAX) html(list, "li", `and ${held.length - LISTED_MAX} more`);
}

/** Lists the holders of the selected track around the selected time. */
function tellTrack() {
  const { track, at } = state;
  const current = holdsAt(track, at);
  detail.replaceChildren();
  html(detail, "h2", `${track.title} at ${clock(at, 1e6)}`);
  const holders = current.map((hold) => label(hold.member)).join(" and ");
  if (!track.hasRequests) html(detail, "p", holders ? `Held by ${holders}.` : "No holder is recorded.");

  const next = first(track.holds.length, (i) => track.holds[i].from > at);
  const list = html(detail, "ul");
  for (const hold of track.holds.slice(Math.max(next - LISTED_MAX, 0), next + LISTED_MAX)) {
    const until = hold.until === Infinity ? "the end" : clock(hold.until, 1e6);
    const row = item(list, hold.from, `to ${until}: ${label(hold.member)}, ${hold.text ?? `token ${hold.token}`}`);
    row.classList.toggle("here", current.includes(hold));
  }
}
