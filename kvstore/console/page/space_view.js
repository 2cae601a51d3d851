// The Space view: the prefixes and keys that take the most space, with their history.

import { addressOf } from "./address.js";
import { fromBase64, shownKey, toBase64 } from "./bytes.js";
import { h, number, size, table } from "./dom.js";

const CODE_NOT_FOUND = 5;
const TIMEOUT_MS = 600_000; // the member reads every version

export class SpaceView {
  #api;
  #measuring = null;

  constructor(api) {
    this.#api = api;
    this.element = h("div", { class: "page" });
  }

  hide() {
    this.#measuring?.abort();
  }

  async show(prefix = "") {
    this.hide();
    const { signal } = (this.#measuring = new AbortController());
    this.element.replaceChildren(h("p", { class: "quiet" }, "Measuring …"));
    try {
      const usage = await this.#api.call("kvstore/usage", { prefix: toBase64(prefix) }, { signal, timeoutMs: TIMEOUT_MS });
      const rows = usage.rows.map(readRow);
      this.element.replaceChildren(
        h("h1", {}, "Space"),
        h("p", {}, quotaText(Number(usage.used_bytes ?? 0), Number(usage.quota_bytes ?? 0))),
        usage.metadata_bytes ? h("p", {}, besideKeysText(usage)) : "",
        h("p", { class: "quiet" }, h("span", { class: "swatch current" }), " current versions · ", h("span", { class: "swatch history" }), " history, which a compaction frees"),
        prefix ? h("p", {}, h("button", { onclick: () => this.show() }, "All keys")) : "",
        table(["Name", "Share", "Total", "Current", "History", "Keys"], rows.map((row) => this.#cells(row, rows[0].total)), "Space"),
      );
    } catch (error) {
      if (!signal.aborted) this.element.replaceChildren(h("p", { class: "message" }, problemText(error)));
    }
  }

  #cells(row, total) {
    const name = h("span", { class: "mono space-name" }, this.#name(row));
    name.style.paddingLeft = `${row.level * 1.2}em`; // the page's CSP forbids the attribute
    return [name, bar(row, total), size(row.total), size(row.current), size(row.history), number(row.keys)];
  }

  #name({ kind, name, level }) {
    if (kind === "REST") return h("span", { class: "quiet" }, "all others");
    if (kind === "KEY") return h("a", { href: addressOf({ key: name, aspect: "history" }) }, shownKey(name));
    if (level === 0) return name ? `${shownKey(name)}…` : "all keys";
    return h("button", { title: "Show only this prefix", onclick: () => this.show(name) }, `${shownKey(name)}…`);
  }
}

/** The gateway omits zeros, and sends 64-bit numbers as strings. */
function readRow(row) {
  const [current, history] = [Number(row.current_bytes ?? 0), Number(row.history_bytes ?? 0)];
  return { kind: row.kind ?? "PREFIX", name: fromBase64(row.name), level: row.level ?? 0, keys: Number(row.keys ?? 0), current, history, total: current + history };
}

function bar(row, total) {
  const parts = ["current", "history"].map((kind) => {
    const part = h("span", { class: kind });
    part.style.width = `${total ? (100 * row[kind]) / total : 0}%`;
    return part;
  });
  return h("span", { class: "space-bar", role: "img", "aria-label": percent(row.total, total) }, parts);
}

const percent = (part, whole) => `${whole ? Math.round((100 * part) / whole) : 0}%`;

function quotaText(used, quota) {
  return quota > 0 ? `The store uses ${size(used)}, ${percent(used, quota)} of its quota of ${size(quota)}.` : `The store uses ${size(used)}, and has no quota.`;
}

function problemText(error) {
  if (error.isDenied) return "Measuring the keys requires the root role.";
  return error.code === CODE_NOT_FOUND ? "This server cannot measure its keys: it is etcd, or an older release of kvstore." : error.message;
}

function besideKeysText(usage) {
  const [leases, auth, metadata] = [usage.lease_bytes, usage.auth_bytes, usage.metadata_bytes].map((bytes) => size(Number(bytes ?? 0)));
  return `Leases (${usage.leases ?? 0}) take ${leases} of that, users and roles ${auth}, and authors, times and receipts ${metadata}.`;
}
