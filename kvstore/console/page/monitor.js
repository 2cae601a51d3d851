// Polls the cluster's overview for the header and the Cluster view, while the tab is visible.

import { healthOf } from "./health.js";

const PAUSE_MS = 4000;
const PAUSE_WATCHED_MS = 1000;

export class Monitor {
  #api;
  #timer = 0;
  #isLoading = false;
  #isWatched = false;
  #listeners = [];

  constructor(api) {
    this.#api = api;
    this.health = null; // the last known state, which outlives a failed request
    this.problem = "";
    document.addEventListener("visibilitychange", () => this.poll());
  }

  /** Call `listener` after every poll. */
  listen(listener) {
    this.#listeners.push(listener);
  }

  /** Poll more often while the user looks at the members. */
  set isWatched(isWatched) {
    this.#isWatched = isWatched;
    if (isWatched) this.poll();
  }

  async poll() {
    clearTimeout(this.#timer);
    if (document.visibilityState !== "visible" || this.#isLoading) return;
    this.#isLoading = true;
    try {
      this.health = healthOf(await this.#api.overview());
      this.problem = "";
    } catch (error) {
      this.problem = error.message;
    }
    this.#isLoading = false;
    this.#timer = setTimeout(() => this.poll(), this.#isWatched || this.problem ? PAUSE_WATCHED_MS : PAUSE_MS);
    for (const listener of this.#listeners) listener();
  }
}
