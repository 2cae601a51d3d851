// The Cluster view: members, disk usage, alarms, request rates, leases and locks.

import { fromBase64, prefixEnd, shownKey } from "./bytes.js";
import { h, number, size, table } from "./dom.js";
import { lockQueue, lockNames } from "./locks.js";
import { CHARTS, between, sparkline, readMetrics, shownValue } from "./metrics.js";

const EVERY_MS = 2000;
const SAMPLES = 60;
const LEASES_MAX = 100;
const CONCURRENCY = 4;

export class ClusterView {
  #api;
  #timer = 0;
  #samples = CHARTS.map(() => []);
  #last = null;
  #endpoints = null;
  #isLoading = false;
  #alarms = { known: [], isLoading: false };

  constructor(api) {
    this.#api = api;
    this.members = h("section", {});
    this.rates = h("section", { class: "charts" });
    this.leases = h("section", {});
    this.element = h("div", { class: "page" }, this.members, this.rates, this.leases);
  }

  show() {
    this.hide();
    this.#tick();
    this.#showLeases();
  }

  hide() {
    clearTimeout(this.#timer);
    this.#timer = 0;
  }

  async #tick() {
    const timer = (this.#timer = setTimeout(() => this.#tick(), EVERY_MS));
    if (document.visibilityState !== "visible" || this.#isLoading) return;
    this.#isLoading = true;
    try {
      await Promise.all([this.#showMembers(), this.#showRates()]);
    } catch (error) {
      if (timer === this.#timer) this.members.replaceChildren(h("p", { class: "message" }, error.message));
    } finally {
      this.#isLoading = false;
    }
  }

  // --- members

  async #showMembers() {
    this.#endpoints ??= await this.#api.endpoints();
    this.#loadAlarms();
    const [{ members }, ...responses] = await Promise.all([
      this.#api.call("cluster/member/list"),
      ...this.#endpoints.map((_, i) => this.#api.call("maintenance/status", {}, { endpoint: i }).catch(() => null)),
    ]);
    const known = new Map(responses.filter(Boolean).map((status) => [status.header.member_id, status]));
    const newest = Math.max(...[...known.values()].map((status) => Number(status.raftIndex ?? 0)));
    const leader = [...known.values()].find((status) => status.leader)?.leader;
    const rows = members.map((member) => this.#member(member, known.get(member.ID), { leader, newest }));
    this.members.replaceChildren(
      h("h1", {}, "Members"),
      ...this.#alarms.known.map((alarm) => h("p", { class: "message bad" }, `Alarm ${alarm.alarm} at ${nameOf(members, alarm.memberID)}: ${ALARMS[alarm.alarm] ?? ""}`)),
      !leader && known.size > 0 ? h("p", { class: "message bad" }, "There is no leader: writes fail until a quorum of members is connected again.") : "",
      table(["Member", "Role", "Version", "Lag", "Data", "Address"], rows, "Members"),
      known.size < members.length && this.#endpoints.length === 1 ? h("p", { class: "quiet" }, "This UI shows only its own member's status. Open another member's address to see that one.") : "",
    );
  }

  /** Runs in the background, because this request blocks while there is no leader. */
  async #loadAlarms() {
    if (this.#alarms.isLoading) return;
    this.#alarms.isLoading = true;
    const response = await this.#api.call("maintenance/alarm", { action: "GET" }).catch(() => ({}));
    this.#alarms = { known: response.alarms ?? [], isLoading: false };
  }

  #member(member, status, { leader, newest }) {
    const address = member.clientURLs?.[0] ?? "";
    const isLearner = member.isLearner;
    const role = member.ID === leader ? h("span", { class: "badge new" }, "leader") : isLearner ? "learner" : "follower";
    if (!status) {
      const link = /^https?:/.test(address) ? h("a", { href: `${address}/ui/#/cluster`, rel: "noreferrer" }, address) : address;
      const isUnavailable = this.#endpoints.length > 1;
      return [member.name || "(not started)", isUnavailable ? h("span", { class: "badge deleted" }, "unreachable") : role, "", "", "", link];
    }
    const behind = newest - Number(status.raftAppliedIndex ?? 0);
    const [used, all] = [Number(status.dbSizeInUse ?? 0), Number(status.dbSize ?? 0)];
    const quota = Number(status.dbSizeQuota ?? 0);
    const space = h("span", { title: `${size(all)} on disk` }, quota ? h("meter", { min: 0, max: quota, high: quota * 0.8, value: all }) : "", ` ${size(used)}${quota ? ` of ${size(quota)}` : ""}`);
    return [member.name, role, status.version, behind > 0 ? `${number(behind)} entries` : "none", space, address];
  }

  // --- rates

  async #showRates() {
    const text = await this.#api.metrics();
    if (text === null) return;
    const [now, found] = [performance.now(), readMetrics(text)];
    if (this.#last) {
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
        h("header", { class: "key-head" }, h("h1", {}, "Locks and elections"), h("button", { class: "quiet", onclick: () => this.#showLeases() }, "Refresh")),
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

const nameOf = (members, id) => members.find(({ ID }) => ID === id)?.name ?? id;

const linkTo = (key, text) => h("a", { class: "mono", href: `#/keys/${encodeURIComponent(shownKey(key))}` }, text);

/** Render the holder or the waiters of a lock, in queue order. */
const claims = (keys, name) => (keys.length ? listOf(keys.map(({ key }) => linkTo(key, shownKey(key.slice(name.length + 1))))) : "none");

function listOf(links) {
  const shown = links.slice(0, 5).map((link) => h("div", {}, link));
  if (links.length > 5) shown.push(h("div", { class: "quiet" }, `and ${number(links.length - 5)} more`));
  return h("div", {}, shown);
}

function leaseRow({ id, left, granted, keys }) {
  return [h("span", { class: "mono" }, BigInt(id).toString(16)), `${number(left)} s of ${number(granted)} s`, listOf(keys.map((key) => linkTo(key, shownKey(key))))];
}
