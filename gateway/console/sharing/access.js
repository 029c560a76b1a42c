// Access levels, for people and for keys. They are those of dfsctl and of REST (crates/types/src/actions.rs).
import { html } from "../lib/html.js";
import { select } from "../ui/forms.js";

/** The bits of `Permission.actions`, lowest first. */
const ACTIONS = ["read", "list", "write", "delete", "purge versions", "manage", "see versions"];
const LEVELS = [
  { bits: 3, name: "Can read", allows: "list and read every file" },
  { bits: 15, name: "Can write", allows: "read, overwrite and delete every file" },
  { bits: 79, name: "Can edit", allows: "read, overwrite and delete every file, and restore older versions" },
  { bits: 63, name: "Can manage", allows: "read, overwrite and purge every file, change settings and share" },
];

/** @param {number} actions */
const levelOf = (actions) => LEVELS.find(({ bits }) => bits === actions);

/** @param {number} actions */
export const accessName = (actions) =>
  levelOf(actions)?.name ?? ACTIONS.filter((_, bit) => actions & (1 << bit)).join(", ");

/** The end of "They can …". @param {number} actions */
export const accessEffect = (actions) => levelOf(actions)?.allows ?? accessName(actions);

/** @param {[number, string][]} first Choices before the levels. */
export const accessSelect = (...first) =>
  select("Access", "actions", [
    ...first,
    ...LEVELS.map(({ bits, name }) => /** @type {[number, string]} */ ([bits, name])),
  ]);

export const accessHint = () =>
  html`<small>Write includes deleting. Edit adds the trash and older versions. Only manage can destroy those.</small>`;
