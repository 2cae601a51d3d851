// The history of one key: every uncompacted change with its diff, updated live.

import { readKeyValue } from "./api.js";
import { encode, shownKey, toBase64 } from "./bytes.js";
import { h, number, toast, size } from "./dom.js";
import { prepareFor } from "./kubernetes.js";
import { changeOf } from "./lines.js";
import { shownTime } from "./moments.js";
import { put } from "./write.js";

const ENTRIES_MAX = 500;
const RETRY_MS = 2000;
const AUTHOR_TITLES = { USER: "The user who made this change", ADDRESS: "The address of the client that made this change" };

export class HistoryPanel {
  #api;
  #moments;
  #stopping = null;
  #entries = [];
  #drawing = 0;
  #turn = 0;

  /** `callbacks` has `value(key, revision)`, which navigates to a key. */
  constructor(place, api, moments, callbacks) {
    this.place = place;
    this.#api = api;
    this.#moments = moments;
    this.callbacks = callbacks;
  }

  close() {
    this.#stopping?.abort();
    this.#stopping = null;
  }

  async show(key) {
    this.close();
    const stopping = new AbortController();
    this.#stopping = stopping;
    this.#entries = [];
    this.list = h("ol", { class: "entries" });
    this.status = h("p", { class: "quiet" }, "Loading …");
    this.place.replaceChildren(
      h("header", { class: "key-head" }, h("button", { "aria-label": "Back to the value", onclick: () => this.callbacks.value(key, 0) }, "‹"), h("h1", { class: "mono" }, shownKey(key))),
      this.status,
      this.list,
    );
    try {
      const oldest = await this.#moments.oldest();
      const { kv } = await this.#api.get(key, oldest).catch((error) => {
        if (error.isDenied) throw error;
        return { kv: null };
      });
      if (kv) this.#add({ kv, isFirst: kv.version > 1 });
      const watch = { create_request: { key: toBase64(key), start_revision: oldest + 1 } };
      for await (const message of this.#api.stream("watch", [watch], stopping.signal)) {
        if (message.canceled) throw new Error("The history was compacted while it was read.");
        for (const event of message.events ?? []) {
          const changed = readKeyValue(event.kv);
          this.#add({ kv: changed, isDeleted: event.type === "DELETE" });
        }
        if (message.created) this.#draw();
      }
      throw new Error("The server closed the stream.");
    } catch (error) {
      if (stopping.signal.aborted) return;
      this.status.textContent = error.isDenied ? "You do not have permission to read this key." : `${error.message} Retrying …`;
      if (!error.isDenied) setTimeout(() => this.#stopping === stopping && this.show(key), RETRY_MS);
    }
  }

  #add(entry) {
    entry.before = this.#entries.at(-1);
    this.#entries.push(entry);
    clearTimeout(this.#drawing);
    this.#drawing = setTimeout(() => this.#draw(), 60);
  }

  async #draw() {
    const [stopping, entries] = [this.#stopping, this.#entries.slice(-ENTRIES_MAX)];
    const turn = ++this.#turn;
    const times = await this.#moments.of(entries.map(({ kv }) => kv.changed)).catch(() => new Map());
    await this.#findAuthors(entries.filter((entry) => entry.author === undefined));
    if (stopping !== this.#stopping || turn !== this.#turn) return;
    const all = this.#entries.length;
    this.status.textContent = all === 0 ? "This key has no history: it was compacted, or the key never existed." : `${number(all)} ${all === 1 ? "change" : "changes"} in the history${all > ENTRIES_MAX ? `; these are the last ${ENTRIES_MAX}` : ""}. Expand one to see its diff.`;
    for (const entry of entries) entry.element ??= this.#drawn(entry, times.get(entry.kv.changed));
    this.list.replaceChildren(...entries.map(({ element }) => element).reverse());
  }

  /** Set the `author` of entries. It stays undefined if the server cannot tell, as on etcd. */
  async #findAuthors(entries) {
    if (entries.length === 0 || !this.#moments.areKnown) return;
    const changes = entries.map(({ kv }) => ({ key: toBase64(kv.key), revision: String(kv.changed) }));
    const { authors } = await this.#api.call("kvstore/authors", { changes }).catch(() => ({}));
    authors?.forEach((author, index) => (entries[index].author = author));
  }

  #drawn(entry, time) {
    const { kv, isDeleted, before } = entry;
    const kind = isDeleted ? "deleted" : entry.isFirst ? "oldest" : kv.version === 1 ? "created" : "changed";
    const open = async (event) => {
      const [permissions] = await Promise.all([this.#api.permissions(), prepareFor(before?.kv.value ?? kv.value)]);
      if (!event.target.open || event.target.children.length > 1) return;
      const old = !before || before.isDeleted ? null : before.kv.value;
      event.target.append(
        isDeleted ? changeOf(old ?? "", null) : changeOf(entry.isFirst ? null : old, kv.value),
        h("div", { class: "actions" }, !isDeleted && h("button", { onclick: () => this.callbacks.value(kv.key, kv.changed) }, "Browse this revision"), !isDeleted && permissions.mayWrite(kv.key) && h("button", { onclick: (click) => this.#offer(entry, click.target) }, "Restore this value …")),
      );
    };
    return h(
      "li",
      {},
      h("details", { ontoggle: open }, h("summary", {}, h("span", { class: `badge ${kind}` }, kind), h("span", {}, `revision ${number(kv.changed)}`), h("span", { class: "quiet" }, shownTime(time)), entry.author && shownAuthor(entry.author), h("span", { class: "space" }), h("span", { class: "quiet" }, isDeleted ? "" : size(kv.value.length)))),
    );
  }

  /** Show the diff that restoring a value would apply, and wait for confirmation. */
  #offer({ kv }, button) {
    const last = this.#entries.at(-1);
    const now = last.isDeleted ? null : last.kv;
    if (now?.value === kv.value) {
      toast("The key already has this value.");
      return;
    }
    const isLeased = now !== null && now.lease !== "0";
    if (kv.lease !== "0" && !isLeased) {
      toast("Not restored: this value had a lease, and would now never expire.", { isBad: true });
      return;
    }
    const write = async () => {
      try {
        const outcome = await put(this.#api, kv.key, kv.value, now);
        toast(outcome.isDone ? "Value restored." : "Not written: the key was modified concurrently. See the latest change.", { isBad: !outcome.isDone });
        offer.remove();
      } catch (error) {
        toast(`Not written: ${error.message}`, { isBad: true });
      }
    };
    const offer = h("div", { class: "message" }, h("p", {}, isLeased ? "Restoring applies this change, and the key keeps its lease:" : "Restoring applies this change:"), changeOf(now?.value ?? null, kv.value), h("div", { class: "actions" }, h("button", { class: "main", onclick: write }, "Apply"), h("button", { onclick: () => offer.remove() }, "Cancel")));
    button.closest("details").append(offer);
  }
}

function shownAuthor({ kind, name }) {
  if (kind in AUTHOR_TITLES) return h("span", { class: "author", title: AUTHOR_TITLES[kind] }, `by ${shownKey(encode(name))}`);
  return h("span", { class: "author quiet" }, kind === "LEASE_EXPIRY" ? "lease expired" : "author unknown");
}
