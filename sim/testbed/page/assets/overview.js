// The whole run in a strip: who leads, where faults are, and which part of it is shown below.

const OVERVIEW_MARGIN = 8;

class Overview {
  constructor(lanes, canvas) {
    Object.assign(this, { lanes, run: lanes.run, canvas });
  }

  resize() {
    [this.width, this.height] = fitted(this.canvas);
    this.room = this.width - GUTTER - OVERVIEW_MARGIN;
  }

  x(at) {
    return GUTTER + (at / this.lanes.end) * this.room;
  }

  at(x) {
    return ((x - GUTTER) / this.room) * this.lanes.end;
  }

  draw() {
    const { run, lanes, height } = this;
    const pen = begin(this.canvas);
    pen.fillStyle = lanes.colours.back;
    pen.fillRect(0, 0, this.width, height);
    pen.fillStyle = lanes.colours.faint;
    pen.font = "11px system-ui, sans-serif";
    pen.fillText("whole run", 10, height / 2 + 4);
    const each = (height - 10) / run.nodes;
    for (let lane = 0; lane < run.nodes; lane++) {
      this.drawBands(pen, run.bandsOf("role", lane, lanes.filter.groups()[0]), 3 + lane * each, each - 1);
      this.drawBands(pen, run.bandsOf("process", lane, 0), 3 + lane * each, each - 1);
    }
    pen.fillStyle = lanes.colours.fault;
    for (const { at, until } of lanes.faults) pen.fillRect(this.x(at), height - 6, Math.max(2, this.x(until) - this.x(at)), 3);
    if (run.facts.failure) {
      pen.fillStyle = lanes.colours.failure;
      pen.fillRect(this.x(run.facts.end) - 1, 0, 3, height);
    }
    this.drawWindow(pen);
  }

  drawBands(pen, { places, until }, y, height) {
    const { run, lanes } = this;
    for (let place = 0; place < places.length; place++) {
      const band = places[place];
      const [left, right] = [this.x(run.band_from[band]), this.x(run.band_until[band])];
      lanes.drawBand(pen, band, left, y, Math.max(1, right - left), height);
      if (right - left < 1) place = Math.max(place, lowerBound(until, run.band_until[band] + lanes.end / this.room) - 1);
    }
  }

  drawWindow(pen) {
    const { from, until, end, colours } = this.lanes;
    const [left, right] = [this.x(Math.max(0, from)), this.x(Math.min(end, until))];
    pen.strokeStyle = colours.accent;
    pen.lineWidth = 2;
    pen.strokeRect(left - 1, 1, Math.max(4, right - left + 2), this.height - 2);
  }
}
