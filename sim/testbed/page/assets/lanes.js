// The drawing: lanes, bands, steps, arrows. Whatever is narrower than a pixel is skipped by halving, so that a drawing costs as much
// as it is wide, however long the run is.

const GUTTER = 92;
const AXIS = 22;
const FAULT = 17;
const FAULT_ROWS_MAX = 5;
const NODE = { least: 78, most: 220 };
const CLIENT = 24;
const NARROWEST = 1000;
const VIEW_COLOURS = 6;

class Lanes {
  constructor(run, filter, canvas) {
    Object.assign(this, { run, filter, canvas, selected: null, scroll: 0 });
    this.arrows = new Arrows(this);
    this.end = Math.max(run.facts.end, 1);
    [this.from, this.until] = [0, this.end];
    this.faults = packedRows(run.facts.faults, this.end);
    this.faultRows = this.faults.reduce((rows, fault) => Math.max(rows, fault.row + 1), 0);
    this.top = AXIS + this.faultRows * FAULT + 6;
    this.readColours();
  }

  readColours() {
    const style = getComputedStyle(document.documentElement);
    const colour = (name) => style.getPropertyValue(`--${name}`).trim();
    this.colours = Object.fromEntries(
      ["back", "lane", "text", "faint", "line", "failure", "fault", "accent", "down"].map((name) => [name, colour(name)]),
    );
    this.families = FAMILIES.map((family) => colour(family.name));
    this.views = Array.from({ length: VIEW_COLOURS }, (_, view) => colour(`view-${view}`));
  }

  resize() {
    [this.width, this.height] = fitted(this.canvas);
    this.layout();
  }

  /** Where each lane is: those of hidden nodes, and of clients that ask something else, are nowhere. */
  layout() {
    const { run, filter } = this;
    const asks = (lane) => filter.groups().some((group) => run.bandsOf("operation", lane, group).places.length);
    const isShown = run.facts.lanes.map((lane, place) => filter.lanes[place] && (lane.node || asks(place)));
    const nodes = isShown.slice(0, run.nodes).filter(Boolean).length;
    const room = this.height - this.top - CLIENT * (isShown.filter(Boolean).length - nodes);
    const node = Math.max(NODE.least, Math.min(NODE.most, Math.floor(room / nodes)));
    let y = 0;
    this.places = run.facts.lanes.map((lane, place) => {
      if (!isShown[place]) return null;
      const height = lane.node ? node : CLIENT;
      y += height;
      return { y: y - height, height };
    });
    this.content = y;
    this.scroll = Math.max(0, Math.min(this.scroll, this.top + y - this.height));
  }

  x(at) {
    return GUTTER + ((at - this.from) / (this.until - this.from)) * (this.width - GUTTER);
  }

  at(x) {
    return this.from + ((x - GUTTER) / (this.width - GUTTER)) * (this.until - this.from);
  }

  /** Where the steps of a lane are drawn. */
  stepY(lane) {
    const place = this.places[lane];
    return place
      ? this.top - this.scroll + place.y + (this.run.facts.lanes[lane].node ? 30 + (place.height - 44) / 2 : 15)
      : null;
  }

  show(from, until) {
    const width = Math.min(Math.max(until - from, NARROWEST), this.end * 1.1);
    const middle = (from + until) / 2;
    const first = Math.min(Math.max(middle - width / 2, -0.02 * this.end), this.end * 1.08 - width);
    [this.from, this.until] = [first, first + width];
  }

  draw() {
    this.labels = [];
    const pen = begin(this.canvas);
    pen.fillStyle = this.colours.back;
    pen.fillRect(0, 0, this.width, this.height);
    pen.save();
    pen.beginPath();
    pen.rect(0, this.top, this.width, this.height - this.top);
    pen.clip();
    this.places.forEach((place, lane) => {
      if (place) this.drawLane(pen, lane, this.top - this.scroll + place.y, place.height);
    });
    if (this.filter.byLane.every(({ at }) => lowerBound(at, this.from) === lowerBound(at, this.until))) this.drawNothing(pen);
    this.drawFailure(pen);
    this.arrows.draw(pen);
    if (this.selected !== null) this.drawSelected(pen);
    this.places.forEach((place, lane) => {
      if (place) this.drawName(pen, lane, this.top - this.scroll + place.y, place.height);
    });
    pen.restore();
    this.drawAxis(pen);
    this.drawFaults(pen);
  }

  drawNothing(pen) {
    pen.fillStyle = this.colours.faint;
    pen.font = "14px system-ui, sans-serif";
    pen.fillText(
      "No visible steps in this time range: zoom out with the wheel or -",
      GUTTER + 30,
      this.stepY(this.places.findIndex(Boolean)),
    );
  }

  drawLane(pen, lane, y, height) {
    const { run } = this;
    if (y > this.height || y + height < 0) return;
    pen.fillStyle = this.colours.lane;
    pen.fillRect(GUTTER, y + 2, this.width - GUTTER, height - 4);
    if (run.facts.lanes[lane].node) {
      const groups = this.filter.groups();
      const each = 24 / groups.length;
      groups.forEach((group, row) => this.drawBands(pen, "role", lane, group, y + 6 + row * each, each));
      this.drawBands(pen, "process", lane, 0, y + 6, 24);
      this.drawBands(pen, "disk", lane, 0, y + height - 14, 4);
    } else {
      this.filter.groups().forEach((group) => this.drawBands(pen, "operation", lane, group, y + 12, 6));
    }
    this.drawSteps(pen, lane);
  }

  drawBands(pen, kind, lane, group, y, height) {
    const { run } = this;
    const { places, until } = run.bandsOf(kind, lane, group);
    const nanosAPixel = (this.until - this.from) / (this.width - GUTTER);
    for (let place = lowerBound(until, this.from); place < places.length; place++) {
      const band = places[place];
      if (run.band_from[band] > this.until) break;
      const left = Math.max(GUTTER, this.x(run.band_from[band]));
      const right = Math.min(this.width, this.x(run.band_until[band]));
      this.drawBand(pen, band, left, y, Math.max(1, right - left), height);
      if (right - left < 1) place = Math.max(place, lowerBound(until, run.band_until[band] + nanosAPixel) - 1);
    }
  }

  drawBand(pen, band, x, y, width, height) {
    const [what, view] = [this.run.facts.bands[this.run.band_what[band]], this.run.band_view[band]];
    const colour = this.views[view % VIEW_COLOURS];
    const isRaft = this.run.facts.groups.some(({ id, consensus }) => id === this.run.band_group[band] && consensus === "raft");
    const name = `${isRaft ? "term" : "view"} ${viewName(view)}`;
    const texts = {
      primary: `leads ${name}`,
      backup: `follows ${name}`,
      learner: `learns in ${name}`,
      outside: "is not a member",
      "view-change": isRaft ? `has no leader in ${name}` : `changes to ${name}`,
      down: "is down",
      recovering: "is recovering",
      halted: "has halted",
      ...(this.run.facts.guest && {
        primary: `leads term ${view}`,
        backup: `follows in term ${view}`,
        "view-change": `is a candidate in term ${view}`,
      }),
    };
    pen.globalAlpha = { backup: 0.28, recovering: 0.35, learner: 0.15, outside: 0.06, waiting: 0.45 }[what] ?? 1;
    pen.fillStyle =
      {
        down: this.colours.down,
        halted: this.colours.failure,
        recovering: this.colours.faint,
        volatile: this.colours.faint,
        taken: this.colours.failure,
        waiting: this.families[2],
        abandoned: this.colours.failure,
      }[what] ?? colour;
    if (what === "view-change" && width > 3) this.drawStripes(pen, colour, x, y, width, height);
    else pen.fillRect(x, y, width, height);
    pen.globalAlpha = 1;
    if (width < 46 || height < 12) return;
    pen.fillStyle = what === "primary" || what === "halted" ? this.colours.back : this.colours.text;
    pen.font = `${what === "primary" ? "600 " : ""}12px system-ui, sans-serif`;
    drawClipped(pen, texts[what] ?? "", x + 6, y + height / 2 + 4, width - 10);
  }

  drawStripes(pen, colour, x, y, width, height) {
    pen.save();
    pen.beginPath();
    pen.rect(x, y, width, height);
    pen.clip();
    pen.globalAlpha = 0.12;
    pen.fillStyle = colour;
    pen.fillRect(x, y, width, height);
    pen.globalAlpha = 0.5;
    pen.strokeStyle = colour;
    pen.lineWidth = 3;
    pen.beginPath();
    for (let stripe = x - (x % 10) - height; stripe < x + width; stripe += 10) {
      pen.moveTo(stripe, y + height);
      pen.lineTo(stripe + height, y);
    }
    pen.stroke();
    pen.restore();
  }

  /** Dots where there is room, else a stroke a pixel, the longer the more steps it stands for. */
  drawSteps(pen, lane) {
    const { run } = this;
    const { steps, at } = this.filter.byLane[lane];
    const y = this.stepY(lane);
    const [first, last] = [lowerBound(at, this.from), lowerBound(at, this.until)];
    const isSparse = last - first < (this.width - GUTTER) / 5;
    const nanosAPixel = (this.until - this.from) / (this.width - GUTTER);
    for (let place = first; place < last; place++) {
      const x = this.x(at[place]);
      const progress = this.filter.progress.get(steps[place]);
      if (progress) this.drawLabel(pen, progress, x - 4, y + 20);
      pen.fillStyle = this.colourOf(run.step_kind[steps[place]]);
      if (isSparse) {
        pen.beginPath();
        pen.arc(x, y, 3.5, 0, 2 * Math.PI);
        pen.fill();
        continue;
      }
      const next = Math.max(place + 1, lowerBound(at, at[place] + nanosAPixel));
      const length = Math.min(20, 5 + 4 * Math.log2(next - place));
      pen.fillRect(x, y - length / 2, 1, length);
      place = next - 1;
    }
  }

  colourOf(kind) {
    if (this.run.facts.guest && this.filter.families[kind] < 0) return this.views[kind % VIEW_COLOURS];
    return this.families[this.filter.families[kind]] ?? this.colours.text;
  }

  drawFailure(pen) {
    const { failure } = this.run.facts;
    if (!failure) return;
    const x = this.x(this.run.facts.end);
    if (x < GUTTER || x > this.width) return;
    pen.fillStyle = this.colours.failure;
    pen.fillRect(x, this.top, 2, this.height);
    const place = this.places[failure.lane];
    if (!place) return;
    pen.strokeStyle = this.colours.failure;
    pen.lineWidth = 2;
    pen.strokeRect(GUTTER + 1, this.top - this.scroll + place.y + 3, x - GUTTER - 1, place.height - 6);
  }

  /** A small text, unless another one is there. */
  drawLabel(pen, text, x, y) {
    pen.font = "11px system-ui, sans-serif";
    const right = x + pen.measureText(text).width + 8;
    if (this.labels.some((other) => x < other.right && other.x < right && Math.abs(y - other.y) < 13)) return;
    this.labels.push({ x, right, y });
    pen.lineWidth = 3;
    pen.strokeStyle = this.colours.back;
    pen.strokeText(text, x + 4, y);
    pen.fillStyle = this.colours.text;
    pen.fillText(text, x + 4, y);
  }

  drawSelected(pen) {
    const y = this.stepY(this.run.step_lane[this.selected]);
    if (y === null) return;
    pen.fillStyle = this.colourOf(this.run.step_kind[this.selected]);
    pen.strokeStyle = this.colours.accent;
    pen.lineWidth = 2.5;
    pen.beginPath();
    pen.arc(this.x(this.run.step_at[this.selected]), y, 6, 0, 2 * Math.PI);
    pen.fill();
    pen.stroke();
  }

  drawName(pen, lane, y, height) {
    const { facts } = this.run;
    const isGuilty = facts.failure?.lane === lane;
    pen.fillStyle = this.colours.back;
    pen.fillRect(0, y, GUTTER, height);
    pen.fillStyle = isGuilty ? this.colours.failure : this.colours.text;
    pen.font = facts.lanes[lane].node ? "600 14px system-ui, sans-serif" : "12px system-ui, sans-serif";
    pen.fillText(facts.lanes[lane].name, 10, y + (facts.lanes[lane].node ? 23 : 19));
    if (!facts.lanes[lane].node) return;
    pen.font = "11px system-ui, sans-serif";
    if (isGuilty) pen.fillText(facts.failure.breaks ? "broke it" : "ended the run", 10, y + 38);
    pen.fillStyle = this.colours.faint;
    pen.fillText("steps", 10, this.stepY(lane) + (isGuilty && height < 90 ? 7 : 4));
    pen.fillText("not durable", 10, y + height - 8);
  }

  drawAxis(pen) {
    pen.fillStyle = this.colours.back;
    pen.fillRect(0, 0, this.width, this.top);
    pen.font = "11px system-ui, sans-serif";
    const unit = roundUp(((this.until - this.from) * 110) / (this.width - GUTTER));
    const places = Math.max(0, Math.ceil(9 - Math.log10(unit)));
    for (let at = Math.ceil(Math.max(0, this.from) / unit) * unit; at < this.until; at += unit) {
      const x = this.x(at);
      if (x < GUTTER) continue;
      pen.fillStyle = this.colours.line;
      pen.fillRect(x, AXIS - 6, 1, 6);
      pen.fillStyle = this.colours.faint;
      pen.fillText(seconds(at, places), x + 4, AXIS - 6);
    }
  }

  drawFaults(pen) {
    if (!this.faults.length) return;
    pen.font = "12px system-ui, sans-serif";
    pen.fillStyle = this.colours.fault;
    pen.fillText("faults", 10, AXIS + 12);
    for (const fault of this.faults) {
      const [left, right] = [Math.max(GUTTER, this.x(fault.at)), Math.min(this.width, this.x(fault.until))];
      if (right < GUTTER || left > this.width) continue;
      const y = AXIS + fault.row * FAULT;
      pen.globalAlpha = 0.3;
      pen.fillStyle = this.colours.fault;
      pen.fillRect(left, y + 1, Math.max(3, right - left), FAULT - 3);
      pen.globalAlpha = 1;
      pen.fillRect(left, y + 1, this.x(fault.at) < GUTTER ? 0 : 3, FAULT - 3);
      pen.fillStyle = this.colours.text;
      drawClipped(pen, fault.text, left + 7, y + 12, Math.min(this.x(fault.next), this.width) - left - 12);
    }
  }

  /** What is drawn at a place: a step, a fault, or nothing. */
  found(x, y) {
    if (y < this.top) {
      const row = Math.floor((y - AXIS) / FAULT);
      const hit = (fault) =>
        fault.row === row && this.x(fault.at) - 2 <= x && x <= Math.max(this.x(fault.until), this.x(fault.at) + 60);
      return { fault: this.faults.findLast(hit) };
    }
    const inLane = y - this.top + this.scroll;
    const lane = this.places.findIndex((place) => place && place.y <= inLane && inLane < place.y + place.height);
    if (lane < 0 || x < GUTTER) return {};
    const { steps, at } = this.filter.byLane[lane];
    const place = lowerBound(at, this.at(x));
    const near = [place - 1, place].filter((place) => steps[place] !== undefined && Math.abs(this.x(at[place]) - x) < 12);
    near.sort((one, other) => Math.abs(this.x(at[one]) - x) - Math.abs(this.x(at[other]) - x));
    return { lane, step: steps[near[0]] };
  }
}

/** Faults, each in the first row in which it touches no other, and when the next one begins there. The last row takes all that is left. */
function packedRows(faults, end) {
  const rows = [];
  return faults.map((fault) => {
    const found = rows.findIndex((last) => Math.max(last.until, last.at + end / 50) <= fault.at);
    const row = found < 0 ? Math.min(rows.length, FAULT_ROWS_MAX - 1) : found;
    const packed = { ...fault, row, next: Infinity };
    if (rows[row]) rows[row].next = fault.at;
    rows[row] = packed;
    return packed;
  });
}
