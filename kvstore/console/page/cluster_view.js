// The Cluster view: members, disk usage, alarms, request rates, leases and locks.

import { addressOf } from "./address.js";
import { fromBase64, prefixEnd, shownKey, shownText } from "./bytes.js";
import { counted, duration, h, number, size, table } from "./dom.js";
import { repairsIn } from "./health.js";
import { lockQueue, lockNames } from "./locks.js";
import { CHARTS, between, sparkline, readMetrics, shownValue } from "./metrics.js";

const EVERY_MS = 2000;
const SAMPLES = 60;
const LEASES_MAX = 100;
const CONCURRENCY = 4;
const STARTED = "process_start_time_seconds";

export class ClusterView {
  #api;
  #monitor;
  #timer = 0;
  #samples = CHARTS.map(() => []);
  #last = null;
  #metrics = "";
  #isLoading = false;

  constructor(api, monitor) {
    this.#api = api;
    this.#monitor = monitor;
    this.members = h("section", {});
    this.rates = h("section", { class: "charts" });
    this.leases = h("section", {});
    this.element = h("div", { class: "page" }, this.members, this.rates, this.leases);
    monitor.listen(() => this.#drawMembers());
    this.#drawMembers();
  }

  show() {
    this.hide();
    this.#monitor.isWatched = true;
    this.#tick();
    this.#showLeases();
  }

  hide() {
    this.#monitor.isWatched = false;
    clearTimeout(this.#timer);
  }

  async #tick() {
    this.#timer = setTimeout(() => this.#tick(), EVERY_MS);
    if (document.visibilityState !== "visible" || this.#isLoading) return;
    this.#isLoading = true;
    await this.#showRates().finally(() => (this.#isLoading = false));
  }

  // --- members

  #drawMembers() {
    const { health, problem } = this.#monitor;
    const focused = this.members.contains(document.activeElement) && document.activeElement.href;
    const warnings = [
      health?.isLeaderless && "There is no leader: writes fail until a quorum of members is connected again.",
      ...(health?.alarms ?? []).map(({ id, type }) => `Alarm ${type} at ${nameOf(health.members, id)}: ${ALARMS[type] ?? ""}`),
      ...repairsIn(this.#metrics, health?.members ?? []),
    ];
    this.members.classList.toggle("stale", Boolean(problem));
    this.members.replaceChildren(
      h("h1", {}, "Members"),
      problem ? h("p", { class: "message" }, health ? `This is the last known state. ${problem}` : problem) : "",
      ...warnings.filter(Boolean).map((text) => h("p", { class: "message bad" }, text)),
      health ? table(["Member", "Health", "Role", "Replication", "Data", "Version", "Address"], health.members.map((member) => memberRow(member, Boolean(problem))), "Members") : problem ? "" : h("p", { class: "quiet" }, "Loading …"),
    );
    if (focused) [...this.members.querySelectorAll("a")].find(({ href }) => href === focused)?.focus();
  }

  // --- rates

  async #showRates() {
    const text = await this.#api.metrics();
    this.#metrics = text ?? "";
    if (text === null) return;
    const [now, found] = [performance.now(), readMetrics(text)];
    // Counters cannot be compared across a restart, or a failover to another member.
    if (this.#last && this.#last.found.get(STARTED) === found.get(STARTED)) {
      const seconds = (now - this.#last.now) / 1000;
      this.rates.replaceChildren(
        ...CHARTS.map((chart, i) => {
          const values = this.#samples[i];
          values.push(between(chart, this.#last.found, found, seconds));
          if (values.length > SAMPLES) values.shift();
          return h("figure", {}, h("figcaption", {}, chart.name, h("strong", {}, `${shownValue(values.at(-1))}${chart.unit}`)), sparkline(values, SAMPLES));
        }),
      );
    }
    this.#last = { now, found };
  }

  // --- leases and locks

  async #showLeases() {
    try {
      const { leases = [] } = await this.#api.call("lease/leases");
      const seen = [];
      for (let i = 0; i < Math.min(leases.length, LEASES_MAX); i += CONCURRENCY) {
        const part = leases.slice(i, Math.min(i + CONCURRENCY, LEASES_MAX));
        seen.push(...(await Promise.all(part.map(({ ID }) => this.#lease(ID)))));
      }
      const names = lockNames(seen.filter(Boolean));
      const locks = await Promise.all(names.map(async (name) => [name, lockQueue(name, (await this.#api.keys(`${name}/`, prefixEnd(`${name}/`), { limit: LEASES_MAX })).keys)]));
      this.leases.replaceChildren(
        h("header", { class: "key-head" }, h("h1", {}, "Locks and elections"), h("button", { onclick: () => this.#showLeases() }, "Refresh")),
        locks.length === 0 ? h("p", { class: "quiet" }, "No locks are held.") : table(["Name", "Held by", "Waiting"], locks.map(([name, keys]) => [linkTo(name, shownKey(name)), claims(keys.slice(0, 1), name), claims(keys.slice(1), name)]), "Locks"),
        h("h1", {}, "Leases"),
        leases.length === 0 ? h("p", { class: "quiet" }, "There are no leases.") : table(["Lease", "Expires in", "Keys"], seen.filter(Boolean).map(leaseRow), "Leases"),
        leases.length > LEASES_MAX ? h("p", { class: "quiet" }, `${number(leases.length)} leases in total.`) : "",
      );
    } catch (error) {
      this.leases.replaceChildren(h("p", { class: "quiet" }, error.isDenied ? "You do not have permission to list leases." : error.message));
    }
  }

  /** Fetch a lease with its keys; null if it has expired or the user lacks permission. */
  async #lease(id) {
    const found = await this.#api.call("lease/timetolive", { ID: id, keys: true }).catch(() => null);
    if (found === null || Number(found.TTL ?? 0) < 0) return null;
    return { id, left: Number(found.TTL ?? 0), granted: Number(found.grantedTTL ?? 0), keys: (found.keys ?? []).map(fromBase64) };
  }
}

const ALARMS = {
  NOSPACE: "it is out of space, so the cluster rejects writes. Compact, defragment, then disarm the alarm.",
  CORRUPT: "its data differs from that of the other members.",
};

/** While this page's server is away, addresses are links to the other members' pages. */
function memberRow({ name, state, isHealthy, problem, role, behind, status, clientURLs }, isStale) {
  const level = isStale ? "" : isHealthy ? "good" : state === "unreachable" ? "bad" : "warn";
  const health = h("div", {}, h("span", { class: `state ${level}` }, state), problem && h("div", { class: "quiet reason" }, shownText(problem)));
  const url = shownText(clientURLs?.[0] ?? "");
  const address = isStale && /^https?:/.test(url) ? h("a", { href: `${url}/ui/#/cluster`, rel: "noreferrer" }, url) : url;
  const shownRole = !isHealthy && (role === "leader" || role === "follower") ? "" : role === "leader" ? h("span", { class: "badge new" }, role) : role;
  if (!status) return [name, health, shownRole, "", "", "", address];
  const [used, all, quota] = [status.dbSizeInUse, status.dbSize, status.dbSizeQuota].map((bytes) => Number(bytes ?? 0));
  const space = h("span", { title: `${size(all)} with free pages` }, quota > 0 && h("meter", { min: 0, max: quota, high: quota * 0.8, value: all }), ` ${size(used)}${quota ? ` of ${size(quota)}` : ""}`);
  return [name, health, shownRole, behind ? `${counted(behind, "entry", "entries")} behind` : isHealthy ? "up to date" : "", space, status.version, address];
}

const nameOf = (members, id) => members.find(({ ID }) => ID === id)?.name ?? id;

const linkTo = (key, text) => h("a", { class: "mono", href: addressOf({ key }) }, text);

/** Render the holder or the waiters of a lock, in queue order. */
const claims = (keys, name) => (keys.length ? listOf(keys.map(({ key }) => linkTo(key, shownKey(key.slice(name.length + 1))))) : "none");

function listOf(links) {
  const shown = links.slice(0, 5).map((link) => h("div", {}, link));
  if (links.length > 5) shown.push(h("div", { class: "quiet" }, `and ${number(links.length - 5)} more`));
  return h("div", {}, shown);
}

function leaseRow({ id, left, granted, keys }) {
  return [h("span", { class: "mono" }, BigInt(id).toString(16)), `${duration(left)} of ${duration(granted)}`, listOf(keys.map((key) => linkTo(key, shownKey(key))))];
}
