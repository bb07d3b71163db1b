// Drives headless Chromium through its DevTools pipe. Events that a script dispatches would not do for the
// tests, because they move no slider and submit no form.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

/** How long a condition may take to become true, in milliseconds. It allows for a busy machine. */
const PATIENCE = 30_000;
/** Chromium performs the default action of these keys only if the event has their code. */
const KEY_CODES = { Tab: 9, Enter: 13, " ": 32, ArrowLeft: 37, ArrowUp: 38, ArrowRight: 39, ArrowDown: 40 };
const OPTIONS = [
  "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
  "--disable-component-update", "--disable-sync", "--remote-debugging-pipe",
];
/** Collects a page's uncaught exceptions in its variable `uncaught`. */
const RECORD_ERRORS = `var uncaught = []; addEventListener("error", ({ error }) => error && uncaught.push(error.stack));`;

export class Browser {
  #process;
  #profile;
  #lastId = 0;
  /** The unanswered commands, by id. */
  #pending = new Map();
  /** Resolves to an error when the process has ended or has failed to start. */
  #ended;

  /** Starts the program in `$CHROMIUM`, or `chromium`. */
  static async start() {
    return new Browser(await mkdtempDisposable(join(tmpdir(), "bruit-playground-")));
  }

  constructor(profile) {
    const options = [...OPTIONS, `--user-data-dir=${profile.path}`];
    // Chromium does not start as root with its sandbox.
    if (process.getuid?.() === 0) options.push("--no-sandbox");

    this.#profile = profile;
    this.#process = spawn(process.env.CHROMIUM || "chromium", options, {
      stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"],
    });
    this.#ended = once(this.#process, "close").then(() => new Error("Chromium has ended"), (error) => error);
    // A write fails only if the process has ended, which `send` reports.
    this.#process.stdio[3].on("error", () => {});

    let rest = "";
    this.#process.stdio[4].setEncoding("utf8").on("data", (text) => {
      const messages = (rest + text).split("\0");
      rest = messages.pop();
      for (const message of messages) this.#receive(JSON.parse(message));
    });
  }

  #receive({ id, result, error }) {
    const command = this.#pending.get(id);
    this.#pending.delete(id);
    if (error) command?.reject(new Error(error.message));
    else command?.resolve(result);
  }

  /** Sends a command of the DevTools protocol, and returns its result. */
  send(method, params, sessionId) {
    const id = ++this.#lastId;
    const command = Promise.withResolvers();
    this.#pending.set(id, command);
    this.#ended.then(command.reject);

    this.#process.stdio[3].write(`${JSON.stringify({ id, method, params, sessionId })}\0`);
    return command.promise;
  }

  /** Opens a URL in a new tab of this size. The page may still be loading. */
  async open(url, { width, height }) {
    const { targetId } = await this.send("Target.createTarget", { url: "about:blank" });
    const { sessionId } = await this.send("Target.attachToTarget", { targetId, flatten: true });
    const tab = new Tab((method, params) => this.send(method, params, sessionId));

    await tab.send("Emulation.setDeviceMetricsOverride", { width, height, deviceScaleFactor: 1, mobile: false });
    await tab.send("Page.enable");
    await tab.send("Page.addScriptToEvaluateOnNewDocument", { source: RECORD_ERRORS });
    await tab.send("Page.navigate", { url });
    return tab;
  }

  async close() {
    // The process may end before it answers.
    await this.send("Browser.close").catch(() => {});
    await this.#ended;
    await this.#profile.remove();
  }
}

class Tab {
  constructor(send) {
    this.send = send;
  }

  /** Calls a function in the page, and returns its result. Arguments and result must be JSON. */
  async evaluate(body, ...values) {
    const expression = `(${body})(...${JSON.stringify(values)})`;
    const answer = await this.send("Runtime.evaluate", { expression, returnByValue: true, awaitPromise: true });
    if (answer.exceptionDetails) throw new Error(answer.exceptionDetails.exception.description);
    return answer.result.value;
  }

  /** Returns the text of an element, or "" if there is none. */
  text(selector) {
    return this.evaluate((selector) => document.querySelector(selector)?.textContent ?? "", selector);
  }

  /** Returns an element's rectangle in the window. */
  box(selector) {
    return this.evaluate((selector) => document.querySelector(selector).getBoundingClientRect().toJSON(), selector);
  }

  focus(selector) {
    return this.evaluate((selector) => document.querySelector(selector).focus(), selector);
  }

  /** Presses the mouse button at the first point, moves through the others, and releases it at the last. */
  async drag(points) {
    const mouse = (type, point) =>
      this.send("Input.dispatchMouseEvent", { type, ...point, button: "left", clickCount: 1 });

    await mouse("mousePressed", points[0]);
    for (const point of points.slice(1)) await mouse("mouseMoved", point);
    await mouse("mouseReleased", points.at(-1));
  }

  async click(selector) {
    await this.evaluate((selector) => document.querySelector(selector).scrollIntoView({ block: "nearest" }), selector);
    const { x, y, width, height } = await this.box(selector);
    await this.drag([{ x: x + width / 2, y: y + height / 2 }]);
  }

  async press(key) {
    const event = { key, windowsVirtualKeyCode: KEY_CODES[key] };
    let text = key.length === 1 ? key : undefined;
    if (key === "Enter") text = "\r";

    await this.send("Input.dispatchKeyEvent", { type: "keyDown", ...event, text });
    await this.send("Input.dispatchKeyEvent", { type: "keyUp", ...event });
  }

  /** Replaces the text of an input field by typing. */
  async type(selector, text) {
    await this.focus(selector);
    await this.evaluate(() => document.activeElement.select());
    for (const key of text) await this.press(key);
  }

  close() {
    return this.send("Page.close");
  }
}

/** Polls `condition` until it holds. `expectation` completes the sentence "timed out waiting until". */
export async function until(expectation, condition) {
  const deadline = performance.now() + PATIENCE;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${expectation}`);
    await sleep(50);
  }
}
