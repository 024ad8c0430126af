/** Splits an FLV stream into its header and whole tags (FLV specification 10.1, annex E). Pure. */

/** The file header with the first PreviousTagSize. */
const HEADER_BYTES = 13;
const TAG_HEADER_BYTES = 11;
const TAG_TRAILER_BYTES = 4;

export class TagSplitter {
  private parts: Uint8Array[] = [];
  private length = 0;
  /** Bytes without which nothing can be split off; a large tag is copied once, not once per chunk. */
  private needed = HEADER_BYTES;
  private hasHeader = false;

  /** The units that `bytes` completes. The first unit of a stream is its header. */
  push(bytes: Uint8Array): Uint8Array[] {
    this.parts.push(bytes);
    this.length += bytes.length;
    if (this.length < this.needed) return [];
    let rest: Uint8Array = concat(this.parts);
    const units: Uint8Array[] = [];
    for (;;) {
      this.needed = this.hasHeader ? tagLength(rest) : HEADER_BYTES;
      if (rest.length < this.needed) break;
      units.push(rest.subarray(0, this.needed));
      rest = rest.subarray(this.needed);
      this.hasHeader = true;
    }
    [this.parts, this.length] = [[rest], rest.length];
    return units;
  }
}

/** Whether two tags have the same type, timestamp and content. */
export function isSameTag(one: Uint8Array, other: Uint8Array): boolean {
  return one.length === other.length && one.every((byte, at) => byte === other[at]);
}

export function concat(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** The length of the tag at the start of `bytes`, or that of a tag's header while it is incomplete. */
function tagLength(bytes: Uint8Array): number {
  if (bytes.length < TAG_HEADER_BYTES) return TAG_HEADER_BYTES;
  const dataBytes = new DataView(bytes.buffer, bytes.byteOffset).getUint32(0) & 0xff_ffff;
  return TAG_HEADER_BYTES + dataBytes + TAG_TRAILER_BYTES;
}
