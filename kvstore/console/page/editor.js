// The form that writes a key: its value, its lease, and conflicts with other writers.

import { decode, encode, isPrintable, readKey, shownKey } from "./bytes.js";
import { h, toast } from "./dom.js";
import { asHex, formatsOf, inFormat, readHex } from "./formats.js";
import { withLineEnds } from "./line_ends.js";
import { put, putWithTtl } from "./write.js";

const TTL_MAX_S = 9_000_000_000; // etcd's limit
const UNITS = [["seconds", 1], ["minutes", 60], ["hours", 3600], ["days", 86_400]];

export class Editor {
  #api;
  #key;
  #seen;
  #done;
  #text;
  #isWriting = false;

  /** `done(key)` is called after a write, and `done(null)` if the edit is canceled. */
  constructor(api, key, seen, done, prefix = "") {
    this.#api = api;
    this.#key = key;
    this.#seen = seen;
    this.#done = done;
    const text = seen ? decode(seen.value) : "";
    this.#text = text;
    this.expiry = new Expiry(seen);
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
      this.expiry.element,
      this.message,
      h("div", { class: "actions" }, h("span", { class: "quiet hint" }, h("kbd", {}, "Ctrl"), " ", h("kbd", {}, "Enter"), " saves, ", h("kbd", {}, "Esc"), " cancels"), h("span", { class: "space" }), h("button", { type: "button", onclick: () => done(null) }, "Cancel"), h("button", { class: "main" }, "Save")),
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
    const value = this.isHex ? readHex(this.area.value) : encode(withLineEnds(this.#text, this.area.value));
    if (key === "") this.message.replaceChildren("The key must not be empty.");
    else if (value === null) this.message.replaceChildren("Enter each byte as two hexadecimal digits.");
    else await this.#write(key, value);
  }

  async #write(key, value) {
    if (this.#isWriting) return;
    this.#isWriting = true;
    try {
      const outcome = await this.expiry.put(this.#api, key, value, this.#seen);
      if (outcome.isDone) {
        toast("Saved.");
        this.#done(key);
      } else this.#showConflict(key, value, outcome.now);
    } catch (error) {
      const unsure = error.isUnavailable ? " The write may still have been applied: check before you save again." : "";
      this.message.replaceChildren(`Not saved: ${error.message}${unsure}`);
    } finally {
      this.#isWriting = false;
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

/** The choice of when a key expires. */
class Expiry {
  constructor(seen) {
    const hasLease = Boolean(seen && seen.lease !== "0");
    this.hadLease = hasLease;
    const choices = [hasLease && ["keep", "with its current lease"], [hasLease ? "detach" : "keep", "never"], ["ttl", "after a TTL"], ["lease", "with a lease that exists"]].filter(Boolean);
    this.choice = h("select", { id: "expires", onchange: () => this.#draw() }, choices.map(([value, name]) => h("option", { value }, name)));
    this.amount = h("input", { type: "number", min: "1", step: "1", value: "60", required: true, "aria-label": "TTL" });
    this.unit = h("select", { "aria-label": "Unit" }, UNITS.map(([name, value]) => h("option", { value }, name)));
    this.id = h("input", { class: "mono", required: true, pattern: " *[0-9a-fA-F]{1,16} *", title: "A lease ID in hexadecimal", placeholder: "ID in hexadecimal", "aria-label": "Lease ID", spellcheck: "false", autocomplete: "off" });
    this.element = h("div", { class: "actions expiry" }, h("label", { for: "expires" }, "Expires"), this.choice, this.amount, this.unit, this.id);
    this.#draw();
  }

  #draw() {
    for (const [field, choice] of [[this.amount, "ttl"], [this.unit, "ttl"], [this.id, "lease"]]) {
      field.hidden = field.disabled = this.choice.value !== choice; // a disabled field is not validated
    }
  }

  /** Write the key with the chosen lease. Returns as `put` does. */
  async put(api, key, value, seen) {
    const choice = this.choice.value;
    if (choice === "keep" && this.hadLease && seen === null) throw new Error("the key is gone, and its lease with it. Choose when it expires.");
    if (choice === "ttl") {
      const ttl = Number(this.amount.value) * Number(this.unit.value);
      if (!(ttl >= 1 && ttl <= TTL_MAX_S)) throw new Error("the TTL must be between 1 second and 285 years.");
      return putWithTtl(api, key, value, seen, ttl);
    }
    if (choice === "lease") return put(api, key, value, seen, String(BigInt.asIntN(64, BigInt(`0x${this.id.value.trim()}`))));
    return put(api, key, value, seen, choice === "detach" ? "0" : null);
  }
}
