// State that several views share, and data that a view loads.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";

/** @template T */
export class Store {
  /** @type {Set<() => void>} */
  listeners = new Set();

  /** @param {T} value */
  constructor(value) {
    this.value = value;
  }

  /** @param {T} value */
  set(value) {
    this.value = value;
    for (const listener of this.listeners) listener();
  }
}

/** @type {<T>(store: Store<T>) => T} */
export const useStore = (store) => {
  const [, redraw] = useState({});
  useLayoutEffect(() => {
    const listener = () => redraw({});
    store.listeners.add(listener);
    return () => void store.listeners.delete(listener);
  }, [store]);
  return store.value;
};

const changes = new Store(null);
/** Has everything on the screen loaded again. */
export const reloadViews = () => changes.set(null);

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** @template T @typedef {{data?: T, error?: unknown}} Loaded */

const RELOAD_PAUSE_MS = 300;

/**
 * Loads when `keys` change, after `reloadViews`, and every `pollMs` in a visible tab. One load runs at a time, so a
 * burst of changes costs few calls. Data stays while it is reloaded, and if that fails.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {unknown[]} keys
 * @returns {Loaded<T>}
 */
export function useLoad(load, keys, pollMs = 0) {
  const key = JSON.stringify(keys);
  const [state, setState] = useState(/** @type {Loaded<T> & {key?: string}} */ ({}));
  const latest = useRef(load);
  latest.current = load;
  useLayoutEffect(() => {
    const abort = new AbortController();
    let [running, stale] = [false, false];
    const run = async () => {
      stale = true;
      if (running) return;
      running = true;
      while (stale && !abort.signal.aborted) {
        stale = false;
        const result = await latest.current(abort.signal).then(
          (data) => ({ data }),
          (error) => ({ error }),
        );
        if (abort.signal.aborted) return;
        setState((before) => ({ key, data: before.key === key ? before.data : undefined, ...result }));
        await sleep(RELOAD_PAUSE_MS);
      }
      running = false;
    };
    run();
    changes.listeners.add(run);
    const timer = pollMs && setInterval(() => document.hidden || run(), pollMs);
    return () => {
      abort.abort();
      changes.listeners.delete(run);
      clearInterval(timer);
    };
  }, [key, pollMs]);
  return state.key === key ? state : {};
}

/** Draws again each second, for what changes with time alone. */
export function useTick() {
  const [, tick] = useState({});
  useEffect(() => {
    const timer = setInterval(() => tick({}), 1000);
    return () => clearInterval(timer);
  }, []);
}

/** @param {string} title */
export function useTitle(title) {
  useEffect(() => {
    document.title = `${title} · Distribute`;
  }, [title]);
}
