// The webhooks that are told of changes in a bucket.
import { call, isAdmin, save } from "../../lib/api.js";
import { reworded } from "../../lib/errors.js";
import { capitalized, date, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { randomHex } from "../../lib/insecure-context.js";
import { useLoad } from "../../lib/state.js";
import { field, select } from "../../ui/forms.js";
import { badge, userText } from "../../ui/widgets.js";
import { checkbox, fieldset } from "../fields.js";
import { prefixPicker } from "./prefix.js";
import { rulesCard } from "./rules.js";

const EVENTS = new Map([
  ["s3:ObjectCreated:*", "A file is added or replaced"],
  ["s3:ObjectRemoved:*", "A file is deleted"],
  ["s3:LifecycleExpiration:*", "A lifecycle rule deletes a file"],
  ["s3:ObjectTagging:*", "A file's tags change"],
  ["s3:ObjectAcl:Put", "A file's ACL changes"],
]);

/** `s3:ObjectCreated:Copy` is a part of `s3:ObjectCreated:*`. @param {string} event */
function eventName(event) {
  const whole = EVENTS.get(event.replace(/\w+$/, "*"));
  return EVENTS.get(event) ?? shown(whole ? `${whole} (only ${event.split(":").at(-1)})` : event);
}

/** Those that an S3 tool has set get a checkbox too. @param {dfs.NotificationRule} rule */
const eventsFor = (rule) => [...new Set([...EVENTS.keys(), ...rule.events])];

/** @param {string} bucket @param {string[]} targets @param {dfs.NotificationRule} rule */
function fields(bucket, targets, rule) {
  const names = [...new Set([...targets, rule.target])].filter(Boolean);
  /** @param {string} event */
  const box = (event) => checkbox(eventName(event), event, { defaultChecked: rule.events.includes(event) });
  return [
    select(
      "Send to",
      "target",
      names.map((name) => [name, shown(name)]),
      rule.target,
    ),
    fieldset("When", eventsFor(rule).map(box)),
    prefixPicker(bucket, rule.prefix),
    field("Only names that end with", "suffix", { defaultValue: rule.suffix, placeholder: ".jpg" }),
  ];
}

/** @param {dfs.NotificationRule} rule @param {dfs.NotificationQueue[]} queues */
function describe({ target, events, prefix, suffix }, queues) {
  const queue = queues.find((queue) => queue.target === target);
  const waitsSince = Number(queue?.pendingSinceUnixMs ?? 0);
  const limits = [prefix && `begin with “${prefix}”`, suffix && `end with “${suffix}”`].filter(Boolean).join(" and ");
  const failure = queue?.error && capitalized(reworded({ code: "", message: queue.error }, true));
  const state = [waitsSince > 0 && `Events wait since ${date(waitsSince)}`, failure].filter(Boolean).join(". ");
  return html`
    <div class="admin-words"><strong>${userText(target)}</strong>${queue?.error && badge("Failing", "bad")}</div>
    <p class="muted">${events.map(eventName).join(" · ")}</p>
    ${limits && html`<p class="muted">Only paths that ${userText(limits)}</p>`}
    ${state && html`<small class=${queue?.error ? "admin-destructive" : ""}>${userText(state)}</small>`}`;
}

/** @param {{bucket: dfs.Bucket}} props */
export function Notifications({ bucket: { name: bucket } }) {
  const read = () => call("GetNotifications", { bucket });
  const loaded = useLoad(read, []);
  const { targets = [], queues = [] } = loaded.data ?? {};
  const noTarget = isAdmin()
    ? "The cluster has no webhook yet. Name one in the notification_targets_file of the metadata servers."
    : "There is no webhook that you may use. An administrator can set one up.";
  /** @type {import("./rules.js").RuleKind<dfs.NotificationRule>} */
  const kind = {
    title: "Notifications",
    noun: "rule",
    icon: "bell",
    about: targets.length ? "A rule tells a webhook when files change." : noTarget,
    isClosed: !targets.length,
    read,
    write: (rules, seen) => save("SetNotifications", { bucket, rules }, seen),
    name: ({ id, target }) => id || target,
    describe: (rule) => describe(rule, queues),
    blank: { id: "", target: "", events: ["s3:ObjectCreated:*"], prefix: "", suffix: "", arn: "" },
    fields: (rule) => fields(bucket, targets, rule),
    build: ({ target, prefix, suffix, ...checked }, old) => ({
      ...old,
      id: old.target ? old.id : `${target}-${randomHex(4)}`,
      target,
      prefix,
      suffix,
      events: [...new Set([...old.events, ...EVENTS.keys()])].filter((event) => checked[event]),
      // It spells the target.
      arn: target === old.target ? old.arn : "",
    }),
    warnings: ({ target }) => [
      `Whoever runs ${shown(target)} gets the names, sizes and metadata of these files, and learns who changed them.`,
    ],
  };
  return rulesCard(kind, loaded);
}
