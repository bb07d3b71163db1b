// Operates docs/playground.html, or the file in $PLAYGROUND_PAGE, with mouse and keyboard. playground.rs runs
// these tests. To run them alone: node --test sim/playground/tests/page.test.mjs

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";

import { Browser, until } from "./browser.mjs";

const PAGE = pathToFileURL(process.env.PLAYGROUND_PAGE ?? join(import.meta.dirname, "../../../docs/playground.html"));
const CLUSTER = "nodes=10&seed=7&shards=30";
const WIDE = { width: 1440, height: 900 };
const LAPTOP = { width: 1024, height: 700 };
const PHONE = { width: 375, height: 667 };

const browser = await Browser.start();
after(() => browser.close());

/** Opens a run in a tab that closes at the end of the test. An uncaught exception in the page fails the test. */
async function open(t, run, size = WIDE) {
  const tab = await browser.open(`${PAGE}#${run}`, size);
  t.after(async () => {
    const errors = await tab.evaluate(() => uncaught);
    await tab.close();
    assert.deepEqual(errors, []);
  });

  await until("the page shows a banner", () => tab.text("#verdict"));
  return tab;
}

const clock = async (tab) => parseFloat(await tab.text("#clock"));
const fragment = (tab) => tab.evaluate(() => location.hash.slice(1));
const setFragment = (tab, text) => tab.evaluate((text) => (location.hash = text), text);
const bannerClass = (tab) => tab.evaluate(() => document.querySelector("#verdict").className);

/** Returns the texts in the map, without their tooltips. */
const mapTexts = (tab) =>
  tab.evaluate(() => [...document.querySelectorAll("#marks text")].map((text) => text.firstChild.data));

/** Counts the members that have a mark in the column with this heading. */
function marksBelow(tab, heading) {
  return tab.evaluate((heading) => {
    const center = (element) => element.getBBox().x + element.getBBox().width / 2;
    const label = [...document.querySelectorAll("#marks text")].find((text) => text.firstChild.data === heading);
    const marks = [...document.querySelectorAll("#marks :is(.mark, .ring)")];
    return marks.filter((mark) => label && Math.abs(center(mark) - center(label)) < 5).length;
  }, heading);
}

test("the run continues after the slider is dragged away and back to its end", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=31s`);
  const { left, right, y, height } = await tab.box("#time");
  const at = (x) => ({ x, y: y + height / 2 });

  await tab.drag([at(right - 6), at((left + right) / 2), at(right + 20)]);
  await tab.click("#play");

  await until("the time advances", async () => (await clock(tab)) > 32);
});

test("a drag of the slider rewinds the run", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=40s`);
  const { left, right, y, height } = await tab.box("#time");

  await tab.drag([right - 6, (left + right) / 2].map((x) => ({ x, y: y + height / 2 })));

  assert.match(await fragment(tab), /until=(19|20)\d{3}ms$/);
});

test("a held lock stays on the page after later broadcasts", async (t) => {
  const tab = await open(t, `${CLUSTER}&8s=lock:n1:printer&9s=lock:n2:printer&until=12s`);

  for (let i = 0; i < 4; i++) await tab.click("#say button");

  assert.equal(await tab.text("#lock button"), "Unlock");
  assert.equal(await marksBelow(tab, "printer"), 2);
  assert.equal(await tab.evaluate(() => document.querySelectorAll("#marks .ring").length), 1, "n2 waits");
  await tab.click("#lock button");
  assert.match(await fragment(tab), /=unlock:n1:printer&/);
});

test("a member that has restarted no longer shows its lock", async (t) => {
  const broadcasts = "12s=say:n2:a&13s=say:n2:b&14s=say:n2:c&15s=say:n2:d";
  const tab = await open(t, `${CLUSTER}&8s=lock:n1:printer&10s=crash:n1&11s=start:n1&${broadcasts}&until=16s`);

  assert.equal(await tab.text("#lock button"), "Lock");
  assert.equal(await marksBelow(tab, "printer"), 0);
});

test("a change of Members waits for New run, and Back restores the previous run", async (t) => {
  const run = `${CLUSTER}&8s=crash:n4&until=12000ms`;
  const tab = await open(t, run);

  await tab.focus("#nodes");
  await tab.press("ArrowDown");
  assert.equal(await fragment(tab), run);

  await tab.click("#fresh");
  assert.equal(await fragment(tab), "nodes=32&seed=7&shards=96");

  await tab.evaluate(() => history.back());
  await until("the crash is in the timeline", async () => (await tab.text("#clicks")).includes("n4 crashes"));
  assert.equal(await clock(tab), 12);
});

test("the keys work without focus on the map, but not in a text field", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=12s`);

  for (const key of ["ArrowDown", "c", "ArrowDown", "x", "h"]) await tab.press(key);
  await tab.type("#say input", "c x");
  assert.match(await fragment(tab), /shards=30&\w+=crash:n2&\w+=cut:n3&\w+=heal&until=\w+$/);

  await tab.click("h1");
  await tab.press("p");
  assert.match(await tab.text("#play"), /Pause/);
});

test("H adds no heal without a partition", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=12s`);

  await tab.focus("#map");
  await tab.press("h");

  assert.equal(await tab.text("#clicks"), "");
});

test("the map shows which value of a key each member has", async (t) => {
  const run = `${CLUSTER}&8s=write:n1:colour:blue&12s=cut:n8..n10&13s=write:n1:colour:red`;
  const parted = await open(t, `${run}&until=20s`);
  assert.deepEqual([await marksBelow(parted, "= red"), await marksBelow(parted, "= blue")], [7, 3]);

  const healed = await open(t, `${run}&20s=heal&until=60s`);
  assert.equal(await marksBelow(healed, "= red"), 10);
  assert.ok(!(await mapTexts(healed)).includes("= blue"));
});

test("the page explains the pause of an idle run", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=59s`);

  await tab.click("#play");
  await until("the run pauses", async () => (await tab.text("#play")).includes("Play"));
  assert.match(await tab.text("#notice"), /^Paused after 60 s without an action/);

  await tab.click("#play");
  assert.equal(await tab.text("#notice"), "");
});

test("an invalid URL stays for correction, and its message offers a new run", async (t) => {
  const invalid = `${CLUSTER}&12s=joi`;
  const tab = await open(t, `${CLUSTER}&until=12s`);
  const showsError = async () => (await tab.text("#verdict")).includes("`joi` is not an action");

  await setFragment(tab, invalid);
  await until("the banner shows the error", showsError);
  await tab.click("#time");
  await tab.click("#play");
  await tab.press("c");
  assert.equal(await fragment(tab), invalid);

  await setFragment(tab, `${invalid}n`);
  await until("the corrected run opens", async () => (await tab.text("#clicks")).includes("a member joins"));

  const fresh = await open(t, invalid);
  await fresh.click("#verdict button");
  await until("the new run advances", async () => (await clock(fresh)) > 0);
});

test("Enter takes a seed with spaces, and an invalid seed keeps the run", async (t) => {
  const run = `${CLUSTER}&until=12000ms`;
  const tab = await open(t, run);

  for (const seed of ["five", "5&nodes=3", `${2n ** 64n}`]) {
    await tab.type("#seed", seed);
    await tab.press("Enter");
    assert.match(await tab.evaluate(() => document.querySelector("#seed").validationMessage), /whole number/);
    assert.equal(await fragment(tab), run);
  }

  await tab.type("#seed", " 5");
  await tab.press("Enter");
  assert.equal(await fragment(tab), "nodes=10&seed=5&shards=30");
});

test("the banner is red if the shards have no owner for lack of a quorum", async (t) => {
  const tab = await open(t, `${CLUSTER}&10s=crash:n1&11s=crash:n2&12s=crash:n3&until=70s`);

  assert.match(await tab.text("#verdict strong"), /No shard has an owner/);
  assert.equal(await bannerClass(tab), "bad");
});

test("the actions are on the first screen of a small laptop", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=12s`, LAPTOP);

  for (const selector of ["#crash", "#heal", "#lock button", "#map"]) {
    const { right, bottom } = await tab.box(selector);
    assert.ok(right <= LAPTOP.width && bottom <= LAPTOP.height, `${selector} ends at ${right}, ${bottom}`);
  }
});

test("a timeline entry keeps the focus after Enter", async (t) => {
  const tab = await open(t, `${CLUSTER}&8s=crash:n4&10s=start:n4&until=12s`);

  await tab.focus("#clicks button");
  await tab.press("Enter");

  assert.equal(await clock(tab), 8);
  assert.equal(await tab.text(":focus"), "8.0 s n4 crashes");
});

test("an arrow key moves the slider by a second", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=12s`);

  await tab.focus("#time");
  await tab.press("ArrowLeft");

  assert.equal(await clock(tab), 11);
});

test("a URL with until=0ms opens paused", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=0ms`);

  assert.match(await tab.text("#play"), /Play/);
  assert.equal(await clock(tab), 0);
});

test("a single member is described in the singular", async (t) => {
  const tab = await open(t, "nodes=1&seed=7&shards=1&until=30s");

  assert.equal(await tab.text("#verdict strong"), "✓ The only member has a correct view");
  assert.match(await tab.text("#state"), /1 of 1 member, and owns 1 of 1 shard\.$/);
});

test("markup in messages, keys, locks and errors stays text", async (t) => {
  const markup = encodeURIComponent("<i>x = y");
  const tab = await open(t, `${CLUSTER}&8s=say:n1:${markup}&8s=write:n1:${markup}:${markup}&8s=lock:n1:${markup}&until=12s`);
  const italics = () => tab.evaluate(() => document.querySelectorAll("i").length);

  assert.match(await tab.text("#clicks"), /broadcasts “<i>x = y”/);
  assert.equal(await italics(), 0);

  await tab.evaluate(() => begin("<i>x"));
  assert.match(await tab.text("#verdict"), /<i>x/);
  assert.equal(await italics(), 0);
});

test("the banner names what a new cluster waits for", async (t) => {
  for (const [fault, reason] of [
    ["crash:n1", /a new cluster waits for all its voters.*Restart n1\./],
    ["cut:n1", /a new cluster waits for all its voters.*Heal the network\./],
    ["crash:n8", /needs 10 members \(min_members\) and has 9/],
  ]) {
    const tab = await open(t, `${CLUSTER}&1ms=${fault}&until=20s`);
    assert.match(await tab.text("#verdict"), reason);
    assert.doesNotMatch(await tab.text("#verdict"), /majority/);
  }
});

test("the banner does not say that a member leads without a quorum", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=10s`);
  const [leader] = await tab.evaluate(() => frame.leads);
  const crashes = [1, 2, 3, 4, 5].filter((voter) => voter !== leader).slice(0, 3).map((voter) => `10s=crash:n${voter}`);

  await setFragment(tab, `${CLUSTER}&${crashes.join("&")}&until=10001ms`);

  await until("the quorum is lost", async () => (await tab.text("#verdict")).includes("No quorum"));
  assert.match(await tab.text("#verdict div"), new RegExp(`^n${leader} cannot renew its lease`));
});

test("P pauses while a button has the focus", async (t) => {
  const tab = await open(t, CLUSTER);

  await tab.click("#crash");
  await tab.press("p");

  assert.match(await fragment(tab), /shards=30&\w+=crash:n1&until=\w+$/);
});

test("the notice of an idle run leaves the controls visible, and can be closed", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=59s`, LAPTOP);

  await tab.click("#play");
  await until("the notice appears", () => tab.text("#notice"));
  assert.ok((await tab.box("#notice")).bottom <= (await tab.box("#verdict")).top);

  await tab.click("#notice button");
  assert.equal(await tab.text("#notice"), "");
  assert.match(await tab.text("#play"), /Play/);
});

test("the arrow keys scroll the footer", async (t) => {
  const scrolled = (tab) => tab.evaluate(() => scrollY);
  const clickText = (tab) => tab.click("#keys");
  const scrollDown = (tab) => tab.evaluate(() => document.querySelector("#test").scrollIntoView());

  for (const enterFooter of [clickText, scrollDown]) {
    const tab = await open(t, `${CLUSTER}&until=1s`, LAPTOP);
    await tab.press("ArrowDown");
    await enterFooter(tab);
    const before = await scrolled(tab);

    await tab.press("ArrowUp");

    assert.equal(await tab.text("#name"), "n2");
    await until("the page scrolls", async () => (await scrolled(tab)) < before);
  }
});

test("Tab continues in the footer after the link to it", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=1s`);

  await tab.click("#to-test");
  await tab.press("Tab");

  assert.equal(await tab.text(":focus"), "simulator guide");
});

test("every banner fits without moving the controls", async (t) => {
  const runs = ["until=1s", "8s=cut:n9..n10&until=9s", "1ms=crash:n1&1ms=cut:n2&until=1s", "1ms=cut:n8&until=15s"];
  const isClipped = ({ scrollHeight, clientHeight } = document.querySelector("#verdict")) => scrollHeight > clientHeight;

  for (const size of [LAPTOP, PHONE]) {
    const tops = new Set();
    for (const run of runs) {
      const tab = await open(t, `${CLUSTER}&${run}`, size);
      tops.add((await tab.box("#play")).top);
      assert.ok(!(await tab.evaluate(isClipped)), `${run} at ${size.width} px`);
    }
    assert.equal(tops.size, 1, `Play is at ${[...tops]}`);
  }
});

test("a phone shows the banner together with the actions", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=1s`, PHONE);

  await tab.click("#crash");

  const { top, bottom } = await tab.box("#verdict");
  assert.ok(top >= 0 && bottom <= (await tab.box("#crash")).top, `the banner is at ${top} to ${bottom}`);
});

test("a form counts up its text after each use", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=1s`);

  for (const [text, next] of [["42", "43"], ["hello", "hello 2"], ["hello 9", "hello 10"]]) {
    await tab.type("#say input", text);
    await tab.press("Enter");
    assert.equal(await tab.evaluate(() => document.querySelector("#say input").value), next);
  }
});

test("the printed command names the run and the time of the pause", async (t) => {
  const tab = await open(t, `${CLUSTER}&until=2s`);

  await tab.click("#crash");

  assert.equal(await tab.text("#again"), `bruit-sim run '${CLUSTER}&2001ms=crash:n1&until=2001ms'`);
});
