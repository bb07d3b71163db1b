// The page: time, what the buttons do, and what is told in words.

/** The opening run: a member joins, another crashes, the network is partitioned and heals, and a member drains. */
const STORY = [
  "nodes=10&seed=7&shards=30", "12s=join", "17s=say:n3:hello", "27s=crash:n6", "54s=cut:n9..n11", "60s=write:n2:colour:green", "84s=heal", "102s=weight:n4:0",
].join("&");
/** With shards, each action repeats the run from its start. To keep that quick, a run pauses this long after its last action. */
const IDLE = 60000;
const state = { at: 0, end: 0, playing: true, idle: false, held: false, last: 0 };
let program, simulator, shown = {};

const seconds = (at) => `${(at / 1000).toFixed(1)} s`;

/** Creates a new simulator instance, because the old one is unreliable after an error. */
const start = () => (simulator = new WebAssembly.Instance(program).exports);

/** Asks the simulator, and shows its answer. Returns whether there was one without an error. */
function ask(request) {
  let answer;
  try {
    answer = JSON.parse(askModule(simulator, request));
  } catch (error) {
    const why = frame ? ` To see why, run: bruit-sim run '${frame.address}&until=${Math.ceil(state.at) + 1000}ms'` : "";
    fail(`The simulator has stopped (${error.message}). Start a new run.${why}`);
    frame = null;
    part("main").hidden = true;
    start();
    return false;
  }
  if (answer.error) fail(answer.error);
  else show(answer);
  return !answer.error;
}

function fail(text) {
  halt();
  part("verdict").className = "bad";
  part("verdict").replaceChildren();
  html(part("verdict"), "strong", `✗ ${text}`);
  shown.verdict = "";
}

/** Begins the run of an address. One that somebody has sent while it stood still is shown as it was then. */
function begin(text) {
  shown = {};
  state.idle = false;
  chosen = 0;
  state.end = 0;
  if (!ask(`open ${text}`)) return;
  state.end = Math.max(...frame.clicks.map(([at]) => at), 0);
  const { nodes, seed } = Object.fromEntries(new URLSearchParams(frame.address));
  if (![...part("nodes").options].some(({ value }) => value === nodes)) html(part("nodes"), "option", nodes);
  part("nodes").value = nodes;
  part("seed").value = seed;
  seek(frame.until ?? 0);
  if (frame.until) halt();
  else play();
}

function seek(at) {
  state.at = at;
  ask(`run ${Math.floor(at)}`);
}

function play() {
  state.playing = true;
  state.idle = false;
  part("play").textContent = "❚❚ Pause";
  writeAddress();
}

function halt() {
  state.playing = false;
  part("play").textContent = "▶ Play";
  if (frame) writeAddress();
}

/** The address has the time at which the run stands still. */
const address = () => `${frame.address}${state.playing ? "" : `&until=${frame.at}ms`}`;

function writeAddress() {
  history.replaceState(null, "", `#${address()}`);
  part("again").replaceChildren();
  html(part("again"), "code", `bruit-sim run '${address()}'`);
}

function tick(now) {
  requestAnimationFrame(tick);
  // If a frame takes long, the run goes slower, and not in leaps.
  const passed = Math.min(now - state.last, 40) * Number(part("speed").value);
  state.last = now;
  if (!state.playing || state.held || !frame) return;
  const idleAt = (frame.clicks.at(-1)?.[0] ?? 0) + IDLE;
  state.idle = frame.shards > 0 && state.at < idleAt && state.at + passed >= idleAt;
  seek(state.at + passed);
  if (state.idle) halt();
}

/** Calls `tell` if what it tells has changed since the last time. */
function renew(name, what, tell) {
  const text = JSON.stringify(what);
  if (shown[name] === text) return;
  shown[name] = text;
  tell();
}

function show(answer = frame) {
  frame = answer;
  state.at = Math.max(state.at, frame.at);
  state.end = Math.max(state.end, frame.at);
  part("main").hidden = false;
  const { views, sides, news, leads, leaders, shares, clicks } = frame;
  // Rewinding can remove a member that has joined.
  chosen = Math.min(chosen, views.length - 1);
  renew("verdict", [views, leads, leaders, sides, shares], tellVerdict);
  renew("map", [views, sides, news, leads, shares, chosen, map.clientWidth, innerHeight], paint);
  renew("member", [chosen, views[chosen], views.length, leaders, leads, sides, news, shares[chosen]], tellMember);
  renew("clicks", [clicks, clicks.filter(([at]) => at <= frame.at).length], tellClicks);
  renew("address", address(), writeAddress);
  part("time").max = Math.max(state.end, 30000);
  part("time").value = frame.at;
  part("clock").textContent = seconds(frame.at);
  part("trace").textContent = frame.trace && `Trace ${frame.trace} at ${Math.floor(frame.at / 1000)} s, ${frame.datagrams} datagrams`;
}

function tellVerdict() {
  const members = [...frame.views.keys()].filter(isMember);
  const current = members.filter((member) => !mistakes(member).length).length;
  const converged = members.length > 0 && current === members.length && !frame.sides;
  let text = `Converging: ${current} of ${members.length} members have an up-to-date view`;
  if (converged) text = `✓ All ${members.length} members have a correct view`;
  if (frame.sides) text = `Network partition (${sides().join(" | ")}): each side keeps running with its own view`;
  if (!members.length) text = "All members have crashed";
  const verdict = part("verdict");
  verdict.className = converged ? "" : "busy";
  verdict.replaceChildren();
  html(verdict, "strong", text);
  html(verdict, "div", `${leadership()} ${ownership()}`);
  renew("said", [converged, frame.sides], () => (part("said").textContent = text));
}

const sides = () => [...new Set(frame.sides)].map((side) => group([...frame.views.keys()].filter((member) => frame.sides[member] === side)));

function leadership() {
  const voters = group([...Array(Math.min(5, part("nodes").value)).keys()]);
  if (!frame.leads.length) return `No leader: an election needs a majority of the voters (${voters}).`;
  const leader = group(frame.leads.map((leader) => leader - 1));
  return frame.sides ? `${leader} leads. Only a side with a majority of the voters (${voters}) can keep a leader.` : `${leader} leads.`;
}

function ownership() {
  if (!frame.shards) return "";
  const free = unowned().length, owned = frame.shares.reduce((sum, { owns }) => sum + owns.length, 0);
  if (owned + free > frame.shards) return "✗ A shard has two owners. This is a bug in bruit.";
  if (!free) return `Each of the ${frame.shards} shards has exactly one owner.`;
  const why = frame.leads.length && owned ? "the former owner's lock to expire" : "an owner";
  return `${free} ${free > 1 ? "shards wait" : "shard waits"} for ${why}.`;
}

function condition() {
  if (!isMember(chosen)) return "Crashed.";
  const leader = frame.leaders[chosen];
  if (frame.leads.includes(chosen + 1)) return "Running as the leader.";
  return leader ? `Running, and following ${short(leader - 1)}.` : "Running, with no known leader.";
}

const isDrained = () => frame.shares[chosen].weight === 0;

function workload() {
  const alive = view(chosen).filter((opinion) => opinion <= SUSPECT).length, owns = frame.shares[chosen].owns.length;
  const shards = frame.shards ? `, and owns ${owns} of ${frame.shards} shards` : "";
  return `It sees ${alive} of ${frame.views.length} members${shards}.`;
}

function tellMember() {
  const runs = isMember(chosen);
  const name = short(chosen);
  part("name").textContent = name;
  part("state").textContent = `${condition()} ${runs ? workload() : ""}`;
  part("drain").textContent = `${runs && isDrained() ? "Undrain" : "Drain"} ${name}`;
  part("drain").hidden = !frame.shards;
  part("drain").disabled = !runs;
  part("join").disabled = frame.views.length === 100;
  part("crash").textContent = runs ? `Crash ${name}` : `Restart ${name}`;
  part("isolate").textContent = `Isolate ${name}`;
  part("split").textContent = `Partition below ${name}`;
  part("split").hidden = chosen + 1 === frame.views.length;
  // A button that is disabled would drop the focus.
  if (!frame.sides && document.activeElement === part("heal")) part("isolate").focus();
  part("heal").disabled = !frame.sides;
  document.querySelectorAll("form button").forEach((button) => (button.disabled = !runs));
  part("lock").lastChild.textContent = hasLock() ? "Unlock" : "Lock";
}

const hasLock = () => {
  const lock = frame.news.find(({ kind, text }) => kind === "lock" && text === part("lock").firstChild.value);
  return "12".includes(lock?.has[chosen] ?? "-");
};

const WORDS = {
  crash: (of) => `${of} crashes`, start: (of) => `${of} restarts`, cut: (of) => `a partition isolates ${of.replaceAll("..", " to ")}`,
  heal: () => "the network heals", join: () => "a member joins", weight: (of, weight) => (weight === "0" ? `${of} drains` : `${of} sets its weight to ${weight}`),
  say: (of, text) => `${of} broadcasts “${text}”`, write: (of, key, value) => `${of} writes ${key} = ${value}`,
  lock: (of, name) => `${of} requests the lock “${name}”`, unlock: (of, name) => `${of} releases the lock “${name}”`,
};

function tellClicks() {
  const list = part("clicks");
  list.replaceChildren();
  for (const [at, click] of frame.clicks) {
    const [word, ...rest] = click.split(":").map(decodeURIComponent);
    const button = html(html(list, "li"), "button", `${seconds(at)} ${WORDS[word](...rest)}`, { type: "button" });
    button.className = at > frame.at ? "later" : "";
    button.onclick = () => seek(at);
  }
  // What is done now comes before what the run has in store.
  const last = [...list.querySelectorAll("button:not(.later)")].at(-1);
  if (last) list.scrollTop += last.getBoundingClientRect().bottom - list.getBoundingClientRect().bottom + 40;
}

function click(word, ...texts) {
  const done = ask(`click ${[word, ...texts.map(encodeURIComponent)].join(":")}`);
  if (done && state.idle) play();
  return done;
}

const clickChosen = (word, ...texts) => click(word, short(chosen), ...texts);

function choose(member) {
  chosen = clamp(member, 0, frame.views.length - 1);
  show();
  part("said").textContent = `${short(chosen)}. ${condition()}`;
}

/** The next text of a kind, so that two clicks give two things. */
const next = (input) => (input.value = input.value.replace(/ ?(\d*)$/, (_, number) => ` ${Number(number || 1) + 1}`));

const acts = {
  before: () => choose(chosen - 1),
  after: () => choose(chosen + 1),
  crash: () => clickChosen(isMember(chosen) ? "crash" : "start"),
  drain: () => clickChosen("weight", isDrained() ? 1 : 0),
  join: () => click("join"),
  isolate: () => clickChosen("cut"),
  split: () => click("cut", `n1..${short(chosen)}`),
  heal: () => click("heal"),
  play: () => (state.playing ? halt() : frame && play()),
  fresh: () => {
    const nodes = part("nodes").value;
    // The rows of a larger cluster are too low for shards.
    begin(`nodes=${nodes}&seed=${part("seed").value}&shards=${nodes <= 32 ? 3 * nodes : 0}`);
  },
};
for (const [name, act] of Object.entries(acts)) part(name).onclick = act;

const forms = {
  say: ([text]) => clickChosen("say", text.value) && next(text),
  write: ([key, value]) => clickChosen("write", key.value, value.value) && next(value),
  lock: ([name]) => clickChosen(hasLock() ? "unlock" : "lock", name.value),
};
for (const [name, act] of Object.entries(forms)) {
  part(name).onsubmit = (event) => {
    event.preventDefault();
    act(event.target.querySelectorAll("input"));
  };
}

const keys = {
  ArrowUp: (by) => choose(chosen - by), ArrowDown: (by) => choose(chosen + by), " ": acts.play, c: acts.crash, x: acts.isolate, h: acts.heal,
};
map.addEventListener("keydown", (event) => {
  const key = keys[event.key.length > 1 ? event.key : event.key.toLowerCase()];
  if (!key || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  key(event.shiftKey ? 10 : 1);
});
map.addEventListener("click", (event) => choose(Math.floor((event.clientY - map.getBoundingClientRect().top - TOP) / box.row)));
// Going back takes a moment with many members, so it waits until the slider is let go.
part("time").oninput = (event) => {
  state.held = true;
  part("clock").textContent = seconds(event.target.value);
};
part("time").onchange = (event) => {
  state.held = false;
  seek(Number(event.target.value));
};
part("nodes").onchange = acts.fresh;
part("lock").oninput = () => tellMember();
onresize = () => frame && show();
new ResizeObserver(onresize).observe(map);
// The URL's fragment describes the run, so this link must not change it.
part("to-test").onclick = (event) => {
  event.preventDefault();
  part("test").scrollIntoView();
};
onhashchange = () => begin(location.hash.slice(1));

/** Unpacks the module that the page has. */
async function load() {
  program = new WebAssembly.Module(unpack(part("module").textContent));
  start();
  begin(location.hash.slice(1) || STORY);
  requestAnimationFrame(tick);
}
load().catch((error) => fail(`This browser cannot run the simulator: ${error.message}`));
