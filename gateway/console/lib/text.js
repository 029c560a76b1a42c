// Decodes text whose encoding nothing states.

/** Control characters that no text has. Tabs, line ends, form feeds and the escapes of colored logs are text. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what it looks for
const BINARY = /[^\P{Cc}\t\n\v\f\r\cZ\x1b\u007f-\u009f]/u;

/** @param {Uint8Array} bytes */
function utf16Of(bytes) {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  // Without a byte order mark, only Latin text gives itself away: every other byte is zero.
  const head = bytes.subarray(0, 512);
  const [even, odd] = [0, 1].map((side) => head.filter((byte, index) => !byte && index % 2 === side).length);
  if (!even && odd > head.length / 4) return "utf-16le";
  return !odd && even > head.length / 4 ? "utf-16be" : null;
}

/**
 * Null: it is no text. The text has no byte order mark. Only UTF-8 can be written back as it was.
 * @param {Uint8Array} bytes
 * @param {boolean} isHead Whether the file goes on, so that its last character may be cut.
 */
export function decodeText(bytes, isHead = false) {
  const utf16 = utf16Of(bytes);
  for (const encoding of utf16 ? [utf16] : ["utf-8", "windows-1252"]) {
    try {
      const text = new TextDecoder(encoding, { fatal: true }).decode(bytes, { stream: isHead });
      return BINARY.test(text) ? null : { text, encoding };
    } catch {
      // It is not in this encoding.
    }
  }
  return null;
}
