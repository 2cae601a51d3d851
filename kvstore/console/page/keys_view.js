// The Keys view: the key tree, and a panel with a value, a history or a comparison.

import { prefixEnd, readKey, shownKey } from "./bytes.js";
import { deleteFolder } from "./delete_folder.js";
import { h } from "./dom.js";
import { ComparePanel } from "./compare_panel.js";
import { HistoryPanel } from "./history_panel.js";
import { Permissions } from "./permissions.js";
import { SearchList } from "./search_list.js";
import { TimeBar } from "./time_bar.js";
import { Tree } from "./tree.js";
import { ValuePanel } from "./value.js";

export class KeysView {
  #searching = 0;
  #api;
  #permissions = new Permissions(null);

  /** `go({ key, at, aspect })` navigates by changing the URL. */
  constructor(api, live, moments, go) {
    this.go = go;
    this.#api = api;
    this.search = h("input", {
      type: "search",
      class: "mono",
      id: "search",
      placeholder: "Search keys …",
      "aria-label": "Search keys",
      spellcheck: "false",
      autocapitalize: "off",
      autocomplete: "off",
      oninput: () => this.#typed(),
      onkeydown: (event) => this.#pressed(event),
    });
    this.separator = h("input", { class: "mono separator", value: "/", maxlength: "8", "aria-label": "Folder separator", title: "Folder separator; leave empty for a flat list", oninput: () => this.#typed() });
    this.mode = h("select", { "aria-label": "Match", onchange: () => this.#search() }, h("option", { value: "text" }, "contains"), h("option", { value: "prefix" }, "prefix"));
    this.results = new SearchList(api, () => this.search.focus());
    this.add = h("button", { title: "New key (n)", "aria-label": "New key", onclick: () => this.create() }, "+");
    this.folderName = h("span", { class: "mono quiet" });
    this.folderBar = h("div", { class: "side-foot", hidden: true }, this.folderName, h("button", { class: "danger", title: "Delete all keys in this folder (Del)", onclick: () => this.#deleteFolder() }, "Delete folder …"));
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
      h("div", { class: "side" }, h("div", { class: "search" }, this.search, this.mode, this.separator, this.add), treePlace, this.results.element, this.folderBar),
      keyPlace,
    );
    this.columns = columns;
    this.element = h("div", { class: "view" }, this.time.element, columns);
    this.tree = new Tree(treePlace, api, live, (key) => this.#change({ key, aspect: "" }), () => this.#drawActions());
    this.live = live;
    api.onRevision = (revision) => (this.time.newest = revision);
    const closed = () => this.#change({ key: null, aspect: "" });
    this.panel = new ValuePanel(keyPlace, api, live, moments, {
      written: (key) => {
        this.#refreshTree();
        this.#change({ key });
      },
      deleted: (key) => {
        this.#refreshTree();
        this.results.remove(key);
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
    this.results.stop();
    this.history.close();
    this.compare.close();
  }

  #change(what) {
    this.go({ ...this.shown, ...what });
  }

  /** Show a key (null: none) at a revision (0: now); `aspect` is "", "history" or "changes". */
  show({ key, at, aspect }) {
    const hasMoved = at !== this.shown.at;
    this.shown = { key, at, aspect };
    if (hasMoved) this.#search();
    this.results.choose(key);
    this.loadPermissions();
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
    if (this.add.disabled) return;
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
    else if (name === "Delete" && document.activeElement === this.tree.place) this.#deleteFolder();
    else return false;
    return true;
  }

  #typed() {
    clearTimeout(this.#searching);
    this.#searching = setTimeout(() => this.#search(), 200);
  }

  #search() {
    const isPrefix = this.mode.value === "prefix";
    const text = isPrefix ? "" : this.search.value;
    this.tree.place.hidden = text !== "";
    this.tree.show({ prefix: isPrefix ? readKey(this.search.value) : "", separator: readKey(this.separator.value), revision: this.shown.at });
    this.results.show(text, this.shown.at);
    this.#drawActions();
  }

  #refreshTree() {
    this.tree.refresh().catch(() => {}); // on failure, the watch triggers another refresh
  }

  /** Find out which writes to offer. */
  async loadPermissions() {
    this.#permissions = await this.#api.permissions();
    this.#drawActions();
  }

  #drawActions() {
    const folder = this.shown.at || this.tree.place.hidden ? null : this.tree.focusedFolder;
    this.folderBar.hidden = folder === null || !this.#permissions.mayWrite(folder, prefixEnd(folder));
    this.folderName.textContent = shownKey(folder ?? "");
    this.add.disabled = this.shown.at > 0 || this.#permissions.writable.length === 0;
  }

  async #deleteFolder() {
    if (this.folderBar.hidden) return;
    await deleteFolder(this.#api, this.tree.focusedFolder);
    this.#refreshTree();
    this.tree.place.focus();
  }

  #pressed(event) {
    if (event.key === "Escape" && this.search.value) {
      this.search.value = "";
      this.#typed();
    } else if (event.key === "ArrowDown" || event.key === "Enter") (this.tree.place.hidden ? this.results : this.tree.place).focus();
    else return;
    event.preventDefault();
  }
}
