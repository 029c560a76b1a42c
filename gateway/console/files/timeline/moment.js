// The choice of a moment: a date and time of the browser's zone, or a step back from now.
import { useLayoutEffect, useRef } from "preact/hooks";
import { DAY_MS, duration } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { field, form } from "../../ui/forms.js";
import { menuButton } from "../../ui/menu.js";

export const HOUR_MS = 3_600_000;
const STEPS_MS = [60_000, 600_000, HOUR_MS, 6 * HOUR_MS, DAY_MS, 7 * DAY_MS, 30 * DAY_MS];

const EXACT = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });
/** With seconds, because a restore depends on them. @param {string | number} unixMs */
export const exactDate = (unixMs) => EXACT.format(Number(unixMs));

/** As a `datetime-local` field has it. @param {number} unixMs */
const fieldValue = (unixMs) =>
  new Date(unixMs - new Date(unixMs).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);

/** @param {{at: number, reachMs: number, choose: (unixMs: number) => void}} props */
export function MomentPicker({ at, reachMs, choose }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => {
    if (input.current) input.current.value = fieldValue(at);
  }, [at]);
  /** @param {Record<string, string>} values */
  const submit = ({ moment }) => {
    const second = new Date(moment).getTime();
    if (!(second > 0 && second <= Date.now())) throw new Error("choose a time in the past");
    // The end of the second includes a version that is listed with it.
    if (second !== at - (at % 1000)) choose(second + 999);
  };
  const steps = () =>
    STEPS_MS.filter((ms) => ms <= Math.max(reachMs, STEPS_MS[0])).map((ms) => ({
      label: `${duration(ms)} ago`,
      act: () => choose(Date.now() - ms),
    }));
  const fields = field("As it was on", "moment", { type: "datetime-local", step: 1, required: true, ref: input });
  return html`
    <header class="moment">
      ${form({ action: "Show", inline: true, fields, submit })}
      ${menuButton("Go back to", steps, { icon: "history", labeled: true })}
    </header>`;
}
