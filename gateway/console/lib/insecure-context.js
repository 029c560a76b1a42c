// What browsers give only to pages with TLS or on localhost, in forms that also work over plain HTTP. Locks are in locks.js.

/** In base64. @param {ArrayBuffer} content */
export async function sha256(content) {
  const hash = crypto.subtle
    ? new Uint8Array(await crypto.subtle.digest("SHA-256", content))
    : (await import("../vendor/hashes/sha2.js")).sha256(new Uint8Array(content));
  return btoa(String.fromCharCode(...hash));
}

/** @param {number} bytes */
export const randomHex = (bytes) =>
  Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** Call it during a click. @param {string} text */
export async function copyText(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  /** @param {ClipboardEvent} event */
  const fill = (event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  if (!isCopied) throw new Error("this browser copies only over HTTPS: select the text and copy it");
}
