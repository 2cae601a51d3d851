// The Clients view: who causes the load, on all members.

import { fromBase64, shownKey, shownText } from "./bytes.js";
import { counted, h, number, size, table } from "./dom.js";

const PAUSE_MS = 2000;
const CODE_NOT_FOUND = 5;
const HEADINGS = ["User", "Address", "Loop time", "Requests/s", "In/s", "Out/s", "Watchers", "Requests", "Method", "Prefix"];

export class ClientsView {
  #api;
  #timer = 0;
  #stopping = null;
  #latest = null;

  constructor(api) {
    this.#api = api;
    this.connections = h("input", { type: "checkbox", onchange: () => this.#draw() });
    this.problem = h("p", { class: "message", role: "status" });
    this.list = h("section", {}, h("p", { class: "quiet" }, "Loading …"));
    this.element = h(
      "div",
      { class: "page clients" },
      h("h1", {}, "Clients"),
      h("p", { class: "quiet" }, "The costliest first, over the last 5 to 10 seconds. A loop time of 100% is all that one member has."),
      h("label", {}, this.connections, " Show all connections"),
      this.problem,
      this.list,
    );
  }

  show() {
    this.hide();
    this.#stopping = new AbortController();
    this.#poll(this.#stopping.signal);
  }

  hide() {
    clearTimeout(this.#timer);
    this.#stopping?.abort();
  }

  async #poll(signal) {
    if (document.visibilityState === "visible") {
      try {
        this.#latest = await this.#api.call("kvstore/clients", {}, { signal });
        this.problem.textContent = "";
        this.list.classList.remove("stale");
      } catch (error) {
        if (signal.aborted) return;
        if (error.isDenied) this.#latest = null;
        this.problem.textContent = problemOf(error);
        this.list.classList.add("stale");
      }
      // Redrawing would drop the selection of someone who is copying an address.
      const selection = getSelection();
      if (selection.isCollapsed || !this.list.contains(selection.anchorNode)) this.#draw();
    }
    if (!signal.aborted) this.#timer = setTimeout(() => this.#poll(signal), PAUSE_MS);
  }

  #draw() {
    if (!this.#latest) {
      this.list.replaceChildren();
      return;
    }
    const { clients = [], members = [], others = {} } = this.#latest;
    const omitted = Number(this.#latest.omitted_clients ?? 0);
    const forgotten = Number(this.#latest.forgotten_clients ?? 0);
    const rows = clients.flatMap((client) => clientRows(client, this.connections.checked));
    if (omitted || forgotten) rows.push([quiet("others"), "", ...cells(others)]);
    const missing = members.filter((member) => member.problem);
    this.list.replaceChildren(
      ...missing.map(({ ID, name, problem }) => h("p", { class: "message bad" }, `The clients of ${shownText(name ?? BigInt(ID).toString(16))} are missing: ${problem}.`)),
      ...clients.filter(({ load }) => load.total_slowed || load.total_refused).map(limitNote),
      rows.length ? table(HEADINGS, rows, "Clients") : h("p", { class: "quiet" }, "No client has sent a request yet."),
      omitted ? h("p", { class: "quiet" }, `Others includes ${counted(omitted, "lighter client")}.`) : "",
      forgotten ? h("p", { class: "quiet" }, `Others includes ${counted(forgotten, "light client")} that members have forgotten, to bound their memory.`) : "",
    );
  }
}

function problemOf(error) {
  if (error.isDenied) return "Listing the clients requires the root role.";
  if (error.code === CODE_NOT_FOUND) return "This server does not account for its clients: it is etcd, or an older release of kvstore.";
  return error.message;
}

function limitNote({ user = "", host, load }) {
  const counts = `slowed ${number(load.total_slowed ?? 0)} and refused ${number(load.total_refused ?? 0)}`;
  return h("p", { class: "message" }, `The rate limit of ${shownText(user)} has ${counts} requests from ${host}.`);
}

/** Without a user, only the connections tell the programs of a host apart. */
function clientRows({ user, host, load, connections = [], other_connections: rest }, showsConnections) {
  const name = user ? shownText(user) : quiet("none");
  if (connections.length === 1 && !rest) return [[name, mono(connections[0].address), ...cells(load)]];
  const rows = [[name, mono(host), ...cells(load)]];
  if (user && !showsConnections) return rows;
  const shown = connections.filter((connection) => showsConnections || standsOut(connection.load, load));
  rows.push(...shown.map((connection) => ["", mono(`↳ ${connection.address}`), ...cells(connection.load)]));
  if (rest && connections.length && shown.length === connections.length) rows.push(["", quiet("↳ others"), ...cells(rest)]);
  return rows;
}

/** Whether a connection is busy, or has been. Rows for idle ones would push other clients out of sight. */
function standsOut(load = {}, whole = {}) {
  const isBusy = load.requests_per_second >= 1 || load.loop_share >= 0.001 || load.sent_bytes_per_second >= 1000;
  return isBusy || Number(load.total_requests) > Number(whole.total_requests) / 5;
}

function cells(load = {}) {
  const share = load.loop_share ?? 0;
  const rate = load.requests_per_second ?? 0;
  return [
    h("span", {}, h("meter", { value: Math.min(share, 1), "aria-label": "Loop time" }), ` ${(100 * share).toFixed(1)}%`),
    rate >= 10 ? number(Math.round(rate)) : rate.toFixed(1),
    size(Math.round(load.received_bytes_per_second ?? 0)),
    size(Math.round(load.sent_bytes_per_second ?? 0)),
    number(load.watchers ?? 0),
    number(load.total_requests ?? 0),
    load.method ? withShare(load.method, load.method_share) : "",
    load.prefix ? withShare(mono(shownKey(fromBase64(load.prefix))), load.prefix_share) : "",
  ];
}

const mono = (text) => h("span", { class: "mono" }, text);
const quiet = (text) => h("span", { class: "quiet" }, text);
const withShare = (name, share = 0) => h("span", {}, name, " ", quiet(`${Math.round(100 * share)}%`));
