// The key tree on the left. It loads only the visible rows.

import { isBefore, prefixEnd, shownKey } from "./bytes.js";
import { h, number } from "./dom.js";
import { FOLDER, GAP, KEY, Outline } from "./outline.js";
import { rangeOf, readRange } from "./api.js";
import { Scroller } from "./scroller.js";
import { seek } from "./seek.js";

const PAGE_KEYS = 200;
const BACK_KEYS = 500; // loaded when the user scrolls up into a gap
const QUERIES_MAX = 100; // per transaction
const GLOW_MS = 1600;

export class Tree {
  #outline = null;
  #api;
  #live;
  #rows = [];
  #asOf = 0; // every visible row is at least this recent; 0 until the first load
  #row = 0; // the focused row
  #rowKey = null; // its key, if loaded, to keep the focus when rows are inserted above
  #isLoading = false;
  #generation = 0;
  #revision = 0;
  #ranges = null;
  #problem = "";
  #goal = null; // a key to reveal once its folder is loaded

  /** `choose(key)` is called when the user selects a key, and `drawn()` after each change. */
  constructor(place, api, live, choose, drawn) {
    this.drawn = drawn;
    this.#api = api;
    this.#live = live;
    this.choose = choose;
    this.chosen = null;
    this.space = h("div", { class: "tree-space" });
    this.place = place;
    place.append(this.space);
    this.scroller = new Scroller(place, this.space, () => this.draw());
    place.addEventListener("keydown", (event) => this.#pressed(event));
    place.addEventListener("click", (event) => this.#clicked(event));
    new ResizeObserver(() => this.draw()).observe(place);
  }

  /** Show the keys that start with `prefix` at `revision` (0 for the latest). */
  show({ prefix, separator, revision }) {
    this.#generation += 1;
    this.#isLoading = false;
    this.#revision = revision;
    this.#asOf = 0;
    this.#problem = "";
    // Keep the same folders open when only the revision changes.
    const isSame = this.#outline !== null && prefix === this.prefix && separator === this.separator;
    const opened = isSame ? this.#outline.opened : new Set();
    if (!isSame) {
      this.#row = this.place.scrollTop = 0;
      this.#rowKey = null;
    }
    this.prefix = prefix;
    this.separator = separator;
    const ranges = this.#ranges?.filter(({ from, end }) => overlaps(from, end, prefix));
    this.#outline = ranges && !prefix ? Outline.ofRanges(ranges, separator) : new Outline(prefix, separator, opened);
    this.draw();
  }

  /** Limit the tree to what a user may read: ranges of keys, or null for everything. */
  limitTo(ranges) {
    this.#ranges = ranges;
    this.show({ prefix: this.prefix, separator: this.separator, revision: this.#revision });
  }

  draw() {
    const outline = this.#outline;
    if (outline === null || this.place.clientHeight === 0) return;
    this.scroller.length = outline.size;
    if (this.#goal !== null) this.#approach();
    if (this.#rowKey !== null && this.#partAt(this.#row)?.from !== this.#rowKey) {
      const row = outline.rowOf(this.#rowKey);
      if (row >= 0) this.#row = row;
    }
    const first = Math.max(0, this.scroller.first - 4);
    this.#rows = outline.rows(first, this.scroller.visible + 8);
    const drawn = this.#rows.map((row, i) => this.#drawn(row, first + i));
    if (this.#problem) drawn.splice(0, drawn.length, h("p", { class: "tree-note" }, this.#problem));
    else if (outline.size === 0) drawn.push(h("p", { class: "tree-note" }, this.prefix ? "No keys have this prefix." : "There are no keys."));
    this.space.replaceChildren(...drawn);
    this.place.setAttribute("aria-activedescendant", `row-${this.#row}`);
    this.drawn();
    if (!this.#problem) this.#load();
    this.#follow();
  }

  #drawn({ part, level, depth, offset }, row) {
    const element = h("div", { class: `row ${part.kind}-row`, id: `row-${row}`, role: "treeitem", "aria-level": depth + 1 });
    element.style.top = `${this.scroller.yOf(row)}px`;
    element.style.paddingInlineStart = `${0.6 + depth * 1.1}rem`;
    if (row === this.#row) element.classList.add("at");
    if (part.kind === GAP) {
      element.append(h("span", { class: "skeleton" }));
      element.dataset.offset = offset;
      return element;
    }
    const age = Date.now() - (part.changedAt || 0);
    if (age < GLOW_MS) {
      element.classList.add("glows");
      element.style.animationDelay = `-${age}ms`;
    }
    if (part.kind === FOLDER) {
      element.setAttribute("aria-expanded", String(part.isOpen));
      element.append(
        h("span", { class: "chevron", "aria-hidden": "true" }),
        h("span", { class: "name" }, part.isRange ? nameOfRange(part) : shownKey(part.from.slice(level.base.length))),
        h("span", { class: "count" }, part.isPartial || !part.count ? "" : number(part.count)),
      );
    } else {
      const isChosen = part.from === this.chosen;
      element.setAttribute("aria-selected", String(isChosen));
      if (isChosen) element.classList.add("chosen");
      element.append(h("span", { class: "name" }, shownKey(part.from.slice(level.base.length)) || "(the folder itself)"));
    }
    element.title = shownKey(part.from);
    return element;
  }

  // --- loading

  async #load() {
    if (this.#isLoading) return;
    const goal = this.#goal === null ? null : this.#outline.around(this.#goal);
    const first = goal?.part.kind === GAP ? goal : this.#rows.find(({ part }) => part.kind === GAP);
    if (first === undefined) return;
    const last = first === goal ? first : this.#rows.findLast(({ part }) => part === first.part);
    const generation = this.#generation;
    this.#isLoading = true;
    try {
      await this.#fill(first, last.offset, generation);
      this.#problem = "";
    } catch (error) {
      if (generation !== this.#generation) return;
      if (error.isDenied && this.#ranges === null && !this.prefix) {
        await this.#loadPermissions();
        return;
      }
      if (error.isCompacted) error.message = "This revision has been compacted. Choose a later one.";
      this.#problem = error.isDenied ? "You do not have permission to read these keys." : error.message;
      if (error.isUnavailable) setTimeout(() => this.#again(generation), 2000);
    } finally {
      if (generation === this.#generation) this.#isLoading = false;
    }
    if (generation === this.#generation) this.draw();
  }

  #again(generation) {
    if (generation !== this.#generation) return;
    this.#problem = "";
    this.draw();
  }

  async #fill({ part, level, offset }, lastOffset, generation) {
    const revision = this.#revision;
    const isGoal = this.#goal !== null && part.from <= this.#goal && isBefore(this.#goal, part.end);
    let from = isGoal && part.count > PAGE_KEYS ? this.#outline.startOf(this.#goal, level, part) : part.from;
    let place = null;
    let limit = PAGE_KEYS;
    if (offset > PAGE_KEYS) {
      const isEnd = lastOffset >= part.count - 1;
      const count = (ranges) => this.#count(ranges, revision);
      const wanted = isEnd ? Math.max(0, part.count - BACK_KEYS) : offset;
      const slack = isEnd ? BACK_KEYS / 2 : Math.max(PAGE_KEYS / 4, part.count / 500);
      const sought = await seek({ from, end: part.end, wanted, slack, count });
      from = this.#outline.startOf(sought.key, level, part);
      if (isEnd) limit = 2 * BACK_KEYS;
      else place = offset;
    }
    const response = await this.#api.keys(from, part.end, { limit, revision });
    if (generation !== this.#generation || !level.parts.includes(part)) return;
    this.#asOf ||= response.asOf;
    const open = this.#outline.absorb(level, from, part.end, response, { place });
    if (open) this.#outline.setCount(level, open, await this.#api.count(open.from, open.end, revision));
  }

  async #count(ranges, revision) {
    const requests = ranges.map(({ from, end }) => ({
      request_range: { ...rangeOf(from, end), count_only: true, revision },
    }));
    const response = await this.#api.txn([], requests);
    return response.responses.map((reply) => Number(reply.response_range.count ?? 0));
  }

  /** Fall back to the ranges that the user has permission to read. */
  async #loadPermissions() {
    const { readable: ranges } = await this.#api.permissions();
    if (ranges.length === 0) this.#problem = "Your roles have no read permissions.";
    this.#isLoading = false;
    this.limitTo(ranges);
  }

  // --- live changes

  #follow() {
    if (this.#revision || this.#problem || !this.#asOf) {
      this.#live.unfollow(this);
      return;
    }
    this.#live.follow(this, this.#outline.spans(this.#rows), this.#asOf, () => this.refresh());
  }

  /** Reload the visible rows, and return the response's revision. */
  async refresh() {
    const outline = this.#outline;
    const queries = outline.queries(this.#rows).slice(0, QUERIES_MAX);
    if (queries.length === 0 || this.#revision) return this.#asOf;
    const requests = queries.map(({ from, end, folder }) => ({
      request_range: { ...rangeOf(from, end), ...(folder ? { count_only: true } : { keys_only: true, limit: 2 * PAGE_KEYS }) },
    }));
    const response = await this.#api.txn([], requests);
    if (outline !== this.#outline) return this.#asOf;
    this.#asOf = Number(response.header.revision);
    const now = Date.now();
    for (const [i, { level, from, end, folder }] of queries.entries()) {
      const listing = readRange(response.responses[i].response_range);
      if (folder) {
        if (level.parts.includes(folder)) outline.setCount(level, folder, listing.count, now);
      } else {
        const open = outline.absorb(level, from, end, listing, { now });
        if (open) outline.setCount(level, open, await this.#api.count(open.from, open.end));
      }
    }
    this.draw();
    setTimeout(() => this.draw(), GLOW_MS + 50);
    return this.#asOf;
  }

  // --- mouse and keyboard

  #clicked(event) {
    const element = event.target.closest(".row");
    if (element === null) return;
    this.#goTo(Number(element.id.slice(4)));
    this.#act();
    this.place.focus({ preventScroll: true });
  }

  #act() {
    const part = this.#partAt(this.#row);
    if (part?.kind === FOLDER) this.#toggle(part);
    else if (part?.kind === KEY) this.choose(part.from);
    this.draw();
  }

  #partAt(row) {
    return this.#outline.rows(row, 1)[0]?.part;
  }

  #toggle(folder) {
    if (folder.isOpen && !folder.isRange) this.#outline.close(folder);
    else if (!folder.isOpen) this.#outline.open(folder);
  }

  #pressed(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const last = this.#outline.size - 1;
    const page = this.scroller.visible - 2;
    const part = this.#partAt(this.#row);
    const moves = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -last, End: last };
    if (event.key in moves) this.#move(moves[event.key], last);
    else if (event.key === "Enter" || event.key === " ") this.#act();
    else if (event.key === "ArrowRight" && part?.kind === FOLDER) {
      if (part.isOpen) this.#move(1, last);
      else this.#act();
    } else if (event.key === "ArrowLeft") {
      if (part?.isOpen && !part.isRange) this.#act();
      else this.#toParent();
    } else return;
    event.preventDefault();
  }

  #move(by, last) {
    this.#goTo(Math.max(0, Math.min(last, this.#row + by)));
    this.scroller.reveal(this.#row);
    this.draw();
  }

  #goTo(row) {
    const part = this.#partAt(row);
    this.#row = row;
    this.#rowKey = part && part.kind !== GAP ? part.from : null;
  }

  #toParent() {
    const here = this.#outline.rows(this.#row, 1)[0];
    if (!here || here.depth === 0) return;
    const parent = this.#outline.rowOf(here.level.from);
    if (parent >= 0) this.#move(parent - this.#row, Infinity);
  }

  /** The prefix of the focused folder, or of the folder that contains the focused key. */
  get folder() {
    const here = this.#outline.rows(this.#row, 1)[0];
    if (!here || here.part.kind === GAP) return this.prefix;
    return here.part.kind === FOLDER ? here.part.from : here.level.from;
  }

  /** Like `folder`, but null unless it is a folder that the tree shows as a row. */
  get focusedFolder() {
    const here = this.#problem ? null : this.#outline.rows(this.#row, 1)[0];
    if (!here || here.part.kind === GAP || here.part.isRange) return null;
    if (here.part.kind === FOLDER) return here.part.from;
    return here.depth > 0 && here.level.end === prefixEnd(here.level.base) && here.level.from === here.level.base ? here.level.base || null : null;
  }

  /** Select a key, opening its folders and scrolling to it. */
  reveal(key) {
    if (key !== this.chosen) this.#goal = key;
    this.chosen = key;
    this.draw();
  }

  /** Open the next folder on the path to the goal, or focus the goal's row. */
  #approach() {
    const place = this.#outline.around(this.#goal);
    if (place?.part.kind === GAP) return; // loaded next
    if (place?.part.kind === FOLDER && !place.part.isOpen) {
      this.#outline.open(place.part);
      this.scroller.length = this.#outline.size;
      return;
    }
    const row = this.#outline.rowOf(this.#goal);
    this.#goal = null;
    if (row < 0) return;
    this.#goTo(row);
    this.scroller.reveal(row);
  }
}

const overlaps = (from, end, prefix) => (end === null || prefix < end) && (prefixEnd(prefix) ?? "\uffff") > from;

function nameOfRange({ from, end }) {
  if (end === `${from}\0`) return shownKey(from);
  if (end === prefixEnd(from)) return `${shownKey(from)}…`;
  return `${shownKey(from)} … ${end === null ? "" : shownKey(end)}`;
}
