/** Reads server-sent events. */

import { fromResponse, fromTransport } from "./problems.js";
import { Watchdog } from "./timers.js";
import { type Call, overNetwork, type Transport } from "./transport.js";

/** The fields of one event. */
export type Frame = Record<"event" | "id" | "data", string | undefined>;

/** A node sends a comment after 15 s of silence. */
const SILENCE_MS_MAX = 20_000;

/** Yields the events of one connection, and throws when that ends. */
export async function* frames(
  transport: Transport,
  url: string,
  call: Call,
  signal: AbortSignal,
): AsyncGenerator<Frame, never> {
  const watchdog = new Watchdog(signal);
  try {
    const response = await transport.open(url, call, watchdog);
    if (response.status !== 200 || !response.header("content-type")?.includes("text/event-stream")) {
      throw fromResponse(url, response, await overNetwork(url, response.text()));
    }
    const chunks = response.chunks()[Symbol.asyncIterator]();
    let rest = "";
    for (;;) {
      watchdog.set(transport.timeoutMs + SILENCE_MS_MAX);
      const chunk = await overNetwork(url, chunks.next());
      // The time that the program spends on an event is not silence.
      watchdog.set(Infinity);
      if (chunk.done) throw fromTransport(url, new Error("the stream was closed"));
      const blocks = (rest + chunk.value).split("\n\n");
      rest = blocks.pop() ?? "";
      for (const block of blocks) yield frameOf(block);
    }
  } finally {
    watchdog.abort();
    watchdog.dispose();
  }
}

function frameOf(block: string): Frame {
  const frame: Frame = { event: undefined, id: undefined, data: undefined };
  for (const line of block.split("\n")) {
    if (line.startsWith("data: ")) frame.data = line.slice("data: ".length);
    else if (line.startsWith("event: ")) frame.event = line.slice("event: ".length);
    else if (line.startsWith("id: ")) frame.id = line.slice("id: ".length);
  }
  return frame;
}
