// The time travel bar: a slider over the uncompacted revisions.

import { h, number, toast } from "./dom.js";
import { shownTime } from "./moments.js";

const REFETCH_MS = 20_000;
const MINUTE_MS = 60_000;
const STEPS = [
  ["1 minute ago", MINUTE_MS],
  ["10 minutes ago", 10 * MINUTE_MS],
  ["1 hour ago", 60 * MINUTE_MS],
  ["6 hours ago", 360 * MINUTE_MS],
  ["1 day ago", 1440 * MINUTE_MS],
  ["1 week ago", 10_080 * MINUTE_MS],
];

export class TimeBar {
  #moments;
  #moving = 0;
  #oldest = 1;
  #newest = 1;
  #revision = 0;
  #fetchedAt = 0;

  /** `go(revision)` navigates to a revision, 0 for the latest; `compare()` opens the comparison. */
  constructor(moments, go, compare) {
    this.#moments = moments;
    this.go = go;
    this.slider = h("input", { type: "range", min: "1", max: "1", value: "1", "aria-label": "Revision", oninput: () => this.#moved() });
    this.label = h("output", { class: "when" });
    this.back = h("button", { class: "back", onclick: () => go(0) }, "Back to now");
    this.steps = h("select", { "aria-label": "Go back", onchange: () => this.#step() }, h("option", { value: "" }, "Go back …"), STEPS.map(([name, time]) => h("option", { value: time }, name)));
    this.element = h("div", { class: "time", role: "group", "aria-label": "Time" }, this.steps, this.slider, this.label, h("button", { class: "what", onclick: compare }, "What changed?"), this.back);
    this.#draw();
  }

  /** Set the displayed revision; 0 for the latest. */
  show(revision) {
    this.#revision = revision;
    this.#draw();
    this.#refresh();
  }

  /** Record the store's latest revision. */
  set newest(revision) {
    if (revision <= this.#newest) return;
    this.#newest = revision;
    this.#draw();
  }

  get oldest() {
    return this.#oldest;
  }

  /** Fetch the oldest readable revision, and the time of the displayed one. */
  async #refresh() {
    try {
      if (Date.now() - this.#fetchedAt > REFETCH_MS) {
        this.#fetchedAt = Date.now();
        this.#oldest = await this.#moments.oldest();
      }
      if (this.#revision) await this.#moments.of([this.#revision]);
    } catch {
      return; // the tree displays the error
    }
    this.#draw();
  }

  async #draw() {
    const revision = this.#revision;
    this.slider.min = this.#oldest;
    this.slider.max = this.#newest;
    if (!this.#moving) this.slider.value = revision || this.#newest;
    this.element.classList.toggle("past", revision > 0);
    this.back.hidden = !revision;
    this.steps.hidden = !this.#moments.areKnown;
    this.slider.disabled = this.#newest <= this.#oldest;
    const time = revision && (await this.#moments.of([]).catch(() => new Map())).get(revision);
    if (!this.#moving) this.label.textContent = revision ? `Revision ${number(revision)}${time ? `, ${shownTime(time)}` : ""}` : `Now, revision ${number(this.#newest)}`;
  }

  #moved() {
    const revision = Number(this.slider.value);
    this.label.textContent = `Revision ${number(revision)}`;
    clearTimeout(this.#moving);
    this.#moving = setTimeout(() => {
      this.#moving = 0;
      this.go(revision >= this.#newest ? 0 : revision);
    }, 160);
  }

  async #step() {
    const ago = Number(this.steps.value);
    this.steps.value = "";
    try {
      const revision = await this.#moments.at(Date.now() - ago);
      if (revision === null || revision < this.#oldest) toast("The cluster's history does not go back that far.", { isBad: true });
      else this.go(revision >= this.#newest ? 0 : revision);
    } catch (error) {
      toast(error.message, { isBad: true });
    }
  }
}
