// The operations that take a while, are unfinished, or have something to say. This loads on every page.
import { useEffect } from "preact/hooks";
import { account } from "../../lib/api.js";
import { count, errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useStore } from "../../lib/state.js";
import { toast } from "../../ui/overlays.js";
import { button, iconButton, meter, userText } from "../../ui/widgets.js";
import { unfinished } from "./journal.js";
import { hide, lockOf, MAX_HISTORY, Operation, operations, redraw } from "./operation.js";
import { problemList } from "./problems.js";

/** Those for which this tab waits. @type {Set<string>} */
const watched = new Set();

/** Offers each operation of the journal as soon as no tab runs it. @param {string} user */
async function findUnfinished(user) {
  /** @param {string} id */
  const isKnown = (id) => operations.value.some((operation) => operation.id === id);
  const halted = operations.value.filter((one) => one.user === user && one.status === "halted" && one.isJournaled);
  const ids = await unfinished(user).catch(() => null);
  if (!ids) return;
  for (const operation of halted) if (!ids.includes(operation.id)) hide(operation);
  for (const id of ids) {
    if (watched.has(id) || isKnown(id)) continue;
    watched.add(id);
    navigator.locks.request(lockOf(id), async () => {
      const operation = await Operation.load(user, id).finally(() => watched.delete(id));
      if (operation && !isKnown(id)) operations.set([...operations.value, operation]);
    });
  }
}

/** @type {(action: "finish" | "undo" | "abandon", operation: Operation) => () => Promise<unknown>} */
const acting = (action, operation) => () =>
  import("./run.js").then((run) => run[action](operation)).catch((error) => toast(errorText(error), true));

/** @param {Operation} operation */
function running(operation) {
  const { total, progress, status, isJournaled } = operation;
  const stop = () => {
    if (operation.isActive) operation.status = "stopping";
    redraw();
  };
  const isKnown = total > progress.files;
  return html`
    ${isKnown ? meter("Progress", progress.files, total) : html`<progress aria-label="Working" />`}
    <div class="row spread">
      <small>${operation.summary}${isKnown && `, about ${count(total - progress.files)} to go`}</small>
      ${button(status === "stopping" ? "Stopping…" : "Stop", stop)}
    </div>
    ${!isJournaled && html`<small>Keep this page open: this browser cannot remember unfinished work.</small>`}`;
}

/** @param {Operation} operation */
function resting(operation) {
  const { status, reason, canUndo, progress, plan } = operation;
  const isHalted = status === "halted";
  return html`
    <p>${isHalted && "So far: "}${operation.summary}.</p>
    ${isHalted && html`<small>${reason}</small>`}
    ${plan.undoVerb && progress.changes > MAX_HISTORY && html`<small>Undo works for up to ${count(MAX_HISTORY)} files.</small>`}
    ${
      (isHalted || canUndo) &&
      html`
      <div class="row">
        ${isHalted && button("Finish", acting("finish", operation), { kind: "primary" })}
        ${canUndo && button("Undo", acting("undo", operation), { icon: "undo" })}
        ${isHalted && button("Leave as is", acting("abandon", operation), { kind: "quiet" })}
      </div>`
    }`;
}

/** @param {Operation} operation */
function operationView(operation) {
  const { id, plan, status, isActive, problems, progress } = operation;
  const state = isActive ? "" : status === "halted" ? "Unfinished: " : "Finished: ";
  const failed = problems.filter(({ isWanted }) => !isWanted);
  const skipped = problems.filter(({ isWanted }) => isWanted);
  return html`
    <div class="operation stack" key=${id}>
      <div class="operation-title">
        <strong role="status">${state}${userText(plan.title)}</strong>
        ${status === "ended" && iconButton("close", "Dismiss", () => hide(operation))}
      </div>
      ${isActive ? running(operation) : resting(operation)}
      ${problemList("bad", `not ${plan.verb}`, failed)}${problemList("plain", "skipped", skipped)}
      ${progress.warnings.map((warning) => html`<p class="problems warn">${userText(warning)}</p>`)}
    </div>`;
}

export function OperationTray() {
  const user = useStore(account)?.principalId ?? "";
  const shown = useStore(operations).filter((operation) => operation.user === user && operation.isShown);
  useEffect(() => {
    const find = () => findUnfinished(user);
    find();
    addEventListener("focus", find);
    return () => removeEventListener("focus", find);
  }, [user]);
  if (!shown.length) return null;
  return html`<aside class="tray stack" aria-label="Operations">${shown.toReversed().map(operationView)}</aside>`;
}
