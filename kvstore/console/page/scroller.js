// A virtual scroller for any number of equal-height rows. Browsers limit an element's height, so a
// long list is mapped onto a shorter element: small scrolls move by pixels, and dragging the
// scrollbar moves proportionally.

const HEIGHT_MAX = 6_000_000;

export class Scroller {
  #length = 0;
  #top = 0; // the viewport's offset in the full list, in pixels
  #lastScroll = 0;
  #settling = 0;

  /** `draw()` is called when the visible rows change. `place` scrolls; `space` sets its height. */
  constructor(place, space, draw) {
    this.place = place;
    this.space = space;
    this.draw = draw;
    place.addEventListener("scroll", () => this.#scrolled(), { passive: true });
  }

  get rowHeight() {
    return parseFloat(getComputedStyle(this.place).getPropertyValue("--row")) || 28;
  }

  get first() {
    return Math.floor(this.#top / this.rowHeight);
  }

  get visible() {
    return Math.ceil(this.place.clientHeight / this.rowHeight) + 1;
  }

  set length(length) {
    this.#length = length;
    this.space.style.height = `${this.#height}px`;
    this.#top = Math.min(this.#top, this.#topMax);
  }

  /** Return a row's position in the scrolling element, in pixels. */
  yOf(row) {
    return row * this.rowHeight - this.#top + this.place.scrollTop;
  }

  /** Scroll the minimum distance that makes a row visible. */
  reveal(row) {
    const height = this.rowHeight;
    const viewport = this.place.clientHeight;
    if (row * height < this.#top) this.#goTo(row * height);
    else if ((row + 1) * height > this.#top + viewport) this.#goTo((row + 1) * height - viewport);
  }

  get #height() {
    return Math.min(this.#length * this.rowHeight, HEIGHT_MAX);
  }

  get #topMax() {
    return Math.max(0, this.#length * this.rowHeight - this.place.clientHeight);
  }

  get #scrollMax() {
    return Math.max(1, this.#height - this.place.clientHeight);
  }

  #goTo(top) {
    this.#top = Math.max(0, Math.min(top, this.#topMax));
    this.#settle();
    this.draw();
  }

  #scrolled() {
    const scroll = this.place.scrollTop;
    const moved = scroll - this.#lastScroll;
    if (moved === 0) return;
    this.#lastScroll = scroll;
    const isStep = Math.abs(moved) < 3 * this.place.clientHeight && scroll > 0 && scroll < this.#scrollMax - 1;
    this.#top = isStep ? this.#top + moved : (scroll / this.#scrollMax) * this.#topMax;
    this.#top = Math.max(0, Math.min(this.#top, this.#topMax));
    this.draw();
    clearTimeout(this.#settling);
    this.#settling = setTimeout(() => {
      this.#settle();
      this.draw();
    }, 200);
  }

  /** Move the scrollbar to match the viewport. */
  #settle() {
    this.place.scrollTop = this.#topMax ? (this.#top / this.#topMax) * this.#scrollMax : 0;
    this.#lastScroll = this.place.scrollTop;
  }
}
