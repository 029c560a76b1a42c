// The operations that take a while, are unfinished, or have something to say. This loads on every page.
import { useEffect } from "preact/hooks";
import { account } from "../../lib/api.js";
import { count, errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { withLock } from "../../lib/locks.js";
import { useStore } from "../../lib/state.js";
import { toast } from "../../ui/overlays.js";
import { button, iconButton, meter, userText } from "../../ui/widgets.js";
import { unfinished } from "./journal.js";
import { hide, lockOf, MAX_HISTORY, Operation, operations, redraw } from "./operation.js";
import { problemList } from "./problems.js";
import { trayTitle } from "./title.js";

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
    withLock(lockOf(id), async () => {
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
      <small>${operation.report[0]}${isKnown && `, about ${count(total - progress.files)} to go`}</small>
      ${button(status === "stopping" ? "Stopping…" : "Stop", stop)}
    </div>
    ${!isJournaled && html`<small>Keep this page open: this browser cannot remember unfinished work.</small>`}`;
}

/** @param {Operation} operation */
function choices(operation) {
  const { status, canUndo, progress, plan } = operation;
  const isHalted = status === "halted";
  return html`
    ${plan.undoVerb && progress.changes > MAX_HISTORY && html`<small>Undo works for up to ${count(MAX_HISTORY)} files.</small>`}
    ${
      (isHalted || canUndo) &&
      html`
      <div class="row end">
        ${isHalted && button("Leave as is", acting("abandon", operation), { kind: "quiet" })}
        ${canUndo && button("Undo", acting("undo", operation), { icon: "undo" })}
        ${isHalted && button("Finish", acting("finish", operation), { kind: "primary" })}
      </div>`
    }`;
}

/** Always a list, so that the live region stays and its change is read out. @param {Operation} operation @param {boolean} isClean */
function heading(operation, isClean) {
  const { plan, status, summary, reason } = operation;
  const title = userText(plan.title);
  if (status === "halted")
    return [
      trayTitle("pause", "warn", ["Unfinished: ", title], reason),
      html`<p class="problems plain">So far: ${summary}.</p>`,
    ];
  if (status !== "ended") return [trayTitle("clock", "info", title, null)];
  const [result, ...rest] = operation.report;
  const outcome = [userText(result), html`<span class="operation-rest">${rest.map((part) => `, ${part}`)}</span>`];
  const dismiss = iconButton("close", "Dismiss", () => hide(operation));
  return [trayTitle(isClean ? "check" : "warning", isClean ? "ok" : "warn", outcome, title, dismiss)];
}

/** @param {Operation} operation */
function operationView(operation) {
  const { id, plan, isActive, problems, progress } = operation;
  const failed = problems.filter(({ isWanted }) => !isWanted);
  const skipped = problems.filter(({ isWanted }) => isWanted);
  return html`
    <div class="operation stack" key=${id}>
      ${heading(operation, !failed.length && !progress.warnings.length)}
      ${isActive && running(operation)}
      ${problemList("bad", `not ${plan.verb}`, failed)}${problemList("plain", "skipped", skipped)}
      ${progress.warnings.map((warning) => html`<p class="problems warn">${userText(warning)}</p>`)}
      ${!isActive && choices(operation)}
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
