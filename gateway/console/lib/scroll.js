// Back and Forward return to where a view was scrolled to. The browser would try that before the view has its data.

const MAX_ENTRIES = 100;
const PATIENCE_MS = 10_000;

/** By the `entry` in `history.state`. @type {Map<number, number>} */
const positions = new Map();
let entry = 0;
let restoring = false;

function enter() {
  entry = history.state?.entry ?? Math.random();
  history.replaceState({ ...history.state, entry }, "");
}

export function rememberScrolling() {
  history.scrollRestoration = "manual";
  enter();
  // It comes before `hashchange`, so the former view is still there.
  addEventListener("popstate", () => {
    if (!restoring) {
      positions.delete(entry);
      positions.set(entry, scrollY);
    }
    if (positions.size > MAX_ENTRIES) positions.delete([...positions.keys()][0]);
    enter();
  });
}

/** For a view that has just appeared. Follows it while it grows, until the user acts. Returns what ends that. */
export function restoreScrolling() {
  const top = positions.get(entry) ?? 0;
  const listening = new AbortController();
  const stop = () => {
    if (listening.signal.aborted) return;
    restoring = false;
    listening.abort();
    growth.disconnect();
    clearTimeout(timer);
  };
  const follow = () => {
    scrollTo(0, top);
    if (scrollY < top - 1) return;
    positions.delete(entry);
    stop();
  };
  const growth = new ResizeObserver(follow);
  const timer = setTimeout(stop, PATIENCE_MS);
  restoring = true;
  for (const type of ["wheel", "pointerdown", "keydown"]) addEventListener(type, stop, { signal: listening.signal });
  growth.observe(document.body);
  follow();
  return stop;
}
