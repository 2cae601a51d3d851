// The value panel: shows one key's value in several formats, and opens the editor.

import { decode, shownKey, toArray } from "./bytes.js";
import { colored, copy, duration, h, number, toast, size } from "./dom.js";
import { Editor } from "./editor.js";
import { asHex, formatsOf, inFormat } from "./formats.js";
import { objectOf, prepareFor } from "./kubernetes.js";
import { shownTime } from "./moments.js";
import { tokensOf } from "./syntax.js";
import { remove } from "./write.js";

const SHOWN_MAX = 256 << 10; // characters; more on request
const NAMES = { json: "JSON", yaml: "YAML", text: "Text", hex: "Hex" };

export class ValuePanel {
  #api;
  #live;
  #moments;
  #mayWrite = false;
  #seen = null; // the displayed key-value pair; null if the key does not exist
  #key = null;
  #revision = 0;
  #format = null;
  #shown = SHOWN_MAX;
  #editor = null;
  #generation = 0;

  /** `callbacks` has `written(key)`, `deleted(key)`, `closed()` and `history(key)`. */
  constructor(place, api, live, moments, callbacks) {
    this.place = place;
    this.#api = api;
    this.#live = live;
    this.#moments = moments;
    this.callbacks = callbacks;
    this.#drawNothing();
  }

  get isEditing() {
    return this.#editor !== null;
  }

  /** Show a key at `revision`, or follow its latest value if that is 0. */
  async show(key, revision) {
    if (key === this.#key && revision === this.#revision && this.isEditing) return;
    this.#editor = null;
    if (key !== this.#key || revision !== this.#revision) this.#mayWrite = false; // until it is loaded
    this.#key = key;
    this.#revision = revision;
    this.#shown = SHOWN_MAX;
    this.#live.unfollow(this);
    if (key === null) this.#drawNothing();
    else await this.#load();
  }

  /** Release the panel, so that another can use its container. */
  close() {
    this.#generation += 1;
    this.#editor = null;
    this.#key = null;
    this.#seen = null;
    this.#live.unfollow(this);
  }

  async #load() {
    const generation = ++this.#generation;
    const key = this.#key;
    try {
      const { kv, asOf } = await this.#api.get(key, this.#revision);
      const [permissions] = await Promise.all([this.#api.permissions(), prepareFor(kv?.value)]);
      if (generation !== this.#generation) return asOf;
      this.#mayWrite = !this.#revision && permissions.mayWrite(key);
      const hasChanged = this.isEditing && kv?.changed !== this.#seen?.changed;
      if (this.isEditing) {
        if (hasChanged) this.#editor.warn();
      } else {
        this.#seen = kv;
        this.#draw();
      }
      if (!this.#revision) this.#live.follow(this, [{ from: key, end: `${key}\0` }], asOf, () => this.#load());
      return asOf;
    } catch (error) {
      if (generation !== this.#generation) return 0;
      if (!this.isEditing && this.#seen?.key !== key) this.#frame(h("p", { class: "note" }, error.isDenied ? "You do not have permission to read this key." : error.message));
      if (error.isUnavailable) setTimeout(() => generation === this.#generation && this.#load(), 2000);
      return 0;
    }
  }

  // --- drawing

  #drawNothing() {
    this.place.replaceChildren(
      h(
        "div",
        { class: "welcome" },
        h("p", {}, "Choose a key to see its value."),
        h("p", { class: "quiet" }, "Shortcuts: ", h("kbd", {}, "↑↓"), " move, ", h("kbd", {}, "→←"), " open and close, ", h("kbd", {}, "/"), " search, ", h("kbd", {}, "n"), " new key"),
      ),
    );
  }

  #frame(...content) {
    const shown = shownKey(this.#key);
    this.place.replaceChildren(
      h(
        "header",
        { class: "key-head" },
        h("button", { class: "back", onclick: () => this.callbacks.closed(), "aria-label": "Back to the keys" }, "‹"),
        h("h1", { class: "mono", title: shown }, shown),
        h("button", { onclick: () => copy(shown, "Key copied.") }, "Copy key"),
      ),
      ...content.filter(Boolean),
    );
  }

  #draw() {
    const kv = this.#seen;
    if (kv === null) {
      const when = this.#revision ? ` at revision ${number(this.#revision)}` : "";
      this.#frame(
        h("p", { class: "note" }, `This key does not exist${when}.`),
        h("p", { class: "actions" }, this.#historyButton(), this.#mayWrite && h("button", { onclick: () => this.edit() }, "Create")),
      );
      return;
    }
    const formats = formatsOf(kv.value);
    const format = formats.includes(this.#format) ? this.#format : formats[0];
    const text = inFormat(format === "hex" ? kv.value.slice(0, this.#shown / 4) : kv.value, format);
    const isCut = format === "hex" ? kv.value.length > this.#shown / 4 : text.length > this.#shown;
    this.#frame(
      this.#facts(kv),
      h(
        "div",
        { class: "actions" },
        h("div", { class: "choice", role: "group", "aria-label": "Format" }, formats.map((choice) => this.#formatButton(choice, choice === format))),
        h("span", { class: "space" }),
        !this.#mayWrite && !this.#revision && h("span", { class: "badge", title: "Your roles do not allow writing this key." }, "read-only"),
        this.#historyButton(),
        h("button", { onclick: () => this.#copyValue(kv, format) }, "Copy value"),
        h("button", { onclick: () => this.#save(kv) }, "Download"),
        this.#mayWrite && h("button", { class: "danger", onclick: (event) => this.#confirmDelete(event.target) }, "Delete"),
        this.#mayWrite && h("button", { class: "main", onclick: () => this.edit() }, "Edit"),
      ),
      h("pre", { class: "value", tabindex: "0", "data-format": format }, kv.value === "" ? h("i", {}, "empty") : colored(tokensOf(text.slice(0, this.#shown), format))),
      isCut && h("button", { onclick: () => this.#showMore() }, `Show more of ${size(kv.value.length)}`),
    );
  }

  #facts(kv) {
    const fact = (name, ...content) => h("div", {}, h("dt", {}, name), h("dd", {}, ...content));
    const [changedAt, createdAt, expiry] = [0, 1, 2].map(() => h("span", { class: "quiet" }));
    // These details arrive later, and the facts are complete without them.
    this.#moments.of([kv.changed, kv.created]).then((times) => {
      for (const [place, time] of [[changedAt, times.get(kv.changed)], [createdAt, times.get(kv.created)]]) if (time) place.append(` · ${shownTime(time)}`);
    }, () => {});
    if (kv.lease !== "0" && !this.#revision) {
      this.#api.call("lease/timetolive", { ID: kv.lease }).then(({ grantedTTL }) => grantedTTL && expiry.append(` · TTL ${duration(Number(grantedTTL))}`), () => {});
    }
    return h(
      "dl",
      { class: "facts" },
      fact("Modified", `revision ${number(kv.changed)}`, changedAt),
      fact("Created", `revision ${number(kv.created)}`, createdAt),
      fact("Version", number(kv.version)),
      fact("Size", size(kv.value.length)),
      kv.lease !== "0" && fact("Lease", BigInt.asUintN(64, BigInt(kv.lease)).toString(16), expiry),
    );
  }

  #formatButton(format, isOn) {
    const choose = () => {
      this.#format = format;
      this.#draw();
    };
    return h("button", { "aria-pressed": String(isOn), onclick: choose }, NAMES[format]);
  }

  #historyButton() {
    return this.callbacks.history && h("button", { onclick: () => this.callbacks.history(this.#key) }, "History");
  }

  #showMore() {
    this.#shown *= 8;
    this.#draw();
  }

  /** Copy the stored text. A value that is not text is copied as it is shown. */
  #copyValue(kv, format) {
    const text = decode(kv.value);
    if (format === "hex") copy(asHex(kv.value), "Value copied as hexadecimal digits.");
    else if (objectOf(kv.value) !== null) copy(inFormat(kv.value, format), `Value copied as ${NAMES[format]}.`);
    else copy(text, "Value copied.");
  }

  #save(kv) {
    const address = URL.createObjectURL(new Blob([toArray(kv.value)], { type: "application/octet-stream" }));
    const name = shownKey(kv.key).split("/").filter(Boolean).at(-1) ?? "value";
    h("a", { href: address, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(address), 10_000);
  }

  // --- writing

  #confirmDelete(button) {
    const prompt = h("span", { class: "confirm" }, "Delete this key? ", h("button", { class: "danger", onclick: () => this.#delete() }, "Yes, delete"), h("button", { onclick: () => this.#draw() }, "No"));
    button.replaceWith(prompt);
    prompt.querySelector("button").focus();
  }

  async #delete() {
    const seen = this.#seen;
    try {
      const outcome = await remove(this.#api, seen.key, seen);
      if (outcome.isDone) toast("Deleted.");
      else toast("Not deleted: the key was modified concurrently. Review it first.", { isBad: true });
      this.#load();
      if (outcome.isDone) this.callbacks.deleted(seen.key);
    } catch (error) {
      toast(`Not deleted: ${error.message}`, { isBad: true });
    }
  }

  /** Open the editor for the displayed key. */
  edit() {
    if (this.#key === null || !this.#mayWrite || this.isEditing) return;
    this.#editor = new Editor(this.#api, this.#key, this.#seen, this.#endOfEditing());
    this.#frame(this.#editor.element);
    this.#editor.focus();
  }

  /** Open the editor for a new key, with `prefix` filled in. */
  create(prefix) {
    this.#generation += 1;
    this.#live.unfollow(this);
    this.#key = null;
    this.#seen = null;
    this.#editor = new Editor(this.#api, null, null, this.#endOfEditing(), prefix);
    this.place.replaceChildren(h("header", { class: "key-head" }, h("h1", {}, "New key")), this.#editor.element);
    this.#editor.focus();
  }

  #endOfEditing() {
    return (key) => {
      this.#editor = null;
      if (key === null && this.#key === null) {
        this.#drawNothing();
        this.callbacks.closed();
        return;
      }
      if (key !== null) this.callbacks.written(key);
      this.#key = key ?? this.#key;
      this.#load();
    };
  }
}
