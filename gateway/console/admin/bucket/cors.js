// The websites whose scripts may call a bucket.
import { call, save } from "../../lib/api.js";
import { shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useLoad } from "../../lib/state.js";
import { field } from "../../ui/forms.js";
import { userText } from "../../ui/widgets.js";
import { checkbox, fieldset, textArea } from "../fields.js";
import { rulesCard } from "./rules.js";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];

/** @param {dfs.CorsRule} rule */
function fields({ origins, methods, headers, exposed, maxAgeS }) {
  const boxes = METHODS.map((method) => checkbox(method, method, { defaultChecked: methods.includes(method) }));
  const sites = { required: true, placeholder: "https://app.example.com" };
  return [
    textArea("Websites", "origins", origins.join("\n"), sites, "One origin in each line. A * stands for any text."),
    fieldset("Methods", html`<div class="row">${boxes}</div>`),
    textArea("Headers that requests may have", "headers", headers.join("\n"), {}, "One in each line, or * for all."),
    textArea("Headers that scripts may read", "exposed", exposed.join("\n"), { placeholder: "ETag" }),
    field("Browser cache time in seconds", "maxAgeS", { type: "number", min: 0, defaultValue: maxAgeS }),
  ];
}

/** Neither an origin nor the name of a header has a comma or a space. @param {string} text */
const listOf = (text) => text.split(/[\s,;]+/).filter(Boolean);

/** As a browser sends it: in lower case and Punycode, and without a default port. @param {string} typed */
function originOf(typed) {
  const url = typed.includes("*") ? null : URL.parse(typed);
  if (url && url.href === `${url.origin}/`) return url.origin;
  const origin = typed.toLowerCase().replace(/\/$/, "");
  return origin.replace(origin.startsWith("http:") ? /:80$/ : /:443$/, "");
}

/** @param {Record<string, string>} values @param {dfs.CorsRule} old */
function build(values, old) {
  const methods = [...new Set([...old.methods, ...METHODS])].filter((method) => values[method]);
  const origins = listOf(values.origins).map(originOf);
  // Such a rule would be stored, and never match.
  const wrong = origins.find((origin) => !old.origins.includes(origin) && !/^([^/]+:\/\/|(?=\*))[^/\s]+$/.test(origin));
  if (wrong) throw new Error(`“${wrong}” is no origin: write it as https://app.example.com, without a path`);
  const maxAgeS = values.maxAgeS ? Number(values.maxAgeS) : undefined;
  return { ...old, origins, methods, headers: listOf(values.headers), exposed: listOf(values.exposed), maxAgeS };
}

/** @param {{bucket: dfs.Bucket}} props */
export function Cors({ bucket: { name: bucket } }) {
  const read = () => call("GetCors", { bucket });
  /** @type {import("./rules.js").RuleKind<dfs.CorsRule>} */
  const kind = {
    title: "CORS",
    noun: "rule",
    icon: "globe",
    about: "A rule lets the scripts of a website call this bucket over S3. It gives nobody a right to a file.",
    read,
    write: (rules, seen) => save("SetCors", { bucket, rules }, seen),
    name: ({ id, origins }) => id || origins[0],
    describe: ({ origins, methods }) =>
      html`<strong>${userText(origins.join(", "))}</strong><p class="muted">${methods.join(", ")}</p>`,
    blank: { id: "", origins: [], methods: ["GET", "HEAD"], headers: [], exposed: [] },
    fields,
    build,
    warnings: ({ origins }) =>
      origins
        .filter((origin) => origin.includes("*"))
        .map(
          (origin) =>
            `Every website that matches ${shown(origin)} can use what is public here through its visitors' browsers, also from inside your network.`,
        ),
  };
  return rulesCard(kind, useLoad(read, []));
}
