// The Live view: a feed of changes, which can be limited to a prefix, filtered and paused.

import { addressOf } from "./address.js";
import { readKeyValue, rangeOf } from "./api.js";
import { decode, prefixEnd, readKey, shownKey, shownText } from "./bytes.js";
import { h, number } from "./dom.js";

const SHOWN_MAX = 300;
const VALUE_MAX = 160;
const PAUSE_MS = 2000; // between samples when the write rate is too high to display
const RETRY_MS = 2000;

export class FeedView {
  #api;
  #stopping = null;
  #events = [];
  #count = 0;
  #isSampled = false;
  #isPaused = false;
  #drawing = 0;

  constructor(api) {
    this.#api = api;
    this.prefix = h("input", { type: "search", class: "mono", placeholder: "Key prefix …", "aria-label": "Key prefix", spellcheck: "false", autocapitalize: "off", onchange: () => this.show() });
    this.filter = h("input", { type: "search", placeholder: "Filter by text …", "aria-label": "Filter by text", spellcheck: "false", oninput: () => this.#draw() });
    this.hold = h("button", { "aria-pressed": "false", onclick: () => this.#hold() }, "Pause");
    this.status = h("p", { class: "quiet", role: "status" });
    this.list = h("ol", { class: "feed" });
    this.element = h("div", { class: "page" }, h("div", { class: "actions" }, this.prefix, this.filter, this.hold), this.status, this.list);
    document.addEventListener("visibilitychange", () => {
      if (this.#stopping === null) return;
      if (document.visibilityState === "visible") this.show();
      else this.#stopping.abort();
    });
  }

  hide() {
    this.#stopping?.abort();
    this.#stopping = null;
  }

  async show() {
    this.hide();
    const stopping = new AbortController();
    this.#stopping = stopping;
    this.status.textContent = "Connecting …";
    this.#isSampled = false;
    const from = readKey(this.prefix.value);
    try {
      while (!stopping.signal.aborted) {
        await this.#listen(from, stopping.signal);
        this.#isSampled = true;
        await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      }
    } catch (error) {
      if (stopping.signal.aborted) return;
      this.status.textContent = error.isDenied ? "You do not have permission to read all of these keys. Enter a prefix." : error.message;
      if (!error.isDenied) setTimeout(() => this.#stopping === stopping && this.show(), RETRY_MS);
    }
  }

  /** Collect events until `signal` aborts, or more than SHOWN_MAX arrive in one second. */
  async #listen(from, signal) {
    const stopping = new AbortController();
    signal.addEventListener("abort", () => stopping.abort(), { signal: stopping.signal });
    const watch = { create_request: rangeOf(from, prefixEnd(from)) };
    let [second, count] = [0, 0];
    try {
      for await (const message of this.#api.stream("watch", [watch], stopping.signal)) {
        if (message.created && !this.#isSampled) this.status.textContent = "Waiting for the next change …";
        const now = Date.now();
        if (now - second > 1000) [second, count] = [now, 0];
        for (const event of message.events ?? []) {
          count += 1;
          this.#count += 1;
          this.#events.push({ ...readKeyValue(event.kv), isDeleted: event.type === "DELETE", now });
        }
        if (this.#events.length > 2 * SHOWN_MAX) this.#events.splice(0, this.#events.length - SHOWN_MAX);
        if (message.events && !this.#isPaused) this.#drawing ||= setTimeout(() => this.#draw(), 100);
        if (count > SHOWN_MAX) return;
      }
    } finally {
      stopping.abort();
    }
    throw new Error("The server closed the stream.");
  }

  #hold() {
    this.#isPaused = !this.#isPaused;
    this.hold.setAttribute("aria-pressed", String(this.#isPaused));
    this.hold.textContent = this.#isPaused ? "Resume" : "Pause";
    this.#draw();
  }

  #draw() {
    this.#drawing = 0;
    if (this.#isPaused && this.list.children.length > 0 && document.activeElement !== this.filter) return;
    const wanted = this.filter.value;
    const rows = this.#events.map((event) => ({ ...event, name: shownKey(event.key), text: event.isDeleted ? "" : (decode(event.value.slice(0, 4 * VALUE_MAX)) ?? `${number(event.value.length)} bytes`) }));
    const shown = rows.filter(({ name, text }) => name.includes(wanted) || text.includes(wanted)).slice(-SHOWN_MAX);
    this.status.textContent = this.#isSampled ? "Too many changes to display: this is a sample. Enter a prefix to narrow the feed." : `${number(this.#count)} changes since you opened this page.`;
    this.list.replaceChildren(...shown.reverse().map(rowOf));
  }
}

function rowOf({ key, name, text, isDeleted, version, changed, now }) {
  const kind = isDeleted ? "deleted" : version === 1 ? "new" : "changed";
  return h(
    "li",
    {},
    h("time", { class: "quiet" }, new Date(now).toLocaleTimeString("en-GB")),
    h("span", { class: `badge ${kind}` }, kind),
    h("a", { class: "mono", href: addressOf({ key }), title: `revision ${number(changed)}` }, name),
    h("span", { class: "mono quiet text" }, shownText(text.slice(0, VALUE_MAX)).replace(/\s+/g, " ")),
  );
}
