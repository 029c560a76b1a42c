// Renames a folder: in one step if it fits, and otherwise the cluster moves it in pages, also when this tab is closed.
import { ApiError, call, hasCode } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { hasLinks } from "./links.js";

/** @import { Step } from "./plan.js" */

const POLL_MS = 300;

/** Returns its position. @param {Step} step @param {() => Promise<unknown>} save Writes the journal. @returns {Promise<string>} */
export async function moveFolder(step, save) {
  const { from, to = from } = step;
  const keepLinks = !step.endsLinks;
  step.wasLinked ??= await hasLinks(to);
  if (!step.moveId) {
    try {
      const { files, renamed, position, endedShares } = await call("RenamePrefix", { from, to, keepLinks });
      step.ended = endedShares;
      step.keys = renamed.length ? renamed.map(({ key }) => key) : Array(files).fill("");
      return position;
    } catch (error) {
      if (!hasCode(error, "limit_exceeded", "failed_precondition")) throw error;
    }
    step.isPaged = true;
    await save();
    step.moveId = (await call("MoveFolder", { from, to, keepLinks })).moveId;
    await save();
  }
  const { files, error, position, endedShares } = await endOfMove(step);
  step.ended = endedShares;
  if (error) {
    const moved = Number(files) ? `It has stopped after ${plural(Number(files), "file")}` : "Nothing has moved";
    throw new ApiError("failed_precondition", `${moved}: ${error.message}`);
  }
  step.keys = Array(Number(files)).fill("");
  return position;
}

/** Waits for a move in pages. @param {Step} step */
export async function endOfMove({ from, moveId }) {
  for (;;) {
    const move = await call("GetFolderMove", { bucket: from.split("/")[1], moveId });
    if (move.ended) return move;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}
