// The keys and swipes of the viewer. They yield to content that scrolls sideways, to fields, and to the controls of a player.

const MIN_SWIPE_PX = 56;
/** The lower edge of a player, where its timeline is. */
const CONTROLS_PX = 72;
const SCROLL_KEYS = ["ArrowUp", "ArrowDown", "PageUp", "PageDown", "Home", "End"];

/** @param {Element} target @param {number} by -1 is to the left. */
function scrollsSideways(target, by) {
  const box = target.closest(".scrolls");
  if (!box) return false;
  return by < 0 ? box.scrollLeft > 0 : box.scrollLeft + box.clientWidth < box.scrollWidth - 1;
}

/**
 * Returns what ends the listening.
 * @param {HTMLElement} viewer
 * @param {{current: {step: (by: number) => unknown, close: () => void}}} moves
 */
export function listenForMoves(viewer, moves) {
  const listening = new AbortController();
  const options = { signal: listening.signal, capture: true };

  /** @param {KeyboardEvent} event */
  const onKey = (event) => {
    const [{ key }, target] = [event, /** @type {Element} */ (event.target)];
    const isModified = event.ctrlKey || event.metaKey || event.altKey;
    if (target.closest(".menu, dialog:not(.viewer)") || (isModified && key === "z")) return;
    // The list behind the viewer has shortcuts of its own, such as Delete.
    event.stopPropagation();
    if (isModified || event.shiftKey) return;
    if (key === "Escape") return moves.current.close();
    if (target.matches("input, select, video, audio")) return;
    if (SCROLL_KEYS.includes(key) && !target.closest(".scrolls"))
      /** @type {HTMLElement | null} */ (viewer.querySelector(".scrolls"))?.focus();
    const by = { ArrowLeft: -1, ArrowRight: 1 }[key];
    if (!by || scrollsSideways(target, by)) return;
    event.preventDefault();
    moves.current.step(by);
  };
  addEventListener("keydown", onKey, options);

  /** Where a swipe began, and the steps that it may make. @type {{x: number, y: number, steps: number[]} | null} */
  let start = null;
  /** @param {TouchEvent} event */
  const onTouchStart = (event) => {
    const [{ clientX: x, clientY: y }, target] = [event.touches[0], /** @type {Element} */ (event.target)];
    const isOnControls = target.matches("video, audio") && y > target.getBoundingClientRect().bottom - CONTROLS_PX;
    const isPinched = event.touches.length > 1 || (visualViewport?.scale ?? 1) > 1.01;
    start = isOnControls || isPinched ? null : { x, y, steps: [-1, 1].filter((by) => !scrollsSideways(target, by)) };
  };
  /** @param {TouchEvent} event */
  const onTouchEnd = ({ changedTouches: [end] }) => {
    if (!start) return;
    const [left, up, { steps }] = [start.x - end.clientX, start.y - end.clientY, start];
    start = null;
    if (Math.abs(left) > Math.max(MIN_SWIPE_PX, 2 * Math.abs(up)) && steps.includes(Math.sign(left)))
      moves.current.step(Math.sign(left));
  };
  viewer.addEventListener("touchstart", onTouchStart, { ...options, passive: true });
  viewer.addEventListener("touchend", onTouchEnd, { ...options, passive: true });
  return () => listening.abort();
}
