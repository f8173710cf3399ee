// The broker decodes compressed and binary bodies. The console shows the result, and edits only the stored bytes.
import { Failure } from './api';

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

// During an upgrade, the leader may be older than the node that serves the console.
let isRefused = false;

/** decodeAs returns the format that the page's address gives to messages without one, or undefined if the broker cannot decode. */
export const decodeAs = (): string | undefined =>
  isRefused ? undefined : new URLSearchParams(location.hash.split('?')[1]).get('decode')?.trim() || 'auto';

/** withDecoding repeats a request without decoding if the broker does not know it. The request must change nothing. */
export async function withDecoding(ask: (as: string | undefined) => Promise<Response>): Promise<Response> {
  try {
    return await ask(decodeAs());
  } catch (fault) {
    if (!(fault instanceof Failure && fault.status === 400 && /(parameter|field) "decode[-_]as"/.test(fault.message)))
      throw fault;
    isRefused = true;
    return ask(undefined);
  }
}

/** decodeFlag is the end of the query of a log command. */
export const decodeFlag = (as: string | undefined) => (as ? `&decode-as=${encodeURIComponent(as)}` : '');

/** selectDecoded makes a replay select the messages that the search has shown. */
export function selectDecoded(select: Record<string, string>): Record<string, string> {
  const as = decodeAs();
  return as ? { ...select, 'decode-as': as } : select;
}
