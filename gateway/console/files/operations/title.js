// The head of an entry in a tray: its state as a symbol and in words, and its buttons.
import { html } from "../../lib/html.js";
import { icon } from "../../ui/icons.js";

/** @import { Children } from "../../lib/html.js" */
/** @import { IconName } from "../../ui/icons.js" */
/** @import { Tone } from "../../ui/widgets.js" */

/** @type {(symbol: IconName, tone: Tone, title: Children, detail: Children, ...buttons: Children[]) => Children} */
export const trayTitle = (symbol, tone, title, detail, ...buttons) => html`
  <div class="operation-title">
    <span class="activity-icon ${tone}">${icon(symbol)}</span>
    <div role="status"><strong>${title}</strong>${detail && html`<small>${detail}</small>`}</div>
    ${buttons}
  </div>`;
