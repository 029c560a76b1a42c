// Places a popover beside what it belongs to, inside of the window.

const GAP = 4;
const MARGIN = 8;

/** Below the anchor, or above it if there is more room. @param {HTMLElement} popover @param {DOMRect} anchor */
export function placeBeside(popover, anchor) {
  const { clientWidth, clientHeight } = document.documentElement;
  const [above, below] = [anchor.top - GAP - MARGIN, clientHeight - anchor.bottom - GAP - MARGIN];
  Object.assign(popover.style, { left: "0", top: "0", maxHeight: "" });
  const { offsetWidth: width, offsetHeight: height } = popover;
  const isBelow = height <= below || below >= above;
  const left = anchor.left + width + MARGIN <= clientWidth ? anchor.left : anchor.right - width;
  Object.assign(popover.style, {
    left: `${Math.max(MARGIN, left)}px`,
    top: `${isBelow ? anchor.bottom + GAP : anchor.top - GAP - Math.min(height, above)}px`,
    maxHeight: `${isBelow ? below : above}px`,
  });
}
