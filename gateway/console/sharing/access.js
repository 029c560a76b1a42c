// Access levels, for keys. They are those of dfsctl and of REST (crates/types/src/actions.rs).
import { html } from "../lib/html.js";
import { select } from "../ui/forms.js";

/** The bits of `Permission.actions`, lowest first. */
const ACTIONS = ["read", "list", "write", "delete", "purge versions", "manage", "see versions"];
const LEVELS = [
  { bits: 3, name: "Can read" },
  { bits: 15, name: "Can write" },
  { bits: 79, name: "Can edit" },
  { bits: 63, name: "Can manage" },
];

/** @param {number} actions */
const levelOf = (actions) => LEVELS.find(({ bits }) => bits === actions);

/** @param {number} actions */
export const accessName = (actions) =>
  levelOf(actions)?.name ?? ACTIONS.filter((_, bit) => actions & (1 << bit)).join(", ");

/** @param {[number, string][]} first Choices before the levels. */
export const accessSelect = (...first) =>
  select("Access", "actions", [
    ...first,
    ...LEVELS.map(({ bits, name }) => /** @type {[number, string]} */ ([bits, name])),
  ]);

export const accessHint = () =>
  html`<small>Write includes deleting. Edit adds the trash and older versions. Only manage can destroy those.</small>`;
