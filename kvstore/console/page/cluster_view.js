// The Cluster view: members, disk usage, alarms, request rates, leases and locks.

import { shownText } from "./bytes.js";
import { counted, h, size, table } from "./dom.js";
import { repairsIn } from "./health.js";
import { LeasesPanel } from "./leases_panel.js";
import { CHARTS, between, sparkline, readMetrics, shownValue } from "./metrics.js";

const EVERY_MS = 2000;
const SAMPLES = 60;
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
    this.leases = new LeasesPanel(api);
    this.element = h("div", { class: "page" }, this.members, this.rates, this.leases.element);
    monitor.listen(() => this.#drawMembers());
    this.#drawMembers();
  }

  show() {
    this.hide();
    this.#monitor.isWatched = true;
    this.#tick();
    this.leases.show();
  }

  hide() {
    this.#monitor.isWatched = false;
    clearTimeout(this.#timer);
    this.leases.close();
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
