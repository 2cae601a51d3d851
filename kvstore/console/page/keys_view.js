// The Keys view: the key tree, and a panel with a value, a history or a comparison.

import { readKey, shownKey } from "./bytes.js";
import { h, number } from "./dom.js";
import { ComparePanel } from "./compare_panel.js";
import { HistoryPanel } from "./history_panel.js";
import { TimeBar } from "./time_bar.js";
import { Tree } from "./tree.js";
import { ValuePanel } from "./value.js";

export class KeysView {
  #searching = 0;

  /** `go({ key, at, aspect })` navigates by changing the URL. */
  constructor(api, live, moments, go) {
    this.go = go;
    this.search = h("input", {
      type: "search",
      class: "mono",
      id: "search",
      placeholder: "Key prefix …",
      "aria-label": "Key prefix",
      spellcheck: "false",
      autocapitalize: "off",
      autocomplete: "off",
      oninput: () => this.#typed(),
      onkeydown: (event) => this.#pressed(event),
    });
    this.separator = h("input", { class: "mono separator", value: "/", maxlength: "8", "aria-label": "Folder separator", title: "Folder separator; leave empty for a flat list", oninput: () => this.#typed() });
    const treePlace = h("div", { class: "tree", tabindex: "0", role: "tree", "aria-label": "Keys" });
    const keyPlace = h("section", { class: "key", "aria-label": "Key" });
    this.time = new TimeBar(
      moments,
      (at) => this.#change({ at }),
      () => this.#change({ key: this.tree.folder, aspect: "changes" }),
    );
    const columns = h(
      "div",
      { class: "keys" },
      h("div", { class: "side" }, h("div", { class: "search" }, this.search, this.separator, h("button", { title: "New key (n)", "aria-label": "New key", onclick: () => this.create() }, "+")), treePlace),
      keyPlace,
    );
    this.columns = columns;
    this.element = h("div", { class: "view" }, this.time.element, columns);
    this.tree = new Tree(treePlace, api, live, (key) => this.#change({ key, aspect: "" }));
    this.live = live;
    api.onRevision = (revision) => (this.time.newest = revision);
    const closed = () => this.#change({ key: null, aspect: "" });
    this.panel = new ValuePanel(keyPlace, api, live, {
      written: (key) => {
        this.tree.refresh().catch(() => {}); // on failure, the watch triggers another refresh
        this.#change({ key });
      },
      closed,
      history: (key) => this.#change({ key, aspect: "history" }),
    });
    this.history = new HistoryPanel(keyPlace, api, moments, {
      value: (key, at) => this.#change({ key, at, aspect: "" }),
    });
    this.compare = new ComparePanel(keyPlace, api, { closed, oldest: () => this.time.oldest });
    this.shown = { key: null, at: 0, aspect: "" };
    this.tree.prefix = "";
    this.tree.separator = "/";
    this.tree.show({ prefix: "", separator: "/", revision: 0 });
  }

  /** Stop all requests while another view is shown. */
  hide() {
    this.live.hold(true);
    this.history.close();
    this.compare.close();
  }

  #change(what) {
    this.go({ ...this.shown, ...what });
  }

  /** Show a key (null: none) at a revision (0: now); `aspect` is "", "history" or "changes". */
  show({ key, at, aspect }) {
    if (at !== this.shown.at) this.tree.show({ prefix: this.tree.prefix, separator: this.tree.separator, revision: at });
    this.shown = { key, at, aspect };
    this.live.hold(false);
    this.time.show(at);
    this.columns.classList.toggle("has-key", key !== null || aspect === "changes");
    this.tree.reveal(aspect === "changes" ? null : key);
    this.history.close();
    this.compare.close();
    if (aspect !== "") this.panel.close();
    if (aspect === "history") this.history.show(key);
    else if (aspect === "changes") this.compare.show(key ?? "", at);
    else this.panel.show(key, at);
  }

  create() {
    if (this.shown.at) return;
    this.history.close();
    this.compare.close();
    this.columns.classList.add("has-key");
    const near = this.tree.chosen ?? this.tree.prefix;
    const cut = this.tree.separator ? near.lastIndexOf(this.tree.separator) + this.tree.separator.length : 0;
    this.panel.create(near.slice(0, cut));
  }

  /** Handle a keyboard shortcut; return whether the key is one. */
  press(name) {
    if (name === "/") this.search.focus();
    else if (name === "n") this.create();
    else if (name === "e") this.panel.edit();
    else return false;
    return true;
  }

  #typed() {
    clearTimeout(this.#searching);
    this.#searching = setTimeout(() => {
      this.tree.show({ prefix: readKey(this.search.value), separator: readKey(this.separator.value), revision: this.shown.at });
    }, 150);
  }

  #pressed(event) {
    if (event.key === "Escape" && this.search.value) {
      this.search.value = "";
      this.#typed();
    } else if (event.key === "ArrowDown" || event.key === "Enter") this.tree.place.focus();
    else return;
    event.preventDefault();
  }
}
