// The servers' messages are written for operators and for dfsctl. This rewords them for the person at the console,
// by the code and the steps of the remedy. The gateway infers the steps for an older server.

/** For failures of the servers themselves, whose details help only an administrator. @type {Record<string, string>} */
const BY_CODE = {
  unavailable: "The storage cannot be reached right now. Try again in a moment.",
  timeout: "The storage did not answer in time. Try again in a moment.",
  unknown_outcome:
    "The storage did not answer, so the change may or may not have been made. Check before you repeat it.",
  not_enough_nodes: "The storage has too few servers with free space to keep this safely.",
  no_space: "The storage is full.",
  integrity: "The content did not pass its integrity check.",
  inconsistent: "The storage found an error in its records, and changed nothing.",
  internal: "The storage had an internal error.",
  io: "The storage could not read or write a disk.",
};

/**
 * What follows the summary of an error, by the action of a step. Empty: the summary says enough.
 * @type {Record<string, string>}
 */
const FOR_ANY_USER = {
  share_bucket: "ask its owner for access",
  reauthenticate:
    'choose "Log in again" under Account first. If the provider then asks for no password, use a private browser window. If its tokens have no auth_time, an operator can set keys_without_auth_time',
  list_again: "load the page again",
};

/** Administrators get the server's wording of these, which has the command. @type {Record<string, string>} */
const WITHOUT_COMMANDS = {
  add_manager: "share the bucket with the right to manage it",
  bypass_lock: "",
  end_uploads: "finish or cancel some uploads",
  finish_import: "wait until the import is finished",
  link_identity: "",
  log_in: "log in again",
  raise_quota: "",
  use_dfsctl: "choose less at once, or use the command line",
  use_https: "open the console over HTTPS",
  wait: "try again later",
};

/** @typedef {{code: string, message: string} & dfs.Advice} ServerError */

/** @param {ServerError} error @param {boolean} forAdmin */
function withRemedy({ message, summary, steps }, forAdmin) {
  if (!summary || !steps?.length) return message;
  const wordings = forAdmin ? FOR_ANY_USER : { ...FOR_ANY_USER, ...WITHOUT_COMMANDS };
  if (forAdmin && !steps.every(({ action }) => Object.hasOwn(wordings, action))) return message;
  const each = steps.map(({ action }) => (Object.hasOwn(wordings, action) ? wordings[action] : "ask an administrator"));
  const remedy = [...new Set(each)].filter(Boolean).join("; ");
  return remedy ? `${summary}: ${remedy}` : summary;
}

/** @param {ServerError} error @param {boolean} forAdmin */
export function reworded(error, forAdmin) {
  // Rust's standard library appends this number to the text of the operating system.
  const text = withRemedy(error, forAdmin).replace(/ ?\(os error \d+\)/g, "");
  if (!Object.hasOwn(BY_CODE, error.code)) return text;
  return forAdmin ? `${BY_CODE[error.code]} (${text})` : BY_CODE[error.code];
}
