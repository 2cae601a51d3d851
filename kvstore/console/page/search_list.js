// The results of a search, which replace the tree while there is a search text.

import { addressOf } from "./address.js";
import { shownKey } from "./bytes.js";
import { counted, h } from "./dom.js";
import { Search } from "./search.js";

const PAGE_KEYS = 2500;
const SHOWN_MAX = 2000;

export class SearchList {
  #api;
  #search = null;
  #stopping = null;
  #revision = 0;
  #chosen = null;
  #links = new Map();

  /** `leave()` is called when the user moves up from the first result. */
  constructor(api, leave) {
    this.#api = api;
    this.status = h("span", { class: "quiet", role: "status" });
    this.button = h("button", { onclick: () => (this.#stopping ? this.stop() : this.#run()) });
    this.list = h("ol", { "aria-label": "Matching keys", onkeydown: (event) => this.#pressed(event, leave) });
    this.element = h("div", { class: "results", hidden: true }, this.list, h("div", { class: "side-foot" }, this.status, this.button));
  }

  /** Search for `text` at `revision` (0: now); an empty text hides the list. */
  async show(text, revision) {
    this.stop();
    this.#search = null;
    this.#revision = revision;
    this.#links.clear();
    this.list.replaceChildren();
    this.element.hidden = !text;
    if (!text) return;
    const stopping = (this.#stopping = new AbortController());
    const { readable } = await this.#api.permissions();
    if (stopping.signal.aborted) return;
    this.#search = new Search(text, readable, (from, end, signal) => this.#api.keys(from, end, { limit: PAGE_KEYS, revision, signal }));
    await this.#run();
  }

  stop() {
    this.#stopping?.abort();
    this.#stopping = null;
    if (this.#search) this.#drawStatus();
  }

  focus() {
    this.list.querySelector("a")?.focus();
  }

  /** Highlight the key that the panel shows. */
  choose(key) {
    this.#links.get(this.#chosen)?.removeAttribute("aria-current");
    this.#links.get(key)?.setAttribute("aria-current", "true");
    this.#chosen = key;
  }

  /** Drop a key that has been deleted. */
  remove(key) {
    this.#links.get(key)?.parentElement.remove();
    if (this.#links.delete(key)) this.#drawStatus();
  }

  async #run() {
    const { signal } = (this.#stopping = new AbortController());
    this.#drawStatus();
    try {
      for await (const keys of this.#search.run(signal)) {
        this.list.append(...keys.map((key) => h("li", {}, this.#link(key))));
        this.choose(this.#chosen);
        this.#drawStatus();
      }
      if (!signal.aborted) this.stop();
    } catch (error) {
      if (signal.aborted) return;
      this.stop();
      this.status.textContent = error.isCompacted ? "This revision has been compacted. Choose a later one." : error.message;
    }
  }

  #drawStatus() {
    const { isComplete, searched } = this.#search;
    const [matches, keys] = [counted(this.#links.size, "match", "matches"), counted(searched, "key")];
    const isFull = this.#links.size >= SHOWN_MAX;
    this.status.textContent = isComplete ? `${matches} in ${keys}` : `${matches} in the first ${keys}${isFull ? "; type more to narrow them down" : ""}`;
    this.button.textContent = this.#stopping ? "Stop" : "Continue";
    this.button.hidden = isComplete || isFull;
  }

  #link(key) {
    const [shown, { wanted }] = [shownKey(key), this.#search];
    const at = shown.toLowerCase().indexOf(wanted);
    const end = at + wanted.length;
    const link = h("a", { class: "mono", href: addressOf({ key, at: this.#revision }), tabindex: this.#links.size ? "-1" : "0" }, shown.slice(0, at), h("mark", {}, shown.slice(at, end)), shown.slice(end));
    this.#links.set(key, link);
    return link;
  }

  #pressed(event, leave) {
    const item = event.target.closest("li");
    const next = { ArrowDown: item?.nextElementSibling, ArrowUp: item?.previousElementSibling, Home: this.list.firstElementChild, End: this.list.lastElementChild };
    if (!Object.hasOwn(next, event.key)) return;
    event.preventDefault();
    if (next[event.key]) next[event.key].firstElementChild.focus();
    else if (event.key === "ArrowUp") leave();
  }
}
