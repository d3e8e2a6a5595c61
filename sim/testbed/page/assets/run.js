// The run, as the page has it: facts in words, numbers in columns, texts that are unpacked when they are read.

const NONE = 0xffffffff;
const STEPS_A_PAGE = 1024;
const VIEWS_AN_EPOCH = 2 ** 40;

/** The first place of ascending `numbers` whose number is not below `number`. */
function lowerBound(numbers, number) {
  let [low, high] = [0, numbers.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (numbers[middle] < number) low = middle + 1;
    else high = middle;
  }
  return low;
}

async function unpacked(text) {
  const packed = atob(text);
  const bytes = new Uint8Array(packed.length);
  for (let place = 0; place < packed.length; place++) bytes[place] = packed.charCodeAt(place);
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate"));
  return new Response(stream).arrayBuffer();
}

class Run {
  static async read() {
    const facts = JSON.parse(document.getElementById("facts").textContent);
    return new Run(facts, await unpacked(document.getElementById("numbers").textContent));
  }

  constructor(facts, numbers) {
    this.facts = facts;
    this.pages = document.getElementsByClassName("texts");
    this.pagesRead = new Map();
    let offset = 0;
    for (const [name, width, count] of facts.columns) {
      this[name] = width === 8 ? new Float64Array(numbers, offset, count) : new Uint32Array(numbers, offset, count);
      offset += width * count;
    }
    this.steps = this.step_at.length;
    this.nodes = facts.lanes.filter((lane) => lane.node).length;
    this.index();
  }

  /** Whatever else is looked up often. */
  index() {
    this.sending_taken = new Uint32Array(this.sending_step.length).fill(NONE);
    for (let step = 0; step < this.steps; step++) {
      const came = this.step_came[step];
      if (came !== NONE && this.sending_taken[came] === NONE) this.sending_taken[came] = step;
    }
    const flights = [];
    for (const taken of this.sending_taken) {
      if (taken !== NONE) flights.push(this.step_at[taken] - this.step_at[this.sending_step[this.step_came[taken]]]);
    }
    this.flight = flights.sort((one, other) => one - other)[Math.floor(flights.length * 0.95)] ?? 0;
    this.bands = new Map();
    for (let band = 0; band < this.band_from.length; band++) {
      const kind = BAND_KINDS[this.facts.bands[this.band_what[band]]];
      put(this.bands, `${kind}/${this.band_lane[band]}/${this.band_group[band]}`, band);
    }
    for (const [key, places] of this.bands) {
      this.bands.set(key, { places, until: Float64Array.from(places, (band) => this.band_until[band]) });
    }
    this.changes = new Map();
    for (let change = 0; change < this.change_step.length; change++) {
      put(this.changes, `${this.change_lane[change]}/${this.change_group[change]}`, change);
    }
  }

  /** Bands of a kind on a lane, in order, none of which overlap. */
  bandsOf(kind, lane, group) {
    return this.bands.get(`${kind}/${lane}/${group}`) ?? { places: [], until: [] };
  }

  /** The last step of whoever failed, else the last one of all; null when there is none. */
  lastStep() {
    const lane = this.facts.failure?.lane ?? null;
    const last = lane === null ? this.steps - 1 : this.step_lane.lastIndexOf(lane);
    return last < 0 ? null : last;
  }

  /** The last step of a node up to a time; null when there is none. */
  stepAt(at) {
    let step = lowerBound(this.step_at, at + 1) - 1;
    while (step >= 0 && this.step_lane[step] >= this.nodes) step--;
    return step < 0 ? null : step;
  }

  /** Whether a message that never arrived may have been on its way when the run ended. */
  isOnItsWay(sending) {
    return this.step_at[this.sending_step[sending]] >= this.facts.end - this.flight;
  }

  /** The places of what a step sends. */
  sendings(step) {
    const first = lowerBound(this.sending_step, step);
    const sendings = [];
    for (let sending = first; this.sending_step[sending] === step; sending++) sendings.push(sending);
    return sendings;
  }

  /** Whether a message goes from a node to a node: all of these are written down where they arrive. */
  isBetweenNodes(sending) {
    return this.sending_to[sending] < this.nodes;
  }

  /** What a step says: what came, then a line for each thing that it led to. */
  async text(step) {
    const page = Math.floor(step / STEPS_A_PAGE);
    if (!this.pagesRead.has(page)) {
      const bytes = await unpacked(this.pages[page].textContent);
      this.pagesRead.set(page, new TextDecoder().decode(bytes).split("\u001e").slice(1));
    }
    return this.pagesRead.get(page)[step % STEPS_A_PAGE];
  }

  /** The last change of a replica up to a step, and the one before that; null where there is none. */
  replica(lane, group, step) {
    const changes = this.changes.get(`${lane}/${group}`) ?? [];
    let [low, high] = [0, changes.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.change_step[changes[middle]] <= step) low = middle + 1;
      else high = middle;
    }
    return [changes[low - 1] ?? null, changes[low - 2] ?? null];
  }

  /** What a process is while it takes no part in any group: a word, else null. */
  processAt(lane, at) {
    const { places, until } = this.bandsOf("process", lane, 0);
    const band = places[lowerBound(until, at + 1)];
    return band !== undefined && this.band_from[band] <= at ? this.facts.bands[this.band_what[band]] : null;
  }

  kind(step) {
    return this.facts.kinds[this.step_kind[step]];
  }

  /** In a few words, what a step is. */
  summary(step) {
    const [kind, came, op] = [this.kind(step), this.step_came[step], opsText(this.step_op[step], this.step_op_last[step], this.step_version[step])];
    const from = came === NONE ? "" : ` from ${this.laneName(this.step_lane[this.sending_step[came]])}`;
    return `${Object.hasOwn(VERBS, kind) ? VERBS[kind] : `takes ${kind}`}${op}${from}${this.sent(step)}`;
  }

  /** The kinds of messages that a step sends, beside heartbeats. */
  sent(step) {
    const text = (sending) =>
      `${this.facts.kinds[this.sending_kind[sending]]}${opsText(this.sending_op[sending], this.sending_op_last[sending], this.sending_version[sending])}`;
    const kinds = new Set(this.step_lane[step] < this.nodes ? this.sendings(step).map(text) : []);
    kinds.delete("heartbeat");
    const [first, ...others] = kinds;
    return first ? ` and sends ${first}${others.length ? " and more" : ""}` : "";
  }

  laneName(lane) {
    return this.facts.lanes[lane].name;
  }
}

function put(map, key, value) {
  const found = map.get(key);
  if (found) found.push(value);
  else map.set(key, [value]);
}

/** Of several entries that came to stand at an op, all but the first one have a number. */
function opsText(first, last, version) {
  if (!last) return "";
  const which = version ? ` (version ${version + 1})` : "";
  return (first === last ? ` op ${last}` : ` ops ${first} to ${last}`) + which;
}

/** A time, to so many places of a second. */
function seconds(at, places = 3) {
  return `${(at / 1e9).toFixed(places)} s`;
}

function viewName(view) {
  const epoch = Math.floor(view / VIEWS_AN_EPOCH);
  return epoch ? `${epoch}.${view % VIEWS_AN_EPOCH}` : `${view}`;
}

/** A text in which views and clients have short names. */
function withShortNames(text) {
  const views = text.replace(/(?<=view[ =])\d{13,19}/g, (number) => viewName(Number(number)));
  return views.replace(/\d{20,}/g, (id) => `${id.slice(0, 8)}\u2026`);
}

const BAND_KINDS = {
  down: "process",
  recovering: "process",
  halted: "process",
  primary: "role",
  backup: "role",
  learner: "role",
  outside: "role",
  "view-change": "role",
  volatile: "disk",
  taken: "disk",
  waiting: "operation",
  abandoned: "operation",
};

const VERBS = {
  timeout: "handles a timeout",
  disk: "handles a disk completion",
  "disk-read": "completes a disk read",
  "disk-write": "completes a disk write",
  "disk-barrier": "completes an fsync barrier",
  "disk-file": "finishes creating a file",
  request: "receives a request",
  start: "starts",
  crash: "crashes",
  rot: "has data corrupted on disk",
  "disk-lost": "has lost its disk",
  asks: "sends a request",
  hears: "receives a reply",
  "gives-up": "gives up",
};
