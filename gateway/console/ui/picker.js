// A field that suggests values while one types (ARIA's combobox). Its text is its value, so it works in any form.
import { h } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { html } from "../lib/html.js";
import { sleep, useLoad } from "../lib/state.js";
import { placeBeside } from "./floating.js";
import { icon } from "./icons.js";
import { userText } from "./widgets.js";

const MAX_SHOWN = 50;
const TYPING_PAUSE_MS = 150;

/** @typedef {{value: string, detail?: string, icon?: import("./icons.js").IconName}} Choice */
/**
 * @typedef {object} PickerOptions
 * @property {Choice[] | ((typed: string) => Promise<Choice[]>)} choices A list is filtered here, a function does that itself.
 * @property {string} [defaultValue]
 * @property {string} [placeholder]
 * @property {string} [hint]
 * @property {boolean} [required]
 * @property {(value: string) => void} [onPick]
 */

/** Null `typed`: none are wanted. @param {PickerOptions["choices"]} choices @param {string | null} typed */
function useChoices(choices, typed) {
  /** @param {AbortSignal} signal */
  const ask = async (signal) => {
    if (typed === null || Array.isArray(choices)) return [];
    await sleep(TYPING_PAUSE_MS);
    signal.throwIfAborted();
    return choices(typed);
  };
  // Without suggestions the field still works, and its form reports what is wrong.
  const { data = [] } = useLoad(ask, [typed]);
  if (typed === null) return [];
  return Array.isArray(choices)
    ? choices.filter(({ value }) => value.toLowerCase().includes(typed.toLowerCase()))
    : data;
}

/** @param {PickerOptions & {label: string, name: string}} props */
function Picker({ label, name, choices, defaultValue = "", placeholder, hint, required, onPick }) {
  const id = useId();
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const list = useRef(/** @type {HTMLElement | null} */ (null));
  const [typed, setTyped] = useState(/** @type {string | null} */ (null));
  const [at, setAt] = useState(-1);
  const found = useChoices(choices, typed).slice(0, MAX_SHOWN);
  const isOpen = found.some(({ value }) => value !== typed);
  const active = isOpen ? found[at] : undefined;
  useLayoutEffect(() => {
    const [popover, field] = [list.current, input.current];
    popover?.togglePopover(isOpen);
    if (!isOpen || !popover || !field) return;
    const place = () => placeBeside(popover, field.getBoundingClientRect());
    /** @param {Event} event */
    const follow = ({ target }) => target === popover || place();
    popover.style.width = `${field.offsetWidth}px`;
    place();
    popover.children[at]?.scrollIntoView({ block: "nearest" });
    addEventListener("scroll", follow, true);
    return () => removeEventListener("scroll", follow, true);
  });
  /** @param {string | null} text */
  const suggest = (text) => {
    setTyped(text?.trim() ?? null);
    setAt(-1);
  };
  /** @param {Choice} choice */
  const pick = ({ value }) => {
    if (input.current) input.current.value = value;
    suggest(null);
    onPick?.(value);
  };
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const step = { ArrowDown: at + 1, ArrowUp: Math.max(at, 0) - 1 }[event.key];
    if (event.isComposing) return;
    if (step !== undefined && isOpen) setAt((step + found.length) % found.length);
    else if (step !== undefined) suggest("");
    else if (event.key === "Enter" && active) pick(active);
    else if (event.key === "Escape" && isOpen) suggest(null);
    else return event.key === "Enter" && suggest(null);
    event.preventDefault();
    event.stopPropagation();
  };
  /** @param {Choice} choice @param {number} index */
  const option = (choice, index) => html`
    <div role="option" id="${id}-${index}" aria-selected=${choice === active} onClick=${() => pick(choice)}>
      ${choice.icon && icon(choice.icon)}<span>${userText(choice.value)}</span>
      ${choice.detail && html`<small>${userText(choice.detail)}</small>`}
    </div>`;
  // `onMouseDown` keeps the focus in the field.
  return html`
    <div class="field picker">
      <label for="${id}-field">${label}</label>
      <input ref=${input} id="${id}-field" name=${name} defaultValue=${defaultValue} placeholder=${placeholder}
        required=${required} autocomplete="off" autocapitalize="none" spellcheck=${false} role="combobox"
        aria-autocomplete="list" aria-expanded=${isOpen} aria-controls=${id}
        aria-activedescendant=${active && `${id}-${at}`} aria-describedby=${hint && `${id}-hint`}
        onInput=${() => suggest(input.current?.value ?? "")} onClick=${() => suggest(isOpen ? null : "")}
        onBlur=${() => suggest(null)} onKeyDown=${onKeyDown} />
      <div ref=${list} id=${id} class="menu" popover="manual" role="listbox" aria-label="Suggestions" tabindex="-1"
        onMouseDown=${(/** @type {Event} */ event) => event.preventDefault()}>${isOpen && found.map(option)}</div>
      ${hint && html`<small id="${id}-hint">${hint}</small>`}
    </div>`;
}

/** @type {(label: string, name: string, options: PickerOptions) => import("../lib/html.js").Children} */
export const picker = (label, name, options) => h(Picker, { label, name, ...options });
