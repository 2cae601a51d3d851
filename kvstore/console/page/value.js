// The value panel: shows one key's value in several formats, and edits it.

import { decode, encode, isPrintable, readKey, shownKey, toArray } from "./bytes.js";
import { h, number, toast, size } from "./dom.js";
import { asHex, formatsOf, inFormat, readHex } from "./formats.js";
import { prepareFor } from "./kubernetes.js";
import { put, remove } from "./write.js";

const SHOWN_MAX = 256 << 10; // characters; more on request
const NAMES = { json: "JSON", yaml: "YAML", text: "Text", hex: "Hex" };

export class ValuePanel {
  #api;
  #live;
  #seen = null; // the displayed key-value pair; null if the key does not exist
  #key = null;
  #revision = 0;
  #format = null;
  #shown = SHOWN_MAX;
  #editor = null;
  #generation = 0;

  /** `callbacks` has `written(key)`, `closed()` and `history(key)`. */
  constructor(place, api, live, callbacks) {
    this.place = place;
    this.#api = api;
    this.#live = live;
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
      await prepareFor(kv?.value);
      if (generation !== this.#generation) return asOf;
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
        h("button", { class: "back quiet", onclick: () => this.callbacks.closed(), "aria-label": "Back to the keys" }, "‹"),
        h("h1", { class: "mono", title: shown }, shown),
        h("button", { class: "quiet", onclick: () => this.#copy(shown, "Key copied.") }, "Copy"),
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
        h("p", { class: "actions" }, this.#historyButton(), !this.#revision && h("button", { onclick: () => this.edit() }, "Create")),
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
        h("div", { class: "choice", role: "group", "aria-label": "Format" }, formats.map((one) => this.#formatButton(one, one === format))),
        h("span", { class: "space" }),
        this.#historyButton(),
        h("button", { class: "quiet", onclick: () => this.#save(kv) }, "Download"),
        !this.#revision && h("button", { class: "quiet danger", onclick: (event) => this.#confirmDelete(event.target) }, "Delete"),
        !this.#revision && h("button", { class: "main", onclick: () => this.edit() }, "Edit"),
      ),
      h("pre", { class: "value", tabindex: "0", "data-format": format }, kv.value === "" ? h("i", {}, "empty") : text.slice(0, this.#shown)),
      isCut && h("button", { onclick: () => this.#showMore() }, `Show more of ${size(kv.value.length)}`),
    );
  }

  #facts(kv) {
    const facts = [
      ["Mod revision", number(kv.changed)],
      ["Create revision", number(kv.created)],
      ["Version", number(kv.version)],
      ["Size", size(kv.value.length)],
    ];
    if (kv.lease !== "0") facts.push(["Lease", BigInt(kv.lease).toString(16)]);
    return h("dl", { class: "facts" }, facts.map(([name, fact]) => h("div", {}, h("dt", {}, name), h("dd", {}, fact))));
  }

  #formatButton(format, isOn) {
    const choose = () => {
      this.#format = format;
      this.#draw();
    };
    return h("button", { "aria-pressed": String(isOn), onclick: choose }, NAMES[format]);
  }

  #historyButton() {
    return this.callbacks.history && h("button", { class: "quiet", onclick: () => this.callbacks.history(this.#key) }, "History");
  }

  #showMore() {
    this.#shown *= 8;
    this.#draw();
  }

  async #copy(text, done) {
    try {
      await navigator.clipboard.writeText(text);
      toast(done);
    } catch {
      toast("The browser denied access to the clipboard.", { isBad: true });
    }
  }

  #save(kv) {
    const address = URL.createObjectURL(new Blob([toArray(kv.value)], { type: "application/octet-stream" }));
    const name = shownKey(kv.key).split("/").filter(Boolean).at(-1) ?? "value";
    h("a", { href: address, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(address), 10_000);
  }

  // --- writing

  #confirmDelete(button) {
    const prompt = h("span", { class: "confirm" }, "Delete this key? ", h("button", { class: "danger", onclick: () => this.#delete() }, "Yes, delete"), h("button", { class: "quiet", onclick: () => this.#draw() }, "No"));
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
      this.callbacks.written(seen.key);
    } catch (error) {
      toast(`Not deleted: ${error.message}`, { isBad: true });
    }
  }

  /** Open the editor for the displayed key. */
  edit() {
    if (this.#key === null || this.#revision || this.isEditing) return;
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

class Editor {
  #api;
  #key;
  #seen;
  #done;

  /** `done(key)` is called after a write, and `done(null)` if the edit is canceled. */
  constructor(api, key, seen, done, prefix = "") {
    this.#api = api;
    this.#key = key;
    this.#seen = seen;
    this.#done = done;
    const text = seen ? decode(seen.value) : "";
    this.isHex = text === null || !isPrintable(text);
    this.name = key === null && h("input", { class: "mono", id: "new-key", value: shownKey(prefix), spellcheck: "false", autocapitalize: "off", autocomplete: "off" });
    this.area = h("textarea", { class: "value", "aria-label": "Value", spellcheck: "false", autocapitalize: "off" });
    this.area.value = this.isHex ? asHex(seen.value) : text;
    this.before = this.area.value;
    this.message = h("div", { class: "message", role: "status" });
    this.element = h(
      "form",
      { class: "editor", onsubmit: (event) => this.#submit(event), onkeydown: (event) => this.#pressed(event) },
      this.name && h("label", { for: "new-key" }, "Key", this.name),
      this.isHex && h("p", { class: "quiet" }, "This value is binary. Enter its bytes as hexadecimal digits."),
      this.area,
      this.message,
      h("div", { class: "actions" }, h("span", { class: "quiet" }, h("kbd", {}, "Ctrl"), " ", h("kbd", {}, "Enter"), " saves, ", h("kbd", {}, "Esc"), " cancels"), h("span", { class: "space" }), h("button", { type: "button", class: "quiet", onclick: () => done(null) }, "Cancel"), h("button", { class: "main" }, "Save")),
    );
  }

  focus() {
    const field = this.name || this.area;
    field.focus();
    field.setSelectionRange(field.value.length, field.value.length);
    this.area.scrollTop = 0;
  }

  /** Warn that the key has changed since the editor was opened. */
  warn() {
    this.message.replaceChildren("This key has changed since you started editing. Saving will show the conflict.");
  }

  #pressed(event) {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) this.element.requestSubmit();
    else if (event.key === "Escape" && this.area.value === this.before) this.#done(null);
    else if (event.key === "Escape") this.message.replaceChildren("You have unsaved changes. Use Cancel to discard them.");
    else return;
    event.preventDefault();
  }

  async #submit(event) {
    event.preventDefault();
    const key = this.#key ?? readKey(this.name.value);
    const value = this.isHex ? readHex(this.area.value) : encode(this.area.value);
    if (key === "") this.message.replaceChildren("The key must not be empty.");
    else if (value === null) this.message.replaceChildren("Enter each byte as two hexadecimal digits.");
    else await this.#write(key, value);
  }

  async #write(key, value) {
    try {
      const outcome = await put(this.#api, key, value, this.#seen);
      if (outcome.isDone) {
        toast("Saved.");
        this.#done(key);
      } else this.#showConflict(key, value, outcome.now);
    } catch (error) {
      const unsure = error.isUnavailable ? " The write may still have been applied: check before you save again." : "";
      this.message.replaceChildren(`Not saved: ${error.message}${unsure}`);
    }
  }

  /** Show the conflicting value, and let the user choose which one to keep. */
  #showConflict(key, value, now) {
    const overwrite = () => {
      this.#seen = now;
      this.#write(key, value);
    };
    const formats = now && formatsOf(now.value);
    this.message.replaceChildren(
      h("strong", {}, this.#conflictMessage(now)),
      now ? h("pre", { class: "value theirs" }, inFormat(now.value, formats.includes("text") ? "text" : "hex").slice(0, 20_000)) : "",
      h("div", { class: "actions" }, h("button", { type: "button", onclick: () => this.#done(null) }, now ? "Keep theirs" : "Leave it deleted"), h("button", { type: "button", class: "danger", onclick: overwrite }, now ? "Overwrite" : "Create again")),
    );
  }

  #conflictMessage(now) {
    if (now === null) return "Not saved: the key was deleted concurrently.";
    if (this.#seen === null) return "Not saved: this key already exists. Its value:";
    return "Not saved: the key was modified concurrently. Its current value:";
  }
}
