// The map: a row for each member, a cell for each one that it judges, and a column for each thing that members may know.

/** The latest answer of the simulator. */
let frame;
let chosen = 0;
/** The members have no names but their numbers. */
const run = { names: [], twins: [] };
const isMember = (member) => frame.views[member] !== "";
const view = (member) => Uint8Array.from(frame.views[member], Number);

const LEFT_SIDE = 44, TOP = 30, THING = 17;
/** The size of a cell, and of the map without its margins. */
let cell = 20, size = 640;

/**
 * The look of a cell, by what the observer holds of a member that runs, and of one that is down. Colour says whether it is right, and the height
 * what it holds.
 */
const LOOKS = {
  runs: { [SUSPECT]: ["l4", 0.5], [DOWN]: ["l1", 1], [LEFT]: ["l1", 1], [UNKNOWN]: ["hole", 1] },
  gone: { [ALIVE]: ["l6", 1], [SUSPECT]: ["fact", 0.5], [DOWN]: ["fact", 1], [LEFT]: ["fact", 1], [UNKNOWN]: ["hole", 1] },
};

function layOut() {
  const count = frame.views.length;
  const width = Math.max(map.clientWidth, 280);
  const things = THING * (1 + frame.news.length) + 8;
  cell = Math.min((width - LEFT_SIDE - things) / count, 680 / count, 48);
  size = cell * count;
  map.setAttribute("height", TOP + size + 4);
  part("cells").setAttribute("transform", `translate(${LEFT_SIDE} ${TOP}) scale(${cell})`);
}

/** One path for each look: cells beside each other that look the same are one rectangle. */
function paintCells() {
  const paths = new Map([["up", ""]]);
  const gap = cell >= 10 ? 0.08 : 0;
  const add = ([name, high], x, y, wide) => {
    paths.set(name, `${paths.get(name) || ""}M${x} ${y + 1 - high}h${wide}v${high - gap}h${-wide}z`);
  };
  frame.views.forEach((row, y) => {
    if (row === "") return;
    add(["up", 1], 0, y, row.length);
    for (let x = 0; x < row.length; ) {
      const look = (at) => LOOKS[isMember(at) ? "runs" : "gone"][row[at]];
      const [here, from] = [look(x), x];
      while (x < row.length && look(x) === here) x++;
      if (here) add(here, from, y, x - from);
    }
  });
  part("cells").replaceChildren();
  for (const [name, d] of paths) draw(part("cells"), "path", { class: name, d });
}

const middle = (member) => TOP + (member + 0.5) * cell;

/** The members that have room for a label, so many pixels for each. The chosen one always has. */
function labelled(room) {
  let free = 0;
  return [...frame.views.keys()].filter((member) => {
    const at = member * cell;
    const fits = member === chosen || (at >= free && Math.abs(member - chosen) * cell >= room);
    if (fits) free = at + room;
    return fits;
  });
}

function paintMembers() {
  const marks = part("marks");
  const write = (member, place) => draw(marks, "text", { ...place, "font-weight": member === chosen ? 700 : 400 }, short(member));
  for (const member of labelled(13)) write(member, { x: LEFT_SIDE - 6, y: middle(member) + 4, "text-anchor": "end" });
  for (const member of labelled(30)) write(member, { x: LEFT_SIDE + (member + 0.5) * cell, y: TOP - 9, "text-anchor": "middle" });
  if (cell >= 10) draw(marks, "path", { class: "gap", d: frame.views.map((_, x) => `M${LEFT_SIDE + x * cell} ${TOP}v${size}`).join("") });
  frame.views.forEach((row, member) => {
    if (row === "") draw(marks, "path", { class: "gone", d: `M${LEFT_SIDE} ${middle(member)}h${size}` });
  });
  draw(marks, "rect", { class: "cursor", x: LEFT_SIDE - 1, y: TOP + chosen * cell - 1, width: size + 2, height: cell + 2 });
}

/** Lines between neighbours whom the network does not connect. */
function paintCut() {
  for (let member = 1; member < frame.sides.length; member++) {
    if (frame.sides[member] === frame.sides[member - 1]) continue;
    const at = member * cell;
    draw(part("marks"), "path", { class: "side", d: `M0 ${TOP + at}h${LEFT_SIDE + size}M${LEFT_SIDE + at} ${TOP - 6}v${size + 6}` });
  }
}

/** A sign in the column of a thing: full for who has it, a ring for who waits. */
function sign(parent, x, y, has) {
  const radius = clamp(cell * 0.42, 1.5, 5);
  if (has === "1") draw(parent, "circle", { class: "mark", cx: x, cy: y, r: radius });
  if (has === "2") draw(parent, "circle", { class: "ring", cx: x, cy: y, r: radius });
}

/** The first column has who leads; the others have the latest messages, keys and locks. */
function paintThings() {
  const marks = part("marks");
  const x = (column) => LEFT_SIDE + size + 12 + column * THING;
  draw(marks, "text", { x: x(0), y: TOP - 9, "text-anchor": "middle" }, "★");
  frame.leads.forEach((leader) => sign(marks, x(0), middle(leader - 1), "1"));
  frame.news.forEach(({ has }, i) => {
    draw(marks, "text", { x: x(i + 1), y: TOP - 9, "text-anchor": "middle" }, "ABCD"[i]);
    [...has].forEach((one, member) => sign(marks, x(i + 1), middle(member), one));
  });
}

function paint() {
  layOut();
  paintCells();
  part("marks").replaceChildren();
  paintMembers();
  paintCut();
  paintThings();
}

function tellLegend() {
  const legend = part("legend");
  legend.replaceChildren();
  const entry = (text, paintSign) => {
    const place = html(legend, "span");
    paintSign(draw(place, "svg", { viewBox: "0 0 16 8" }));
    place.append(text);
  };
  const box = (name, high = 1) => (icon) => {
    draw(icon, "rect", { class: "up", width: 16, height: 8 });
    draw(icon, "rect", { class: name, y: 8 - 8 * high, width: 16, height: 8 * high });
  };
  entry("considers it alive", box("up"));
  entry("suspects it", box("l4", 0.5));
  entry("wrongly considers it down", box("l1"));
  entry("knows it is down", box("fact"));
  entry("has not detected the crash yet", box("l6"));
  entry("does not know it", box("hole"));
  entry("has crashed", (icon) => draw(icon, "path", { class: "gone", d: "M0 4h16" }));
  html(legend, "span", "★ leader");
  const words = { message: "has the message", key: "reads the key", lock: "holds the lock (○ waiting)" };
  frame.news.forEach(({ kind, text }, i) => html(legend, "span", `${"ABCD"[i]} ${words[kind]} “${text}”`));
}
