// Opens PDF files with pdf.js under the Content Security Policy: in a worker, without WebAssembly, and without the sandbox that
// would run a file's scripts. Fonts that a file does not embed are the system's.
import { getDocument, PDFWorker } from "../vendor/pdfjs/pdf.js";

export { TextLayer } from "../vendor/pdfjs/pdf.js";

const FOLDER = new URL("../vendor/pdfjs/", import.meta.url).href;
/** Larger images are left out. A4 at 600 dpi has 35 million. */
const MAX_IMAGE_PIXELS = 64_000_000;

// The only policy that the page may have. It takes no input.
const rules = { createScriptURL: () => `${FOLDER}worker.js` };
const policy = Reflect.get(globalThis, "trustedTypes")?.createPolicy("pdf-worker", rules) ?? rules;

/**
 * Each file has its own worker, which `signal` ends, so that one which never finishes does not block the next.
 * @param {{url: string} | {data: Uint8Array}} source A URL is read in ranges, as far as pages need it.
 * @param {AbortSignal} signal
 * @param {string} [password]
 * @returns {Promise<import("../vendor/pdfjs/pdf.js").PDFDocumentProxy>}
 */
export function openPdf(source, signal, password) {
  signal.throwIfAborted();
  const port = new Worker(policy.createScriptURL(""), { type: "module" });
  const task = getDocument({
    ...source,
    password,
    worker: PDFWorker.create({ port }),
    useWasm: false,
    wasmUrl: FOLDER,
    cMapUrl: `${FOLDER}cmaps/`,
    useWorkerFetch: false,
    maxImageSize: MAX_IMAGE_PIXELS,
    disableAutoFetch: true,
    disableStream: true,
    rangeChunkSize: 1 << 20,
  });
  return new Promise((resolve, reject) => {
    task.promise.then(resolve, reject);
    port.addEventListener("error", () => reject(new Error("the PDF viewer could not be started: reload the page")));
    signal.addEventListener("abort", () => {
      reject(signal.reason);
      // That frees the file's fonts, but waits for the worker, which may be busy for ever.
      task.destroy().catch(() => {});
      setTimeout(() => port.terminate(), 1000);
    });
  });
}
