// A double click, or an Enter that is held, presses a control once. The second press would repeat a download or a change, or
// answer the dialog that the first has opened.

const CONTROLS = "button, a.button, a.icon-button";
/** Each press of these is a step. */
const STEPPERS = ".viewer-arrow, .preview-tools *, .pager *";

/** @param {Event} event */
function ignore(event) {
  const control = event.target instanceof Element && event.target.closest(CONTROLS);
  if (!control || control.matches(STEPPERS)) return;
  event.preventDefault();
  event.stopPropagation();
}

addEventListener("click", (event) => event.detail > 1 && ignore(event), true);
addEventListener("keydown", (event) => event.repeat && event.key === "Enter" && ignore(event), true);
