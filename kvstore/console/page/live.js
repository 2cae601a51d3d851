// Refreshes the keys on screen when they change.
//
// One watch stream serves the whole UI. It is closed after its first event and reopened after a
// backoff that grows while changes continue. So a tab costs the server at most a few requests per
// second at any write rate, and nothing while it is hidden.

import { rangeOf } from "./api.js";

const PAUSE_MS = 700;
const PAUSE_BUSY_MS = 8000;
const PAUSE_MAX_MS = 30_000;
const COST = 600; // backoff per unit of server time: ten tabs use at most 1/60 of a server

export class Live {
  #api;
  #followers = new Map();
  #stopping = null;
  #restarting = 0;
  #generation = 0;
  #isPaused = false;

  constructor(api) {
    this.#api = api;
    document.addEventListener("visibilitychange", () => this.#restart());
  }

  /**
   * Call `refresh` when a key in `spans` changes after revision `since`.
   *
   * `refresh` returns the revision that it has loaded.
   */
  follow(who, spans, since, refresh) {
    const before = this.#followers.get(who);
    const ranges = spans.map(({ from, end }) => rangeOf(from, end));
    const text = JSON.stringify(ranges);
    if (before?.text === text) {
      before.since = Math.max(before.since, since);
      return;
    }
    this.#followers.set(who, { ranges, text, since, refresh });
    this.#restart();
  }

  unfollow(who) {
    if (this.#followers.delete(who)) this.#restart();
  }

  /** Suspend all watches while another view is shown. */
  hold(isPaused) {
    if (this.#isPaused === isPaused) return;
    this.#isPaused = isPaused;
    this.#restart();
  }

  #restart() {
    clearTimeout(this.#restarting);
    this.#restarting = setTimeout(() => this.#run(), 120); // debounce while the user scrolls
  }

  async #run() {
    const generation = ++this.#generation;
    this.#stopping?.abort();
    const isUnseen = this.#isPaused || document.visibilityState !== "visible";
    let pause = PAUSE_MS;
    let hasFailed = false;
    while (generation === this.#generation && !isUnseen && this.#followers.size > 0) {
      const began = performance.now();
      try {
        const followers = [...this.#followers.values()];
        if (hasFailed) await refresh(followers, Infinity); // also prompts for a sign-in if necessary
        hasFailed = false;
        const work = await this.#watch(followers);
        const isBusy = performance.now() - began < 2 * pause;
        pause = Math.max(isBusy ? Math.min(4 * pause, PAUSE_BUSY_MS) : PAUSE_MS, Math.min(COST * work, PAUSE_MAX_MS));
      } catch (error) {
        if (generation !== this.#generation || error.isDenied) return;
        hasFailed = true;
        pause = Math.min(PAUSE_MAX_MS, 2 * pause);
      }
      const rest = pause - (performance.now() - began);
      if (rest > 0) await new Promise((resolve) => setTimeout(resolve, rest));
    }
  }

  /**
   * Refresh the stale followers, then wait until a visible key changes.
   *
   * Returns an estimate of the server's processing time, in milliseconds. The watch starts at the
   * current revision, because an older one would make the server scan all writes since.
   */
  async #watch(followers) {
    const stopping = new AbortController();
    this.#stopping = stopping;
    const owners = followers.flatMap((follower) => follower.ranges.map(() => follower));
    const creates = followers.flatMap(({ ranges }) => ranges).map((range, i) => ({ create_request: { ...range, watch_id: i + 1 } }));
    const sent = performance.now();
    let waiting = creates.length;
    let work = 0;
    try {
      for await (const message of this.#api.stream("watch", creates, stopping.signal)) {
        if (message.canceled) throw new Error(message.cancel_reason);
        if (message.created) {
          waiting -= 1;
          if (waiting > 0) continue;
          const created = performance.now();
          await refresh(followers, Number(message.header.revision));
          work = performance.now() - created - (created - sent); // minus the round-trip time
        } else if (waiting === 0) {
          const { since } = owners[Number(message.watch_id ?? 0) - 1] ?? followers[0];
          if (message.events?.some(({ kv }) => Number(kv.mod_revision) > since)) return work;
        }
      }
    } finally {
      stopping.abort();
    }
    throw new Error("the stream has ended");
  }
}

async function refresh(followers, revision) {
  for (const follower of followers) {
    if (follower.since < revision) follower.since = Math.max(follower.since, (await follower.refresh()) ?? 0);
  }
}
