// The map has a row for each member: its view of every member, whether it leads, its shards, and its messages, keys and locks.

/** The latest response of the simulator, or null if no run is open. */
let frame = null;
/** The messages, keys and locks of that frame, from `columnsOf`. */
let columns = [];
let chosen = 0;
/** For draw.js: the members have only numbers. */
const run = { names: [], twins: [] };
const isMember = (member) => frame.views[member] !== "";
const view = (member) => Uint8Array.from(frame.views[member], Number);

const LEFT_SIDE = 54, TOP = 40;
/** The class and the relative height of a cell, by the observer's opinion. */
const LOOKS = { [ALIVE]: ["up", 1], [SUSPECT]: ["l4", 0.5], [DOWN]: ["down", 1], [LEFT]: ["down", 1] };
/** A map below this width in pixels has the layout for phones. */
const NARROW_WIDTH = 560;
/** The width of a column with a heading, and of one with only a letter that the legend explains. */
const HEADED_COLUMN = 64, LETTERED_COLUMN = 16;
/** The views and the shards need this width together, so the columns lose their headings if less remains. */
const VIEWS_WIDTH_MIN = 240;
/** The sizes and positions in pixels, from `layOut`. */
let box;

const drawnColumns = () => columns.slice(0, COLUMNS_MAX);
const letter = (column) => String.fromCharCode("A".charCodeAt(0) + column);

function layOut() {
  const count = frame.views.length;
  const width = Math.max(map.clientWidth, 280);
  const columnCount = drawnColumns().length;
  const widthBeside = (column) => width - LEFT_SIDE - column * (1 + columnCount) - 14;
  const narrow = width < NARROW_WIDTH || widthBeside(HEADED_COLUMN) < VIEWS_WIDTH_MIN;
  const column = narrow ? LETTERED_COLUMN : HEADED_COLUMN;
  const rest = widthBeside(column);

  const room = width < NARROW_WIDTH ? 300 : innerHeight - scrollY - map.getBoundingClientRect().top - TOP - 44;
  const row = clamp(room / count, Math.min(22, 440 / count), 36);
  const cell = Math.min((rest * (frame.shards ? 0.62 : 1)) / count, Math.max(36, 396 / count));
  const leader = LEFT_SIDE + cell * count, shards = leader + column + (narrow ? 0 : 8);
  const lane = frame.shards ? Math.min(rest - cell * count, 250) : 0;
  box = { narrow, column, row, cell, leader, shards, lane, things: shards + lane, bottom: TOP + row * count };
  box.right = box.things + column * columnCount;

  map.setAttribute("height", box.bottom + (frame.shards ? 34 : 4));
  part("cells").setAttribute("transform", `translate(${LEFT_SIDE} ${TOP}) scale(${cell} ${row})`);
}

/** Draws one path for each look. Adjacent cells with the same look form one rectangle. */
function paintCells() {
  const paths = new Map([["hole", ""]]);
  const gap = box.row >= 10 ? 0.06 : 0;
  const add = ([name, high], x, y, wide) => {
    paths.set(name, `${paths.get(name) || ""}M${x} ${y + 1 - high}h${wide}v${high - gap}h${-wide}z`);
  };
  frame.views.forEach((row, y) => {
    add(["hole", 1], 0, y, row.length);
    for (const { 0: same, index } of row.matchAll(/(.)\1*/g)) {
      if (LOOKS[same[0]]) add(LOOKS[same[0]], index, y, same.length);
    }
  });
  part("cells").replaceChildren();
  for (const [name, d] of paths) draw(part("cells"), "path", { class: name, d });
}

const middle = (member) => TOP + (member + 0.5) * box.row;
const mark = (name, attributes, text) => draw(part("marks"), name, attributes, text);
const write = (text, x, y, anchor, more) => mark("text", { x, y, "text-anchor": anchor, ...more }, text);
const AXIS = { class: "axis" };

/** The members that get a label, if they are `step` pixels apart and a label needs `room`. The selected member always does. */
function labelled(step, room) {
  let free = -Infinity;
  return [...frame.views.keys()].filter((member) => {
    const fits = member === chosen || (member * step >= free && Math.abs(member - chosen) * step >= room);
    if (fits) free = member * step + room;
    return fits;
  });
}

function paintMembers() {
  const { cell, row, leader, bottom, right } = box, center = (LEFT_SIDE + leader) / 2;
  const weight = (member) => ({ "font-weight": member === chosen ? 700 : 400 });
  write("Observed member", center, 14, "middle", AXIS);
  write("Observer: one view per row", 0, 0, "middle", { ...AXIS, transform: `translate(12 ${(TOP + bottom) / 2}) rotate(-90)` });
  for (const member of labelled(row, 13)) write(short(member), LEFT_SIDE - 6, middle(member) + 4, "end", weight(member));
  for (const member of labelled(cell, 26)) write(short(member), LEFT_SIDE + (member + 0.5) * cell, TOP - 8, "middle", weight(member));
  if (cell >= 10) mark("path", { class: "gap", d: frame.views.map((_, x) => `M${LEFT_SIDE + x * cell} ${TOP}V${bottom}`).join("") });
  frame.views.forEach((opinions, member) => {
    if (row >= 10) mark("path", { class: "grid", d: `M${leader + 6} ${TOP + (member + 1) * row}H${right}`, opacity: 0.5 });
    if (opinions !== "") return;
    mark("path", { class: "gone", d: `M${LEFT_SIDE} ${middle(member)}H${leader}` });
    if (row >= 12) write("crashed", center, middle(member) + 4, "middle", { class: "halo" });
  });
  mark("rect", { class: "cursor", x: LEFT_SIDE - 1, y: TOP + chosen * row - 1, width: right - LEFT_SIDE + 2, height: row, rx: 3 });
}

/** Draws lines between adjacent members that the network does not connect. */
function paintPartition() {
  for (let member = 1; member < frame.sides.length; member++) {
    if (frame.sides[member] === frame.sides[member - 1]) continue;
    const d = `M20 ${TOP + member * box.row - 1}H${box.right}M${LEFT_SIDE + member * box.cell} ${TOP - 6}V${box.bottom}`;
    mark("path", { class: "side", d });
  }
}

/** Shortens a text in its middle, because successive messages and values often differ only at the end. */
function abridge(text, length) {
  const letters = [...text];
  if (letters.length <= length) return text;
  return `${letters.slice(0, length - 3).join("")}…${letters.slice(-2).join("")}`;
}

/** Returns the two lines above a column. */
function heading({ kind, text, key, value }) {
  if (kind === "key") return [abridge(key, 7), `= ${abridge(value, 7)}`];
  return [kind[0].toUpperCase() + kind.slice(1), abridge(text, 8)];
}

/** Draws the column of the leader, and the columns of the messages, keys and locks. */
function paintThings() {
  const { narrow, column } = box;
  const r = clamp(box.row * 0.42, 1.5, 5);

  if (!narrow) write("Leader", box.leader + column / 2, 14, "middle", AXIS);
  for (const leader of frame.leads) write("★", box.leader + column / 2, middle(leader - 1) + 5, "middle", { "font-size": 16 });

  for (const [i, thing] of drawnColumns().entries()) {
    const cx = box.things + (i + 0.5) * column;
    const [title, subtitle] = heading(thing);
    if (!narrow) write(title, cx, 14, "middle", AXIS);
    const label = write(narrow ? letter(i) : subtitle, cx, TOP - 8, "middle");
    draw(label, "title", {}, `${thing.kind} “${thing.text}”`);

    for (const [member, status] of [...thing.has].entries()) {
      const cy = middle(member);
      if (status === HAS) mark("circle", { class: "mark", cx, cy, r });
      if (status === WAITS) mark("circle", { class: "ring", cx, cy, r });
    }
  }
}

const unowned = () => [...Array(frame.shards).keys()].filter((shard) => !frame.shares.some(({ owns }) => owns.includes(shard)));

/** Each shard keeps its element, so that it slides to its new owner. */
function paintShards() {
  const tiles = part("shards");
  if (tiles.children.length !== frame.shards) {
    tiles.replaceChildren();
    for (let shard = 0; shard < frame.shards; shard++) {
      const tile = draw(tiles, "g", {});
      draw(tile, "rect", { rx: 2 });
      draw(tile, "text", { y: 4 });
    }
  }
  if (!frame.shards) return;
  const place = (shards, y, name) => shards.forEach((shard, i) => {
    const tile = tiles.children[shard], step = Math.min(25, box.lane / shards.length);
    const width = step * 0.8, height = Math.min(box.row * 0.65, 20);
    tile.setAttribute("class", name);
    tile.style.transform = `translate(${box.shards + (i + 0.5) * step}px, ${y}px)`;
    for (const [key, value] of Object.entries({ x: -width / 2, y: -height / 2, width, height })) tile.firstChild.setAttribute(key, value);
    tile.lastChild.textContent = width >= 14 && height >= 12 ? shard : "";
  });
  write("Shards", box.shards + 2, 14, "start", AXIS);
  write("no owner", box.shards - 6, box.bottom + 22, "end", { class: "faint" });
  frame.shares.forEach(({ owns }, member) => place(owns, middle(member) - 0.5, ""));
  place(unowned(), box.bottom + 18, "free");
}

function paint() {
  // The legend depends on the layout's width, and its lines change the height that is left for the map.
  layOut();
  tellLegend();
  layOut();

  paintCells();
  part("marks").replaceChildren();
  paintMembers();
  paintPartition();
  paintThings();
  paintShards();
}

function tellLegend() {
  const legend = part("legend");
  legend.replaceChildren("Seen as:");
  const entry = (text, shape, attributes) => {
    const place = html(legend, "span");
    draw(draw(place, "svg", { viewBox: "0 0 16 8" }), shape, attributes);
    place.append(text);
  };
  const cell = (text, [name, high]) => entry(text, "rect", { class: name, y: 8 - 8 * high, width: 16, height: 8 * high });
  cell("alive", LOOKS[ALIVE]);
  cell("suspect", LOOKS[SUSPECT]);
  cell("down or unreachable", LOOKS[DOWN]);
  cell("unknown", ["hole", 1]);
  entry("partition", "path", { class: "side", d: "M0 4h16" });
  html(legend, "span", "● has it   ○ waits for it");
  if (columns.length > COLUMNS_MAX) html(legend, "span", `Locks not shown: ${columns.length - COLUMNS_MAX}`);
  if (!box.narrow) return;

  html(legend, "span", "★ leader");
  for (const [i, { kind, text }] of drawnColumns().entries()) {
    html(legend, "span", `${letter(i)}: ${kind} “${abridge(text, 24)}”`);
  }
}
