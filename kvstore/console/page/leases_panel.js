// The locks, elections and leases of the Cluster view.

import { addressOf } from "./address.js";
import { rangeOf, readRange } from "./api.js";
import { fromBase64, prefixEnd, shownKey, toBase64 } from "./bytes.js";
import { counted, duration, h, number, table } from "./dom.js";
import { lockNames, lockQueue, lockState } from "./locks.js";

const LEASES_SHOWN = 100;
const LEASES_INSPECTED = 1000; // each takes a request, so more are inspected only on demand
const QUEUE_MAX = 1000;
const READS_PER_TXN = 50;
const VALUE_SHOWN = 80;
const CONCURRENCY = 4;

export class LeasesPanel {
  #api;
  #run = 0;

  constructor(api) {
    this.#api = api;
    this.element = h("section", {});
  }

  /** Stop sending requests. */
  close() {
    this.#run += 1;
  }

  async show(limit = LEASES_INSPECTED) {
    const run = ++this.#run;
    try {
      const { leases = [] } = await this.#api.call("lease/leases");
      if (run === this.#run && leases.length > LEASES_SHOWN) this.element.replaceChildren(h("p", { class: "quiet" }, `Inspecting ${counted(Math.min(leases.length, limit), "lease")} …`));
      const answers = await this.#each(run, leases.slice(0, limit), ({ ID }) => this.#lease(ID));
      const readable = answers.filter(Boolean);
      const live = readable.filter(({ left }) => left >= 0);
      const locks = await this.#each(run, lockNames(live), (name) => this.#lock(name));
      if (run !== this.#run) return;
      const rows = locks.filter(({ holders, waiters, problem }) => problem || holders.length + waiters.length > 0).map(lockRow);
      const unread = leases.length - readable.length;
      this.element.replaceChildren(
        h("header", { class: "key-head" }, h("h1", {}, "Locks and elections"), h("button", { onclick: () => this.show(limit) }, "Refresh")),
        rows.length > 0 ? table(["Name", "Kind", "Held by", "Waiting"], rows, "Locks") : unread ? "" : h("p", { class: "quiet" }, "No locks are held."),
        unread ? h("p", { class: "message" }, `Locks may be missing: ${number(unread)} of ${counted(leases.length, "lease")} went uninspected. `, leases.length > limit && h("button", { onclick: () => this.show(Infinity) }, "Inspect all")) : "",
        h("h1", {}, "Leases"),
        leases.length === 0 ? h("p", { class: "quiet" }, "There are no leases.") : table(["Lease", "Expires in", "Keys"], live.slice(0, LEASES_SHOWN).map(leaseRow), "Leases"),
        leases.length > LEASES_SHOWN ? h("p", { class: "quiet" }, `${number(leases.length)} leases in total.`) : "",
      );
    } catch (error) {
      if (run === this.#run) this.element.replaceChildren(h("p", { class: "quiet" }, error.isDenied ? "You do not have permission to list leases." : error.message));
    }
  }

  /** Map `items` through `fetch`, a few at a time, for as long as `run` is the current one. */
  async #each(run, items, fetch) {
    const results = [];
    for (let i = 0; i < items.length && run === this.#run; i += CONCURRENCY) {
      results.push(...(await Promise.all(items.slice(i, i + CONCURRENCY).map(fetch))));
    }
    return results;
  }

  /** Fetch a lease with its keys; null if the user lacks permission. `left` is -1 if it has expired. */
  async #lease(id) {
    try {
      const lease = await this.#api.call("lease/timetolive", { ID: id, keys: true });
      return { id, left: Number(lease.TTL ?? 0), granted: Number(lease.grantedTTL ?? 0), keys: (lease.keys ?? []).map(fromBase64) };
    } catch (error) {
      if (error.isDenied) return null;
      throw error;
    }
  }

  /** Read a queue. Data may share its prefix, so only the values of its entries are fetched. */
  async #lock(name) {
    try {
      const oldest = { ...rangeOf(`${name}/`, prefixEnd(`${name}/`)), keys_only: true, limit: QUEUE_MAX, sort_target: "CREATE", sort_order: "ASCEND" };
      const { keys, hasMore, asOf } = readRange(await this.#api.call("kv/range", oldest));
      const reads = lockQueue(name, keys).map(({ key }) => ({ request_range: { key: toBase64(key), revision: asOf } }));
      const queue = [];
      for (let i = 0; i < reads.length; i += READS_PER_TXN) {
        const { responses } = await this.#api.txn([], reads.slice(i, i + READS_PER_TXN));
        queue.push(...responses.flatMap((response) => readRange(response.response_range).keys));
      }
      return { name, ...lockState(queue), problem: hasMore && `Only its oldest ${number(QUEUE_MAX)} keys were read.` };
    } catch (error) {
      if (error.isDenied) return { name, kind: "", holders: [], waiters: [], problem: "You do not have permission to read it.", isUnknown: true };
      throw error;
    }
  }
}

const linkTo = (key, text) => h("a", { class: "mono", href: addressOf({ key }) }, text);

/** Candidates are shown by their values, and the others by their lease IDs. */
function lockRow({ name, kind, holders, waiters, problem, isUnknown }) {
  const label = ({ key, value }) => shownKey((kind === "election" && value.slice(0, VALUE_SHOWN)) || key.slice(name.length + 1));
  const claims = (entries) => (entries.length ? listOf(entries.map((entry) => linkTo(entry.key, label(entry)))) : isUnknown ? "" : "none");
  return [linkTo(name, shownKey(name)), h("div", {}, kind, problem && h("div", { class: "quiet" }, problem)), claims(holders), claims(waiters)];
}

function listOf(links) {
  const shown = links.slice(0, 5).map((link) => h("div", {}, link));
  if (links.length > 5) shown.push(h("div", { class: "quiet" }, `and ${number(links.length - 5)} more`));
  return h("div", {}, shown);
}

function leaseRow({ id, left, granted, keys }) {
  return [h("span", { class: "mono" }, BigInt(id).toString(16)), `${duration(left)} of ${duration(granted)}`, listOf(keys.map((key) => linkTo(key, shownKey(key))))];
}
