export function sha256(content: Uint8Array): Uint8Array;
