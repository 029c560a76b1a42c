// Tabs that switch panels in place. Those that are views of their own are links: `tabs` in widgets.js.
import { h } from "preact";
import { useId, useState } from "preact/hooks";
import { html } from "../lib/html.js";

/** @import { Children } from "../lib/html.js" */
/** By the name of their tab. What is false is left out. @typedef {Record<string, Children>} Panels */

/** @param {{label: string, panels: Panels, first?: string}} props */
function TabPanels({ label, panels, first = "" }) {
  const id = useId();
  const [chosen, choose] = useState(first);
  const names = Object.keys(panels).filter((name) => panels[name]);
  const at = Math.max(0, names.indexOf(chosen));
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const step = { ArrowRight: at + 1, ArrowLeft: at - 1, Home: 0, End: -1 }[event.key];
    if (step === undefined || event.altKey) return;
    event.preventDefault();
    event.stopPropagation();
    const next = (step + names.length) % names.length;
    choose(names[next]);
    document.getElementById(`${id}-${next}`)?.focus();
  };
  /** @param {string} name @param {number} index */
  const tab = (name, index) => html`
    <button type="button" role="tab" id="${id}-${index}" aria-selected=${index === at} aria-controls=${id}
      tabindex=${index === at ? 0 : -1} onClick=${() => choose(name)}>${name}</button>`;
  return html`
    <div class="tabs" role="tablist" aria-label=${label} onKeyDown=${onKeyDown}>${names.map(tab)}</div>
    <div class="stack" role="tabpanel" key=${names[at]} id=${id} aria-labelledby="${id}-${at}">${panels[names[at]]}</div>`;
}

/** Only the chosen panel is mounted. @type {(label: string, panels: Panels, first?: string) => Children} */
export const tabPanels = (label, panels, first) => h(TabPanels, { label, panels, first });
