// The speed of a transfer over its last seconds. This file is pure.

const WINDOW_MS = 15_000;
const MIN_SPAN_MS = 1000;
const STALL_MS = 5000;

export class Rate {
  /** The bytes that had arrived at these times. @type {{ms: number, bytes: number}[]} */
  #samples;
  #bytes = 0;

  /** @param {number} nowMs */
  constructor(nowMs) {
    this.#samples = [{ ms: nowMs, bytes: 0 }];
  }

  /** @param {number} bytes @param {number} nowMs */
  add(bytes, nowMs) {
    this.#bytes += bytes;
    const samples = this.#samples;
    if (nowMs - samples[samples.length - 1].ms >= MIN_SPAN_MS) samples.push({ ms: nowMs, bytes: this.#bytes });
    // On a slow line, parts arrive further apart than the window.
    while (samples.length > 4 && nowMs - samples[1].ms > WINDOW_MS) samples.shift();
  }

  /** 0 until it can be told, and when nothing has arrived for unusually long. @param {number} nowMs */
  bytesPerSecond(nowMs) {
    const [{ ms, bytes }] = this.#samples;
    const steps = this.#samples.length - 1;
    const lastMs = this.#samples[steps].ms;
    if (nowMs - lastMs > Math.max(STALL_MS, (3 * (lastMs - ms)) / Math.max(1, steps))) return 0;
    return nowMs - ms < MIN_SPAN_MS ? 0 : Math.round(((this.#bytes - bytes) * 1000) / (nowMs - ms));
  }
}
