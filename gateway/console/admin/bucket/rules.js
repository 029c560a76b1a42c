// A list of rules that the server only replaces as a whole: lifecycle, CORS, notifications and tags.
import { html } from "../../lib/html.js";
import { formDialog } from "../../ui/overlays.js";
import { button, card, emptyState, iconButton, whenLoaded } from "../../ui/widgets.js";
import { symbol } from "../parts.js";
import { reviewDialog } from "../review.js";

/** @import { Children } from "../../lib/html.js" */
/**
 * @template R
 * @typedef {object} RuleKind
 * @property {string} title
 * @property {string} noun
 * @property {import("../../ui/icons.js").IconName} icon
 * @property {string} about Shown while there are none.
 * @property {boolean} [isClosed] None can be added.
 * @property {() => Promise<{rules: R[], position: string}>} read
 * @property {(rules: R[], seen: {position: string}) => Promise<unknown>} write
 * @property {(rule: R) => string} name
 * @property {(rule: R) => Children} describe
 * @property {R} blank
 * @property {(rule: R) => Children} fields
 * @property {(values: Record<string, string>, old: R) => R} build It keeps those fields of `old` that the form lacks.
 * @property {(rule: R, old: R) => Children[]} [warnings]
 */

/**
 * Reads the rules again, so that what somebody else has changed meanwhile stays.
 * @template R @param {RuleKind<R>} kind @param {R | null} old @param {R[]} replacement
 */
async function replaceRule(kind, old, ...replacement) {
  const seen = await kind.read();
  const { rules } = seen;
  const at = old ? rules.findIndex((rule) => JSON.stringify(rule) === JSON.stringify(old)) : rules.length;
  if (at < 0) throw new Error(`this ${kind.noun} was changed or removed meanwhile: cancel, and look at it again`);
  await kind.write(rules.toSpliced(at, old ? 1 : 0, ...replacement), seen);
}

/** @template R @param {RuleKind<R>} kind @param {R | null} old */
function editRule(kind, old) {
  const base = old ?? kind.blank;
  reviewDialog(old ? `Edit ${kind.name(old)}` : `New ${kind.noun}`, {
    action: "Save",
    fields: kind.fields(base),
    review: (values) => kind.warnings?.(kind.build(values, base), base) ?? [],
    submit: (values) => replaceRule(kind, old, kind.build(values, base)),
  });
}

/** @template R @param {RuleKind<R>} kind @param {R} rule */
const removeRule = (kind, rule) =>
  formDialog(`Remove this ${kind.noun}`, {
    action: "Remove",
    danger: true,
    fields: html`<div>${kind.describe(rule)}</div><p>This cannot be undone. No file is changed.</p>`,
    submit: () => replaceRule(kind, rule),
  });

/** @template R @param {RuleKind<R>} kind @param {import("../../lib/state.js").Loaded<{rules: R[]}>} loaded */
export function rulesCard(kind, loaded) {
  /** @param {R} rule */
  const item = (rule) => html`
    <li>
      ${symbol(kind.icon)}<div>${kind.describe(rule)}</div>
      ${iconButton("edit", `Edit ${kind.name(rule)}`, () => editRule(kind, rule))}
      ${iconButton("trash", `Remove ${kind.name(rule)}`, () => removeRule(kind, rule))}
    </li>`;
  const list = whenLoaded(loaded, ({ rules }) =>
    rules.length
      ? html`<ul class="admin-rules">${rules.map(item)}</ul>`
      : emptyState(kind.icon, `No ${kind.noun}s`, kind.about),
  );
  const mayAdd = loaded.data && !kind.isClosed;
  return card(kind.title, list, mayAdd && button(`Add ${kind.noun}`, () => editRule(kind, null), { icon: "plus" }));
}
