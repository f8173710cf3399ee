// The broker decodes compressed and binary bodies. The console shows the result, and edits only the stored bytes.

/** Decoded is the field payload_decoded of a message. */
export interface Decoded {
  from?: string | undefined; // such as "gzip, protobuf"
  text?: string | undefined; // absent if the body is still binary
  truncated?: boolean;
  note?: string | undefined;
}

/** Undecoded counts the bodies that a filter needed, but could not decode. */
export interface Undecoded {
  bodies: number;
  record: number;
  reason: string;
}

export const decodeHint = 'Decode as: cbor, shop.Order';

/** decodeAs returns the format that the page's address gives to messages without one. */
export const decodeAs = (): string => new URLSearchParams(location.hash.split('?')[1]).get('decode')?.trim() || 'auto';

/** selectDecoded adds the page's format to the filters of a search, so that a replay or an erasure selects the same messages. */
export const selectDecoded = (select: Record<string, string>): Record<string, string> => ({ ...select, 'decode-as': decodeAs() });
