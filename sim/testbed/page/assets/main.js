// Wires the parts: what a hand does, and what follows from it.

class Page {
  constructor(run) {
    this.run = run;
    this.filter = new Filter(run);
    this.lanes = new Lanes(run, this.filter, document.getElementById("lanes"));
    this.overview = new Overview(this.lanes, document.getElementById("overview"));
    tellVerdict(
      run,
      (op) => this.follow(op),
      (step) => this.select(step),
    );
    this.makeTools();
    this.makeLegend();
    this.listen();
    this.resize();
    this.refilter();
    this.toFailure();
  }

  /** Draws once before the next picture, however often it is asked to. */
  draw() {
    this.due ??= requestAnimationFrame(() => {
      this.due = undefined;
      this.lanes.draw();
      this.overview.draw();
    });
  }

  resize() {
    this.lanes.resize();
    this.overview.resize();
    this.draw();
  }

  /** Takes the filter anew, after it was changed. */
  refilter() {
    this.filter.apply();
    this.lanes.layout();
    const event = this.run.facts.events[document.getElementById("event").value];
    if (event) tellEvent(event, (step) => this.showEventStep(step));
    else tellStory(this.run, this.filter.group, (at) => this.showMoment(at));
    document.getElementById("group").value = this.filter.group;
    this.draw();
  }

  /** The end of the run, and its last step selected. */
  toFailure() {
    const { lanes, run } = this;
    const opensAt = run.facts.failure?.opens_at ?? null;
    const first = opensAt === null ? -1 : this.filter.all.findIndex((step) => run.step_at[step] >= opensAt);
    if (first >= 0) {
      const steps = this.filter.all.slice(first, first + STEPS_AT_ONCE);
      const after = Math.max(run.step_at[steps.at(-1)] - opensAt, NARROWEST);
      lanes.show(opensAt - after * 0.25, opensAt + after);
      return this.select(steps[0], false);
    }
    const span = this.tellingSpan();
    lanes.show(lanes.end - span * 1.02, lanes.end + span * 0.12);
    const last = this.run.lastStep();
    if (last === null) this.draw();
    else this.select(last, false);
  }

  /** Of the spans before the end, the one in which the last steps are best told apart; the later a step, the more it counts. */
  tellingSpan() {
    const { run, filter, lanes } = this;
    // Clients ask again and again where nobody answers.
    const isTelling = (step) => FAMILIES[filter.families[run.step_kind[step]]]?.name !== "clients";
    const ago = [...filter.all.slice(-STEPS_LOOKED_AT)]
      .reverse()
      .filter(isTelling)
      .slice(0, STEPS_AT_ONCE)
      .map((step) => lanes.end - run.step_at[step]);
    let best = { span: lanes.end, worth: 0 };
    for (let span = Math.max(ago.at(-1) ?? lanes.end, NARROWEST); span >= NARROWEST; span /= 1.3) {
      const places = new Map();
      ago.forEach((ago, place) => {
        if (ago <= span && !places.has(Math.floor((ago / span) * 40))) places.set(Math.floor((ago / span) * 40), 0.72 ** place);
      });
      const worth = [...places.values()].reduce((sum, each) => sum + each, 0);
      if (worth > best.worth) best = { span, worth };
    }
    return best.span;
  }

  /** Shows what became of an op alone. */
  follow(op) {
    document.getElementById("op").value = op || "";
    this.filter.op = op;
    this.refilter();
    if (!op) return this.toFailure();
    const { all } = this.filter;
    if (!all.length) return;
    // Its beginning tells most: what comes much later, such as copies for who was away, is a move to the right.
    const [first, last] = [0, Math.min(all.length, STEPS_AT_ONCE) - 1].map((place) => this.run.step_at[all[place]]);
    const margin = (last - first) * 0.08;
    this.lanes.show(first - margin, last + margin);
    this.select(all[0], false);
  }

  /** Follows the log entry of an event's step, or else goes to its time. */
  showEventStep({ at, group, op }) {
    document.getElementById("op").value = op ?? "";
    this.filter.group = group ?? this.filter.group;
    this.filter.op = op ?? 0;
    this.refilter();
    this.showMoment(at);
    if (op) this.follow(op);
  }

  /** Goes to a time and selects the nearest step, so that the panel describes what the picture shows. */
  showMoment(at) {
    const { run, filter } = this;
    this.goTo(at);
    // A crash is a step of its own, which may be hidden.
    const first = lowerBound(run.step_at, at);
    const place = lowerBound(filter.all, first);
    const distance = (step) => Math.abs(run.step_at[step] - at);
    const near = [filter.all[place], filter.all[place - 1], first, first - 1].filter((step) => step >= 0 && step < run.steps);
    this.select(near.sort((one, other) => distance(one) - distance(other))[0], false);
  }

  async select(step, isMoved = true) {
    if (step === null || step === undefined) return;
    const { run, lanes } = this;
    lanes.selected = step;
    const at = run.step_at[step];
    const margin = (lanes.until - lanes.from) * 0.04;
    if (isMoved && (at < lanes.from + margin || at > lanes.until - margin)) this.goTo(at);
    this.draw();
    await tellStep(run, step, (other) => this.select(other));
  }

  goTo(at) {
    const half = (this.lanes.until - this.lanes.from) / 2;
    this.lanes.show(at - half, at + half);
    this.draw();
  }

  zoom(factor, at = this.selectedAt()) {
    const { from, until } = this.lanes;
    this.lanes.show(at - (at - from) * factor, at + (until - at) * factor);
    this.draw();
  }

  /** What zooming goes to when no hand points anywhere. */
  selectedAt() {
    const { selected, from, until } = this.lanes;
    const at = selected === null ? NaN : this.run.step_at[selected];
    return from <= at && at <= until ? at : (from + until) / 2;
  }

  move(share) {
    const span = this.lanes.until - this.lanes.from;
    this.lanes.show(this.lanes.from + share * span, this.lanes.until + share * span);
    this.draw();
  }

  makeTools() {
    const { facts } = this.run;
    const { filter } = this;
    // Another protocol has no groups, ops or brokers.
    for (const part of document.querySelectorAll(facts.guest ? ".own" : ".guest")) part.style.display = "none";
    const group = document.getElementById("group");
    group.append(
      element("option", { value: 0 }, "all"),
      ...facts.groups.map(({ id, kind, consensus }) => element("option", { value: id }, `${id} (${kind}, ${consensus})`)),
    );
    group.onchange = () => {
      filter.group = Number(group.value);
      this.refilter();
    };
    const event = document.getElementById("event");
    event.append(
      element("option", { value: "" }, "none"),
      ...facts.events.map(({ name, shortfall }, index) =>
        element("option", { value: index }, shortfall ? `${name} (${shortfall})` : name),
      ),
    );
    document.getElementById("event-label").hidden = !facts.events.length;
    event.onchange = () => {
      if (!event.value) return this.follow(0);
      const { steps } = facts.events[event.value];
      this.showEventStep(steps.find((step) => step.op !== null) ?? steps[0]);
    };
    const op = document.getElementById("op");
    op.oninput = () => this.follow(Number(op.value));
    document.getElementById("to-failure").textContent = facts.failure ? "To the failure" : "To the end";
    document.getElementById("to-failure").onclick = () => this.toFailure();
    document.getElementById("to-all").onclick = () => this.showAll();
    const arrows = document.getElementById("arrows");
    arrows.onchange = () => {
      this.lanes.arrows.areShown = arrows.checked;
      this.draw();
    };
    document.getElementById("help-button").onclick = () => document.getElementById("help").showModal();
    document.getElementById("tools").onsubmit = (event) => event.preventDefault();
    const box = (text, shown, change) => {
      const input = element("input", { type: "checkbox", checked: shown });
      input.onchange = () => {
        change(input.checked);
        this.refilter();
      };
      return element("label", {}, input, text);
    };
    const lanes = facts.lanes.slice(0, this.run.nodes).map((lane, place) =>
      box(lane.name, true, (shown) => {
        filter.lanes[place] = shown;
      }),
    );
    const clients = box("clients", true, (shown) => {
      filter.lanes.fill(shown, this.run.nodes);
    });
    document.querySelector("#lanes-menu .menu").append(...lanes, clients);
    document.querySelector("#kinds-menu .menu").append(...this.kindBoxes(box));
  }

  kindBoxes(box) {
    const { run, filter } = this;
    const counts = run.facts.kinds.map(() => 0);
    for (const kind of run.step_kind) counts[kind]++;
    // Answers to clients are steps of nobody.
    for (const kind of run.sending_kind) if (run.facts.kinds[kind] === "reply") counts[kind]++;
    return [...FAMILIES, { name: "rest", title: "Others", kinds: [] }].flatMap((family, place) => {
      const isOf = (kind) => filter.families[kind] === (FAMILIES[place] ? place : -1);
      const kinds = run.facts.kinds.map((_, kind) => kind).filter(isOf);
      if (!kinds.length) return [];
      const boxes = kinds.map((kind) =>
        box(`${run.facts.kinds[kind]} (${count(counts[kind])})`, filter.kinds[kind], (shown) => {
          filter.kinds[kind] = shown;
        }),
      );
      return [element("fieldset", { className: family.name }, element("legend", {}, family.title), ...boxes)];
    });
  }

  makeLegend() {
    const { run } = this;
    const item = (className, text) => element("span", { className }, element("i"), text);
    const present = FAMILIES.filter((_, place) => run.facts.kinds.some((_, kind) => this.filter.families[kind] === place));
    const term = run.facts.guest ? "term" : "view";
    const roles = [
      item("role primary", `leads a ${term}, each in its colour`),
      item("role backup", "follows it"),
      item("role view-change", `between two ${term}s`),
    ];
    const hasRoles = !run.facts.guest || [...run.bands.keys()].some((key) => key.startsWith("role/"));
    document
      .getElementById("legend")
      .append(
        ...(hasRoles ? roles : []),
        item("role down", "down"),
        ...present.map((family) => item(`dot ${family.name}`, family.title.toLowerCase())),
      );
  }

  showAll() {
    this.lanes.show(0, this.lanes.end);
    this.draw();
  }

  listen() {
    const { canvas } = this.lanes;
    canvas.addEventListener(
      "wheel",
      (event) => {
        event.preventDefault();
        if (event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) this.move((event.deltaX || event.deltaY) / 1000);
        else this.zoom(1.0015 ** event.deltaY, this.lanes.at(Math.max(GUTTER, event.offsetX)));
      },
      { passive: false },
    );
    this.listenToDrags(canvas);
    const scrub = (event) => {
      if (event.buttons & 1) this.goTo(this.overview.at(event.offsetX));
    };
    const strip = this.overview.canvas;
    strip.onpointerdown = (event) => {
      strip.setPointerCapture(event.pointerId);
      scrub(event);
    };
    strip.onpointermove = scrub;
    document.addEventListener("keydown", (event) => this.key(event));
    new ResizeObserver(() => this.resize()).observe(document.getElementById("picture"));
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
      this.lanes.readColours();
      this.draw();
    });
  }

  /** A click selects, and whoever moves before letting go moves the picture. */
  listenToDrags(canvas) {
    let held = null;
    canvas.onpointerdown = (event) => {
      canvas.setPointerCapture(event.pointerId);
      held = {
        x: event.offsetX,
        y: event.offsetY,
        from: this.lanes.from,
        until: this.lanes.until,
        scroll: this.lanes.scroll,
        moved: false,
      };
    };
    canvas.onpointermove = (event) => {
      if (!held) return this.tip(event);
      const [x, y] = [event.offsetX - held.x, event.offsetY - held.y];
      held.moved ||= Math.hypot(x, y) > 4;
      if (!held.moved) return;
      const span = (x / (this.lanes.width - GUTTER)) * (held.until - held.from);
      this.lanes.show(held.from - span, held.until - span);
      this.lanes.scroll = held.scroll - y;
      this.lanes.layout();
      this.draw();
    };
    canvas.onpointerup = (event) => {
      if (held && !held.moved) {
        const { step, fault } = this.lanes.found(event.offsetX, event.offsetY);
        if (fault) this.showMoment(fault.at);
        else this.select(step);
      }
      held = null;
    };
    canvas.onpointerleave = () => {
      document.getElementById("tip").hidden = true;
    };
    canvas.ondblclick = (event) => this.zoom(0.3, this.lanes.at(event.offsetX));
  }

  tip(event) {
    const tip = document.getElementById("tip");
    const { step, fault } = this.lanes.found(event.offsetX, event.offsetY);
    tip.hidden = step === undefined && !fault;
    if (tip.hidden) return;
    const { run } = this;
    tip.textContent = fault
      ? `${fault.text}: ${fault.meaning}`
      : `${seconds(run.step_at[step], 6)}: ${run.laneName(run.step_lane[step])} ${run.summary(step)}`;
    tip.style.left = `${Math.min(event.clientX + 14, innerWidth - 340)}px`;
    tip.style.top = `${event.clientY + 16}px`;
  }

  key(event) {
    if (event.target.matches("input, select") || event.ctrlKey || event.metaKey || event.altKey) return;
    const { filter, lanes, run } = this;
    const { selected } = lanes;
    const to = (direction, lane) => this.select(selected === null ? filter.all.at(-1) : filter.next(selected, direction, lane));
    const lane = selected === null ? null : run.step_lane[selected];
    const cause = selected === null ? NONE : run.step_came[selected];
    const actions = {
      ArrowLeft: () => (event.shiftKey ? this.move(-0.2) : to(-1)),
      ArrowRight: () => (event.shiftKey ? this.move(0.2) : to(1)),
      ArrowUp: () => to(-1, lane),
      ArrowDown: () => to(1, lane),
      Enter: () => {
        if (cause !== NONE) this.select(run.sending_step[cause]);
      },
      "+": () => this.zoom(0.6),
      "-": () => this.zoom(1.6),
      f: () => this.toFailure(),
      a: () => this.showAll(),
      g: () => this.nextGroup(),
      m: () => document.getElementById("arrows").click(),
      "?": () => document.getElementById("help").showModal(),
    };
    if (event.key === "Enter" && event.target.matches("button, summary")) return;
    if (!Object.hasOwn(actions, event.key)) return;
    event.preventDefault();
    actions[event.key]();
  }

  nextGroup() {
    const groups = [0, ...this.run.facts.groups.map(({ id }) => id)];
    this.filter.group = groups[(groups.indexOf(this.filter.group) + 1) % groups.length];
    this.refilter();
  }
}

const STEPS_AT_ONCE = 45;
const STEPS_LOOKED_AT = 2000;

Run.read()
  .then((run) => new Page(run))
  .catch((error) => {
    document.getElementById("headline").textContent =
      `This page cannot be shown: ${error.message}. It takes a browser of 2023 or later.`;
    throw error;
  });
