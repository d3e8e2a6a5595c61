/** Decimal numbers that JavaScript has no type for. */

const JSON_NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;

/** A number of a payload that a `number` would round, such as 0.1234567890123456789. It is published exactly. */
export class ExactNumber {
  constructor(readonly text: string) {
    if (typeof text !== "string" || !JSON_NUMBER.test(text)) {
      throw new TypeError(`${String(text)} is not the text of a JSON number; write it like "12.50"`);
    }
    Object.freeze(this);
  }

  toString(): string {
    return this.text;
  }

  /** Gives `JSON.stringify` the digits as a string. */
  toJSON(): string {
    return this.text;
  }

  /** Refuses arithmetic, which would round. */
  valueOf(): never {
    throw new RangeError(`${this.text} is kept exact; to round it, write Number(value.text)`);
  }
}
