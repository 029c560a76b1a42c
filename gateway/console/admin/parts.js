// What the pages of administration are laid out with.
import { html } from "../lib/html.js";
import { icon } from "../ui/icons.js";

/** @import { Children } from "../lib/html.js" */
/** @import { IconName } from "../ui/icons.js" */
/** @import { Tone } from "../ui/widgets.js" */

/** @type {(name: IconName, tone?: Tone) => Children} */
export const symbol = (name, tone = "plain") => html`<span class="admin-symbol ${tone}">${icon(name)}</span>`;

/** @typedef {[name: string, about: Children, value: Children]} Setting */

/** What is false is left out. @param {(Setting | false | undefined)[]} all */
export const settings = (...all) => html`
  <dl class="admin-values">
    ${all
      .filter((one) => !!one)
      .map(([name, about, value]) => html`<div><dt>${name}<small>${about}</small></dt><dd>${value}</dd></div>`)}
  </dl>`;
