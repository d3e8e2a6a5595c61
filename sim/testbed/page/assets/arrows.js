// Messages, from the step that sent one to the step that took it.

/** More arrows than that are a carpet: then only those of the selected step are drawn. */
const ARROWS_MAX = 500;
/** Among more steps than that nobody looks for the arrows. */
const STEPS_MAX = 20000;
const LABELS_MAX = 26;
const CAUSES_MAX = 8;

class Arrows {
  constructor(lanes) {
    Object.assign(this, { lanes, run: lanes.run, areShown: true });
  }

  draw(pen) {
    const { selected } = this.lanes;
    const arrows = this.areShown ? this.within() : [];
    if (selected !== null) this.of(selected).forEach((arrow) => this.drawOne(pen, arrow, true, 1));
    if (arrows.length > ARROWS_MAX) return;
    arrows.forEach((arrow) => this.drawOne(pen, arrow, arrows.length <= LABELS_MAX, 0.5));
  }

  /** Those that begin or end in the time that is shown, up to one more than are drawn: sending, and the step that took it. */
  within() {
    const { run, lanes } = this;
    const { filter } = lanes;
    const [first, last] = [lowerBound(run.step_at, lanes.from), lowerBound(run.step_at, lanes.until)];
    const arrows = [];
    if (last - first > STEPS_MAX) return arrows;
    for (let step = first; step < last && arrows.length <= ARROWS_MAX; step++) {
      const came = run.step_came[step];
      if (came !== NONE && filter.sendings[came] && filter.steps[step] && !this.isSentAgain(came, step))
        arrows.push([came, step]);
      for (const sending of run.sendings(step)) {
        const taken = run.sending_taken[sending];
        const endsLater = taken === NONE ? run.isBetweenNodes(sending) : taken >= last;
        if (filter.sendings[sending] && endsLater) arrows.push([sending, taken]);
      }
    }
    return arrows;
  }

  /** Nobody wrote down when a client sent a request once more. */
  isSentAgain(came, step) {
    return this.run.step_lane[this.run.sending_step[came]] >= this.run.nodes && this.run.sending_taken[came] !== step;
  }

  /** The message that a step is, what led to that, and what the step sends, of the kinds that are shown; all that broke a promise. */
  of(step) {
    const { run } = this;
    const isFailure = run.facts.failure && step === run.lastStep();
    const isShown = (sending) => isFailure || this.lanes.filter.kinds[run.sending_kind[sending]];
    const hasWay = (sending) => run.sending_taken[sending] !== NONE || run.isBetweenNodes(sending);
    const sent = run.sendings(step).filter((sending) => isShown(sending) && hasWay(sending));
    return [
      ...causes(run, step).map((cause) => [run.step_came[cause], cause]),
      ...sent.map((sending) => [sending, run.sending_taken[sending]]),
    ];
  }

  drawOne(pen, [sending, taken], hasLabel, alpha) {
    const { run, lanes } = this;
    const step = run.sending_step[sending];
    const hasNoEnd = taken === NONE;
    const [y0, y1] = [run.step_lane[step], hasNoEnd ? run.sending_to[sending] : run.step_lane[taken]].map((lane) =>
      lanes.stepY(lane),
    );
    if (y0 === null || y1 === null) return;
    const down = Math.sign(y1 - y0);
    const x0 = lanes.x(run.step_at[step]);
    const [x, y] = hasNoEnd ? [x0 + 14, y0 + down * 22] : [lanes.x(run.step_at[taken]), y1 - down * 4];
    pen.globalAlpha = alpha;
    pen.strokeStyle = pen.fillStyle = lanes.colourOf(run.sending_kind[sending]);
    pen.lineWidth = alpha === 1 ? 2 : 1;
    pen.setLineDash(hasNoEnd ? [3, 3] : []);
    pen.beginPath();
    pen.moveTo(x0, y0);
    pen.lineTo(x, y);
    pen.stroke();
    pen.setLineDash([]);
    if (hasNoEnd && !run.isOnItsWay(sending)) drawCross(pen, x, y);
    else drawHead(pen, x0, y0, x, y);
    pen.globalAlpha = 1;
    const label = `${run.facts.kinds[run.sending_kind[sending]]}${opsText(run.sending_op[sending], run.sending_op_last[sending], run.sending_version[sending])}`;
    if (hasLabel) lanes.drawLabel(pen, label, (x0 + x) / 2, (y0 + y) / 2);
  }
}

/** The steps from which a step followed by messages alone: itself first, the earliest last. */
function causes(run, step) {
  const steps = [];
  while (steps.length < CAUSES_MAX && run.step_came[step] !== NONE) {
    steps.push(step);
    step = run.sending_step[run.step_came[step]];
  }
  return steps;
}
