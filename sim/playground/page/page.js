// The page: time, what the buttons do, and what is told in words.

/** The opening run: a member joins, another crashes, the network is partitioned and heals, and a member drains. */
const STORY = [
  "nodes=10&seed=7&shards=30", "12s=join", "17s=say:n3:hello", "27s=crash:n6", "54s=cut:n9..n11", "60s=write:n2:colour:green", "84s=heal", "102s=weight:n4:0",
].join("&");
/** With shards, each action repeats the run from its start. To keep that quick, a run pauses this long after its last action. */
const IDLE = 60000;
/** The number of initial members that are voters, as in the simulator. */
const VOTERS = 5;
const SEED_MAX = 2n ** 64n - 1n;
/** How far an arrow key moves the time slider, in milliseconds. */
const KEY_STEP = 1000;
/** With Shift, an arrow key moves this many times as far. */
const SHIFT_FACTOR = 10;

/** `held` is true only while a pointer is down on the time slider. `idle` is true during a pause after `IDLE`. */
const state = { at: 0, end: 0, playing: true, idle: false, held: false, last: 0 };
let program, simulator, shown = {};

const seconds = (at) => `${(at / 1000).toFixed(1)} s`;
const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** Returns a parameter of the open run. The fields in the toolbar describe the next run, and may differ. */
const parameter = (name) => new URLSearchParams(frame.address).get(name);

/** Creates a new simulator instance, because the old one is unreliable after an error. */
const start = () => (simulator = new WebAssembly.Instance(program).exports);

/** Asks the simulator, and shows its answer. Returns whether there was one without an error. */
function ask(request) {
  let answer;
  try {
    answer = JSON.parse(askModule(simulator, request));
  } catch (error) {
    const why = frame ? ` To see why, run: bruit-sim run '${frame.address}&until=${Math.ceil(state.at) + 1000}ms'` : "";
    closeRun();
    fail(`The simulator has stopped (${error.message}).${why}`);
    offerNewRun("This run cannot continue.");
    start();
    return false;
  }

  if (!answer.error) {
    show(answer);
    return true;
  }

  fail(answer.error);
  if (!frame) offerNewRun("Correct the URL in the address bar, or start a new run.");
  return false;
}

function fail(text) {
  halt();
  part("verdict").className = "bad";
  part("verdict").replaceChildren();
  html(part("verdict"), "strong", `✗ ${text}`);
  part("said").textContent = text;
  shown.verdict = "";
}

function offerNewRun(advice) {
  html(part("verdict"), "div", advice);
  html(part("verdict"), "button", "Start a new run", { type: "button", onclick: () => part("setup").requestSubmit() });
}

/** Shows the map and enables the controls of time if a run is open, and does the opposite otherwise. */
function updateControls() {
  part("main").hidden = !frame;
  part("play").disabled = !frame;
  part("time").disabled = !frame;
}

/** Forgets the open run. Without a frame, nothing overwrites the URL. */
function closeRun() {
  frame = null;
  shown = {};
  chosen = 0;
  Object.assign(state, { at: 0, end: 0, held: false });
  clearIdle();

  updateControls();
  part("time").value = 0;
  for (const name of ["clock", "again", "trace"]) part(name).replaceChildren();
}

/** Opens the run that a URL fragment describes. With `until`, the run is paused at that time. */
function begin(text) {
  closeRun();
  // `show` writes the URL, which must not get an `until` from the pause of the previous run.
  state.playing = true;
  if (!ask(`open ${text}`)) return;
  state.end = Math.max(...frame.clicks.map(([at]) => at), 0);

  const nodes = parameter("nodes");
  if (![...part("nodes").options].some(({ value }) => value === nodes)) html(part("nodes"), "option", nodes);
  part("nodes").value = nodes;
  part("seed").value = parameter("seed");
  part("seed").setCustomValidity("");

  const { until } = frame;
  if (!seek(until ?? 0)) return;
  if (until === null) play();
  else halt();
}

const beginFromUrl = () => begin(location.hash.slice(1) || STORY);

/** Starts the run that the toolbar describes, as a new entry in the browser's history. */
function beginFromToolbar() {
  const seed = part("seed").value.trim();
  if (!/^\d+$/.test(seed) || BigInt(seed) > SEED_MAX) {
    part("seed").setCustomValidity("The seed must be a whole number from 0 to 2^64 - 1, such as 7.");
    part("seed").reportValidity();
    return;
  }

  // The rows of a larger cluster are too low for shards.
  const nodes = Number(part("nodes").value);
  const text = `nodes=${nodes}&seed=${seed}&shards=${nodes <= 32 ? 3 * nodes : 0}`;

  // Pausing writes the time into the URL, so that Back returns to this moment.
  halt();
  history.pushState(null, "", `#${text}`);
  begin(text);
}

/** Advances or rewinds the run. Returns whether that succeeded. */
function seek(at) {
  state.at = at;
  return ask(`run ${Math.floor(at)}`);
}

/** Moves to a time that the user has selected. */
function jump(at) {
  clearIdle();
  seek(at);
}

function pauseAsIdle() {
  halt();
  state.idle = true;
  part("notice").textContent = `Paused after ${IDLE / 1000} s without an action, because each action replays `
    + "the run from its start. Press Play or take an action to continue.";
  html(part("notice"), "button", "Close", { type: "button", onclick: closeNotice });
}

function closeNotice() {
  // Removing the focused button would drop the focus.
  if (part("notice").contains(document.activeElement)) part("play").focus({ preventScroll: true });
  part("notice").replaceChildren();
}

function clearIdle() {
  state.idle = false;
  closeNotice();
}

function play() {
  state.playing = true;
  clearIdle();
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
  const becomesIdle = frame.shards > 0 && state.at < idleAt && state.at + passed >= idleAt;
  if (seek(state.at + passed) && becomesIdle) pauseAsIdle();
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
  columns = columnsOf(frame);
  updateControls();

  const { views, sides, leads, leaders, shares, clicks } = frame;
  // Rewinding can remove a member that has joined.
  chosen = Math.min(chosen, views.length - 1);
  renew("verdict", [views, leads, leaders, sides, shares, frame.wait], tellVerdict);
  renew("map", [views, sides, columns, leads, shares, chosen, map.clientWidth, innerHeight], paint);
  renew("member", [chosen, views[chosen], views.length, leaders, leads, sides, columns, shares[chosen]], tellMember);
  renew("clicks", clicks, tellClicks);
  renew("progress", [clicks, clicks.filter(([at]) => at <= frame.at).length], markPastClicks);
  renew("address", address(), writeAddress);

  if (!state.held) {
    part("time").max = Math.max(state.end, 30000);
    part("time").value = frame.at;
    part("time").ariaValueText = seconds(frame.at);
    part("clock").textContent = seconds(frame.at);
  }
  part("trace").textContent = frame.trace && `Trace ${frame.trace} at ${Math.floor(frame.at / 1000)} s, ${frame.datagrams} datagrams`;
}

/** Returns the banner's class and headline. The banner is green only if views, leader and shards are all in order. */
function headline() {
  const members = [...frame.views.keys()].filter(isMember);
  const current = members.filter((member) => !mistakes(member).length).length;
  const free = unowned().length;

  if (hasSharedShard()) return ["bad", "✗ A shard has two owners"];
  if (!members.length) return ["bad", "✗ All members have crashed"];
  if (waitsForVoters() && remedyForVoters()) return ["bad", "✗ No leader: a new cluster waits for all its voters"];
  if (frame.sides) return ["busy", `Network partition (${sides().join(" | ")}): each side keeps running with its own view`];

  // Without a majority of the voters, the cluster cannot recover until the user restarts one.
  if (lacksQuorum()) {
    const shards = free ? `. ${lackOfOwners(free)}` : "";
    return ["bad", `✗ No quorum: ${crashedVoters().length} of ${counted(voters().length, "voter")} crashed${shards}`];
  }

  if (current < members.length) {
    const verb = current === 1 ? "has" : "have";
    return ["busy", `Converging: ${current} of ${counted(members.length, "member")} ${verb} an up-to-date view`];
  }
  if (free) return ["busy", lackOfOwners(free)];
  if (!frame.leads.length) return ["busy", "Electing a leader"];
  if (members.length === 1) return ["", "✓ The only member has a correct view"];
  return ["", `✓ All ${members.length} members have a correct view`];
}

function lackOfOwners(free) {
  if (free === frame.shards) return "No shard has an owner";
  return `${free} of ${frame.shards} shards ${free === 1 ? "has" : "have"} no owner`;
}

function tellVerdict() {
  const [className, text] = headline();
  const verdict = part("verdict");
  verdict.className = className;
  verdict.replaceChildren();
  html(verdict, "strong", text);
  html(verdict, "div", `${leadership()} ${ownership()}`);

  // The counts change too often for a screen reader.
  renew("said", [className, frame.sides], () => (part("said").textContent = text));
}

const voters = () => [...Array(Math.min(VOTERS, Number(parameter("nodes")))).keys()];
const crashedVoters = () => voters().filter((voter) => !isMember(voter));
const lacksQuorum = () => 2 * crashedVoters().length >= voters().length;
const areVotersPartitioned = () => voters().some((voter) => frame.sides[voter] !== frame.sides[0]);
const waitsForVoters = () => !frame.leads.length && frame.wait?.for === "voters";
const hasSharedShard = () => frame.shares.flatMap(({ owns }) => owns).length + unowned().length > frame.shards;
const sides = () => [...new Set(frame.sides)].map((side) => group([...frame.views.keys()].filter((member) => frame.sides[member] === side)));

/** Returns what the user must do so that all voters meet, or "" if nothing prevents that. */
function remedyForVoters() {
  const crashed = group(crashedVoters());
  if (!crashed) return areVotersPartitioned() ? "Heal the network." : "";
  return `Restart ${crashed}${areVotersPartitioned() ? ", and heal the network" : ""}.`;
}

function lackOfLeader() {
  const names = group(voters());
  if (waitsForVoters()) return `The first election starts after all voters (${names}) have met. ${remedyForVoters()}`;
  if (lacksQuorum() || areVotersPartitioned()) return `No leader: an election needs a majority of the voters (${names}).`;
  return frame.wait?.for === "startup" ? "No leader: a voter is in its start-up wait." : "The voters are electing a leader.";
}

function leadership() {
  if (!frame.leads.length) return lackOfLeader();

  const names = group(voters());
  const leader = group(frame.leads.map((leader) => leader - 1));
  if (lacksQuorum()) return `${leader} cannot renew its lease, which is about to expire.`;
  // The banner has room for only one explanation, and that of the waiting shards matters more.
  if (!frame.sides || frame.wait?.for === "members") return `${leader} leads.`;
  return `${leader} leads. Only a side with a majority of the voters (${names}) can keep a leader.`;
}

function ownership() {
  if (!frame.shards) return "";
  if (hasSharedShard()) return "This is a bug in bruit.";

  const free = unowned().length;
  if (!free) return `${frame.shards === 1 ? "The shard" : `Each of the ${frame.shards} shards`} has exactly one owner.`;

  return `${free} ${free > 1 ? "shards wait" : "shard waits"} for ${awaitedByShards(free)}.`;
}

/** Returns what the `free` shards without an owner wait for. */
function awaitedByShards(free) {
  const { leads, shards, wait } = frame;
  if (!leads.length) return "a leader";
  if (free < shards) return "the former owner's lock to expire";
  if (wait?.for === "members") {
    const remedy = frame.sides ? "Heal the network, or add a member" : "Restart, undrain or add a member";
    return `the first assignment, which needs ${counted(wait.need, "member")} (min_members) and has ${wait.have}. ${remedy}`;
  }
  return wait?.for === "startup" ? "the end of the start-up wait" : "an owner";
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
  const shards = frame.shards ? `, and owns ${owns} of ${counted(frame.shards, "shard")}` : "";
  return `It sees ${alive} of ${counted(frame.views.length, "member")}${shards}.`;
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
  for (const button of document.querySelectorAll("aside form button")) button.disabled = !runs;
  part("lock").lastChild.textContent = hasLock() ? "Unlock" : "Lock";
}

/** Returns whether the selected member holds or waits for the lock that the form names. */
function hasLock() {
  const lock = columns.find(({ kind, text }) => kind === "lock" && text === part("lock").firstChild.value);
  return [HAS, WAITS].includes(lock?.has[chosen]);
}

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
    const [word, ...rest] = parseAction(click);
    html(html(list, "li"), "button", `${seconds(at)} ${WORDS[word](...rest)}`, { type: "button", onclick: () => jump(at) });
  }
}

/** Dims the entries that are still to come. The buttons stay in place, so that they keep the focus. */
function markPastClicks() {
  const list = part("clicks");
  const buttons = [...list.querySelectorAll("button")];
  for (const [i, [at]] of frame.clicks.entries()) buttons[i].classList.toggle("later", at > frame.at);

  // Scrolling to the latest entry could hide the one that has the keyboard's focus.
  if (list.querySelector(":focus-visible")) return;
  const last = buttons.findLast((button) => !button.classList.contains("later"));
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
const next = (input) => (input.value = input.value.replace(/\d*$/, (number) => (number ? BigInt(number) + 1n : " 2")));

const acts = {
  before: () => choose(chosen - 1),
  after: () => choose(chosen + 1),
  crash: () => clickChosen(isMember(chosen) ? "crash" : "start"),
  drain: () => clickChosen("weight", isDrained() ? 1 : 0),
  join: () => click("join"),
  isolate: () => clickChosen("cut"),
  split: () => click("cut", `n1..${short(chosen)}`),
  heal: () => frame.sides && click("heal"),
  play: () => (state.playing ? halt() : play()),
};
for (const [name, act] of Object.entries(acts)) part(name).onclick = act;

const forms = {
  setup: beginFromToolbar,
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
  ArrowUp: (by) => choose(chosen - by), ArrowDown: (by) => choose(chosen + by),
  p: acts.play, c: acts.crash, x: acts.isolate, h: acts.heal, Escape: closeNotice,
};

/** Returns whether the focused element has its own use for a key. */
function usesKey(element, key) {
  if (element === part("time")) return key.startsWith("Arrow");
  if (element.matches("input, select")) return true;
  return key.startsWith("Arrow") && isReadingFooter(element);
}

/** Returns whether the footer has the focus, or no control has it and most of the map is scrolled away. */
function isReadingFooter(focused) {
  const { top, height } = map.getBoundingClientRect();
  return focused.closest("footer") !== null || (focused === document.body && top + height / 2 < 0);
}

const hasModifier = (event) => event.ctrlKey || event.metaKey || event.altKey;

document.addEventListener("keydown", (event) => {
  // Autofill sends events without a key.
  const act = keys[event.key?.length === 1 ? event.key.toLowerCase() : event.key];
  if (!act || !frame || hasModifier(event) || usesKey(event.target, event.key)) return;
  event.preventDefault();

  // Holding a key down must not fill the timeline with crashes and restarts.
  if (event.repeat && !event.key.startsWith("Arrow")) return;
  act(event.shiftKey ? SHIFT_FACTOR : 1);
});
map.addEventListener("click", (event) => choose(Math.floor((event.clientY - map.getBoundingClientRect().top - TOP) / box.row)));

// Rewinding takes a moment with many members, so a drag takes effect when it ends. The pointer's events mark
// that end, because a drag that returns to its start causes no `change` event.
part("time").onpointerdown = (event) => (state.held = frame !== null && event.button === 0);
part("time").oninput = ({ target }) => {
  if (state.held) part("clock").textContent = seconds(target.valueAsNumber);
  else jump(target.valueAsNumber);
};

function releaseSlider() {
  if (!state.held) return;
  state.held = false;

  // The slider rounds the time to its step. Rewinding by that difference could undo the latest action.
  const { valueAsNumber: at, step } = part("time");
  if (Math.abs(at - frame.at) >= Number(step)) jump(at);
  else show();
}
for (const name of ["pointerup", "pointercancel", "blur"]) addEventListener(name, releaseSlider);

part("time").onkeydown = (event) => {
  const direction = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1 }[event.key];
  if (!direction || hasModifier(event)) return;
  event.preventDefault();

  const distance = direction * KEY_STEP * (event.shiftKey ? SHIFT_FACTOR : 1);
  jump(clamp(frame.at + distance, 0, Number(event.target.max)));
};

part("seed").oninput = ({ target }) => target.setCustomValidity("");
part("lock").oninput = () => tellMember();
onresize = () => frame && show();
new ResizeObserver(onresize).observe(map);
// The URL's fragment describes the run, so this link must not change it.
part("to-test").onclick = (event) => {
  event.preventDefault();
  part("test").scrollIntoView();
  part("test").focus();
};
onhashchange = beginFromUrl;

/** Unpacks the module that the page has. */
async function load() {
  program = new WebAssembly.Module(unpack(part("module").textContent));
  start();
  beginFromUrl();
  requestAnimationFrame(tick);
}
load().catch((error) => fail(`This browser cannot run the simulator: ${error.message}`));
