// The Prove button: the disks show that they have every copy and shard of one version.
import { useEffect, useRef, useState } from "preact/hooks";
import { call } from "../../lib/api.js";
import { bytes, count, date, errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { button, notice, userText } from "../../ui/widgets.js";
import { joinProofs, proofVerdict } from "./redundancy.js";

/** @import { Proof, Verdict } from "./redundancy.js" */
/** @typedef {{provenBytes?: number, proof?: Proof, endedMs?: number, error?: unknown}} ProofState */

/** @param {Verdict} verdict */
export const verdictNotice = ({ tone, title, text }) => notice(tone, html`<strong>${title}</strong><p>${text}</p>`);

/** @param {dfs.NodeProof} node */
function outcomes({ node, proven, wrong, absent, unanswered, moved }) {
  const all = { passed: proven, damaged: wrong, missing: absent, unanswered, "moved elsewhere": moved };
  const found = Object.entries(all).flatMap(([name, number]) => (number ? `${count(number)} ${name}` : []));
  return html`<li><span>Disk ${userText(node)}</span><span class="muted">${found.join(", ")}</span></li>`;
}

/** @param {Proof} proof @param {number} wanted @param {number} endedMs */
const result = (proof, wanted, endedMs) => html`
  ${verdictNotice(proofVerdict(proof, wanted))}
  <details class="copies-proof" open=${!proof.ok}>
    <summary>What was checked</summary>
    <ul class="copies-list" aria-label="Proof by disk">${proof.nodes.map(outcomes)}</ul>
    <small>
      ${`On ${date(endedMs)} each disk was asked for a random 64 KiB of every piece, which was checked against the piece's fingerprint. `}
      ${"This always finds a lost piece. Damage outside the sample is left to the regular verification."}
    </small>
  </details>`;

/** @param {{file: dfs.FileInfo, wanted: number}} props */
export function Prove({ file: { path, version, size, verifiedUnixMs }, wanted }) {
  const [{ provenBytes, proof, endedMs = 0, error }, setState] = useState(/** @type {ProofState} */ ({}));
  const running = useRef(/** @type {AbortController | null} */ (null));
  useEffect(() => () => running.current?.abort(), []);
  const start = async () => {
    running.current = new AbortController();
    const { signal } = running.current;
    try {
      setState({ provenBytes: 0 });
      let proof = await call("ProveFile", { path, version });
      while (proof.nextOffset !== null && !signal.aborted) {
        setState({ provenBytes: proof.nextOffset });
        proof = joinProofs(proof, await call("ProveFile", { path, version, offset: proof.nextOffset }));
      }
      if (!signal.aborted) setState({ proof, endedMs: Date.now() });
    } catch (error) {
      if (!signal.aborted) setState({ error });
    }
  };
  const stop = () => {
    running.current?.abort();
    setState({});
  };
  const isRunning = provenBytes !== undefined;
  const verified = Number(verifiedUnixMs) ? `${date(verifiedUnixMs)} or later` : "Not known";
  const about = isRunning
    ? html`<div>Proving<small>${bytes(provenBytes)} of ${bytes(size)}</small></div>`
    : html`<div title="All that is online was verified then or later">Last verified<small>${verified}</small></div>`;
  return html`
    <div class="copies-prove">
      ${about}${isRunning ? button("Stop", stop) : button("Prove", start, { icon: "shield" })}
    </div>
    ${isRunning && (provenBytes ? html`<progress aria-label="Proving" value=${provenBytes} max=${size} />` : html`<progress aria-label="Proving" />`)}
    ${error ? notice("bad", `Nothing was proved. ${errorText(error)}`) : null}
    ${proof ? result(proof, wanted, endedMs) : html`<small>Prove has the disks show that they hold it, without a download.</small>`}`;
}
