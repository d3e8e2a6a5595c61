/**
 * Shows a value of one thread to another through shared memory. A message would wake the other thread each time,
 * which costs more than an empty job.
 */

const STAMP_BYTES = 8;
const HEAD_BYTES = STAMP_BYTES + 4;
/** The stamp while the text is being written. */
const WRITING = 0n;

export class Board<T> {
  readonly memory: SharedArrayBuffer;
  readonly #stamp: BigInt64Array;
  readonly #bytes: Buffer;

  constructor(memory: SharedArrayBuffer) {
    this.memory = memory;
    this.#stamp = new BigInt64Array(memory, 0, 1);
    this.#bytes = Buffer.from(memory);
  }

  /** Returns the board that has the value now, which is a new one if the given one is missing or too small. */
  static write<T>(given: Board<T> | undefined, value: T): Board<T> {
    const text = JSON.stringify(value);
    const length = Buffer.byteLength(text);
    const fits = given !== undefined && HEAD_BYTES + length <= given.#bytes.length;
    const board = fits ? given : new Board<T>(new SharedArrayBuffer(HEAD_BYTES + 2 * length));
    Atomics.store(board.#stamp, 0, WRITING);
    board.#bytes.writeUInt32LE(length, STAMP_BYTES);
    board.#bytes.write(text, HEAD_BYTES);
    Atomics.store(board.#stamp, 0, process.hrtime.bigint());
    return board;
  }

  /** Differs after each write. */
  get stamp(): bigint {
    return Atomics.load(this.#stamp, 0);
  }

  /** The time since the last write. */
  get ageMs(): number {
    const { stamp } = this;
    return stamp === WRITING ? 0 : Number(process.hrtime.bigint() - stamp) / 1e6;
  }

  /** Returns the value that has this stamp, or undefined if another has taken its place. */
  read(stamp: bigint): T | undefined {
    const end = HEAD_BYTES + this.#bytes.readUInt32LE(STAMP_BYTES);
    const text = this.#bytes.toString("utf8", HEAD_BYTES, end);
    return stamp !== WRITING && stamp === this.stamp ? (JSON.parse(text) as T) : undefined;
  }
}
