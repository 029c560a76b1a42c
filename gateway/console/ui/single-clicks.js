// A double click, or an Enter that is held or repeated, presses a control once. The second press would repeat a download or a
// change, or answer the dialog that the first has opened.

const CONTROLS = "button, a.button, a.icon-button";
/** Each press of these is a step. */
const STEPPERS = ".viewer-arrow, .preview-tools *, .pager *";
const DOUBLE_PRESS_MS = 500;

/** @type {{target: EventTarget | null, timeStamp: number} | undefined} */
let lastEnter;

/** @param {Event} event */
function ignore(event) {
  const control = event.target instanceof Element && event.target.closest(CONTROLS);
  if (!control || control.matches(STEPPERS)) return;
  event.preventDefault();
  event.stopPropagation();
}

/** A button is disabled while it works, but a link to a download is not. @param {KeyboardEvent} event */
function onKey(event) {
  if (event.key !== "Enter") return;
  const isSecond = lastEnter?.target === event.target && event.timeStamp - lastEnter.timeStamp < DOUBLE_PRESS_MS;
  if (event.repeat || (isSecond && event.target instanceof HTMLAnchorElement)) ignore(event);
  lastEnter = { target: event.target, timeStamp: event.timeStamp };
}

addEventListener("click", (event) => event.detail > 1 && ignore(event), true);
addEventListener("keydown", onKey, true);
