// Compares the keys under a prefix at two revisions, and restores the older revision.

import { isUnchanged } from "./api.js";
import { prefixEnd, readKey, shownKey, toBase64 } from "./bytes.js";
import { differences } from "./differences.js";
import { counted, h, number, toast } from "./dom.js";
import { prepareFor } from "./kubernetes.js";
import { changeOf } from "./lines.js";

const PAGE_KEYS = 1000;
const FOUND_MAX = 1000;
const LEASED_NAMED = 5;
const KINDS = { new: "new", gone: "deleted", changed: "changed" };

const kindOf = ({ before, after }) => (before === null ? KINDS.new : after === null ? KINDS.gone : KINDS.changed);

export class ComparePanel {
  #api;
  #run = 0;
  #found = [];

  /** `callbacks` has `closed()`, and `oldest()`, which returns the oldest readable revision. */
  constructor(place, api, callbacks) {
    this.place = place;
    this.#api = api;
    this.callbacks = callbacks;
  }

  close() {
    this.#run += 1;
  }

  /** Compare revision `older` with the current one. The form lets the user change both. */
  show(prefix, older) {
    const field = (id, label, value, more = {}) => h("label", { for: id }, label, h("input", { id, value, class: "mono", ...more }));
    const revision = { type: "number", min: "1", inputmode: "numeric" };
    this.form = h(
      "form",
      { class: "compare", onsubmit: (event) => this.#submit(event) },
      field("compare-prefix", "Key prefix", shownKey(prefix), { spellcheck: "false", autocapitalize: "off" }),
      field("compare-older", "From revision", String(older || this.callbacks.oldest()), revision),
      field("compare-newer", "To revision", "", { ...revision, placeholder: "now" }),
      h("button", { class: "main" }, "Compare"),
    );
    this.status = h("p", { role: "status" });
    this.list = h("ol", { class: "entries" });
    this.plan = h("div", {});
    this.place.replaceChildren(
      h("header", { class: "key-head" }, h("button", { "aria-label": "Back", onclick: () => this.callbacks.closed() }, "‹"), h("h1", {}, "What changed")),
      this.form,
      this.status,
      this.plan,
      this.list,
    );
    if (older) this.form.requestSubmit();
    else this.form.querySelector("input").focus();
  }

  async #submit(event) {
    event?.preventDefault();
    const run = ++this.#run;
    const [prefix, older, newer] = [...this.form.querySelectorAll("input")].map((input) => input.value);
    const from = readKey(prefix);
    const end = prefixEnd(from);
    this.#found = [];
    this.plan.replaceChildren();
    this.list.replaceChildren();
    this.status.textContent = "Comparing …";
    let compared = 0;
    try {
      const asOf = Number(newer) || (await this.#api.keys(from, end, { limit: 1 })).asOf;
      const read = (revision, start) => this.#api.keys(start, end, { limit: PAGE_KEYS, revision });
      const onPage = (count) => {
        compared += count;
        if (run === this.#run) this.status.textContent = `Comparing … ${number(compared)} keys`;
      };
      let hasMore = false;
      for await (const change of differences({ older: Number(older), newer: asOf, from, read, onPage })) {
        if (run !== this.#run) return;
        if (this.#found.length === FOUND_MAX) {
          hasMore = true;
          break;
        }
        this.#found.push(change);
        this.list.append(this.#drawn(change, Number(older), asOf));
      }
      const permissions = await this.#api.permissions();
      if (run !== this.#run) return;
      this.#summarize({ older: Number(older), newer: asOf, mayRestore: !newer && this.#found.every(({ key }) => permissions.mayWrite(key)), hasMore });
    } catch (error) {
      if (run !== this.#run) return;
      this.status.textContent = error.isCompacted ? `Revision ${older} has been compacted. The oldest available revision is ${this.callbacks.oldest()}.` : error.isDenied ? "You do not have permission to read all of these keys." : error.message;
    }
  }

  #summarize({ older, newer, mayRestore, hasMore }) {
    const counts = new Map();
    for (const change of this.#found) counts.set(kindOf(change), (counts.get(kindOf(change)) ?? 0) + 1);
    const words = [...counts].map(([kind, count]) => `${number(count)} ${kind}`).join(", ");
    if (this.#found.length === 0) this.status.textContent = "Nothing changed.";
    else this.status.textContent = hasMore ? `More than ${number(FOUND_MAX)} keys changed; only the first are shown. Use a longer prefix.` : `Keys: ${words}.`;
    if (mayRestore && !hasMore && this.#found.length > 0) {
      this.plan.replaceChildren(h("button", { onclick: () => this.#showPlan(older, newer) }, `Restore revision ${number(older)} …`));
    }
  }

  #drawn(change, older, newer) {
    const kind = kindOf(change);
    const open = async (event) => {
      const details = event.target;
      if (!details.open || details.children.length > 1) return;
      const place = h("div", {}, "…");
      details.append(place);
      try {
        const [before, after] = await Promise.all([
          change.before && this.#api.get(change.key, older),
          change.after && this.#api.get(change.key, newer),
        ]);
        await prepareFor((before ?? after).kv.value);
        place.replaceChildren(changeOf(before?.kv.value ?? null, after?.kv.value ?? null));
      } catch (error) {
        place.replaceChildren(error.message);
      }
    };
    return h("li", {}, h("details", { ontoggle: open }, h("summary", {}, h("span", { class: `badge ${kind}` }, kind), h("span", { class: "mono wide" }, shownKey(change.key)))));
  }

  /** Describe the restore, and wait for confirmation. */
  async #showPlan(older, newer) {
    const run = this.#run;
    const steps = [];
    const leased = [];
    this.plan.replaceChildren(h("p", { class: "quiet" }, "Reading the values …"));
    try {
      for (const { key, before, after } of this.#found) {
        // The comparison read only keys, for which etcd omits the leases.
        const [old, now] = await Promise.all([before && this.#api.get(key, older), after && this.#api.get(key, newer)]);
        if (run !== this.#run) return;
        if ([old, now].some((side) => side && side.kv.lease !== "0")) leased.push(key);
        else steps.push({ key, value: old?.kv.value ?? null, seen: after });
      }
    } catch (error) {
      if (run === this.#run) this.plan.replaceChildren(h("p", { class: "message bad" }, `Nothing was written: ${error.message}`));
      return;
    }
    const back = steps.filter(({ value }) => value !== null).length;
    const created = steps.length - back;
    const parts = [back && `restores ${counted(back, "value")}`, created && `deletes ${counted(created, "key")} created since then`];
    const names = leased.slice(0, LEASED_NAMED).map(shownKey).join(", ") + (leased.length > LEASED_NAMED ? ", …" : "");
    this.plan.replaceChildren(
      h(
        "div",
        { class: "message" },
        h("p", {}, steps.length === 0 ? "There is nothing to restore." : `This ${parts.filter(Boolean).join(" and ")}, in one transaction. If any of them is modified concurrently, nothing is written.`),
        leased.length > 0 && h("p", {}, `It leaves ${counted(leased.length, "leased key")} alone: ${names}`),
        h("div", { class: "actions" }, steps.length > 0 && h("button", { class: "main", onclick: (event) => this.#restore(older, steps, event.target) }, "Apply"), h("button", { onclick: () => this.plan.replaceChildren() }, "Cancel")),
      ),
    );
  }

  async #restore(older, steps, button) {
    button.disabled = true;
    try {
      const operations = steps.map(({ key, value }) => (value === null ? { request_delete_range: { key: toBase64(key) } } : { request_put: { key: toBase64(key), value: toBase64(value) } }));
      const asSeen = steps.map(({ key, seen }) => isUnchanged(key, seen));
      const { succeeded } = await this.#api.txn(asSeen, operations);
      if (succeeded) {
        this.plan.replaceChildren();
        this.list.replaceChildren();
        this.status.textContent = `Restored these keys to revision ${number(older)}${steps.length < this.#found.length ? ", except for the leased ones" : ""}.`;
        return;
      }
      toast("Nothing was written: a key was modified concurrently. The comparison has been refreshed.", { isBad: true });
      this.#submit();
    } catch (error) {
      button.disabled = false;
      toast(explained(error, steps.length), { isBad: true });
    }
  }
}

function explained(error, count) {
  if (error.isUnavailable) return `${error.message} The restore may still have been applied: compare again.`;
  if (/too many operations/.test(error.message)) return `Nothing was written: this cluster limits a transaction to fewer than ${count} operations (--max-txn-ops). Choose a longer prefix.`;
  if (/too large/.test(error.message)) return "Nothing was written: these values are too large for one transaction. Choose a longer prefix.";
  return `Nothing was written: ${error.message}`;
}
