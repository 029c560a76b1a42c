// The cluster's health on every page. Users who cannot act on it see only that the storage is away.
import { isAdmin } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { icon } from "../ui/icons.js";
import { useReading } from "./status.js";

const POLL_MS = 15_000;

/** @param {import("./status.js").Reading} reading @returns {[string, import("../ui/widgets.js").Tone]} */
function verdict({ status, trouble }) {
  if (trouble === "outage") return ["Outage", "bad"];
  if (trouble === "offline") return ["Offline", "bad"];
  const findings = status?.health?.findings;
  if (!findings) return ["Unknown", "plain"];
  const problems = findings.filter(({ warning }) => !warning).length;
  if (problems) return [plural(problems, "problem"), "bad"];
  return findings.length ? [plural(findings.length, "warning"), "warn"] : ["Healthy", "ok"];
}

export function HealthMark() {
  const reading = useReading(POLL_MS);
  const [text, tone] = verdict(reading);
  if (isAdmin()) {
    if (!reading.status && !reading.trouble) return null;
    // A phone has room only for the number.
    const [figure, words] = text.split(" ");
    return html`
      <a class="health-mark ${tone}" href=${href("cluster")} aria-label="Health: ${text}">
        ${icon(tone === "ok" ? "ok" : tone === "plain" ? "clock" : "alert")}<strong>${figure}${words && html`<span> ${words}</span>`}</strong>
      </a>`;
  }
  if (tone !== "bad") return null;
  const advice =
    reading.trouble === "outage"
      ? "Files cannot be opened or changed right now."
      : "The storage cannot be reached. Check your connection.";
  return html`<div class="health-mark bad" role="alert">${icon("alert")}<strong>${text}</strong><p>${advice}</p></div>`;
}
