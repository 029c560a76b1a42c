// The server's reasons for leaving a file out of a restore, in the user's words.
import { ApiError } from "../../lib/api.js";
import { errorText } from "../../lib/format.js";

/** @type {Record<string, string>} */
const GAPS = {
  file_gone: "It was renamed, moved or deleted for good",
  version_gone: "Its version of then is no longer kept",
  history_gap: "Its history has a gap, so its version of then is not known",
  came_by_rename: "It came here by a move, and was left alone. Move it back, and restore again",
  version_mismatch: "It has changed meanwhile, and was left alone",
  limit_exceeded: "Its history is too long to search here",
};

/** Why a file cannot have its content of then. @param {dfs.FileFailure} failure */
export const failureText = ({ code, message, ...advice }) =>
  Object.hasOwn(GAPS, code) ? GAPS[code] : errorText(new ApiError(code, message, advice));
