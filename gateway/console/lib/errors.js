// The servers' messages are written for operators and for dfsctl. This rewords them for the person at the console.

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

/** Without the clause that names a command. @param {string} message */
function withoutCommands(message) {
  const text = message.replace(/ \([^()]*\bdfsctl [^()]*\)/g, "");
  // Those who use `dfsctl dev` have no administrator to ask.
  const command = text.search(/(`|(?<=: ))dfsctl (?!dev )/);
  if (command < 0) return text;
  const clause = Math.max(text.lastIndexOf(": ", command), text.lastIndexOf("; ", command));
  return `${clause < 0 ? "this did not work" : text.slice(0, clause)}: ask an administrator`;
}

/** @param {{code: string, message: string}} error @param {boolean} forAdmin */
export function reworded({ code, message }, forAdmin) {
  const text = message
    .replace(/ ?\(os error \d+\)/g, "")
    .replace("run `dfsctl login --sso --reauthenticate`", 'choose "Log in again" under Account')
    .replace(/its owner can allow it with `[^`]*`/, "ask its owner for access");
  if (Object.hasOwn(BY_CODE, code)) return forAdmin ? `${BY_CODE[code]} (${text})` : BY_CODE[code];
  return forAdmin ? text : withoutCommands(text);
}
