// What is shown: of which group, which op, whose, and of what kind.

/** Kinds that belong together, and whether they are shown from the start. */
const FAMILIES = [
  {
    name: "log",
    title: "The log",
    shown: true,
    kinds: [
      "prepare", "prepare-ok", "request-entries", "entries", "covered",
      "append-entries", "append-accepted", "append-rejected", "catch-up", "query-entry", "entry-absent",
    ],
  },
  {
    name: "views",
    title: "View changes",
    shown: true,
    kinds: [
      "start-view-change", "do-view-change", "start-view", "hand-over",
      "pre-vote", "pre-vote-reply", "request-vote", "vote-reply", "timeout-now",
    ],
  },
  { name: "clients", title: "Clients", shown: true, kinds: ["asks", "request", "reply", "hears", "gives-up"] },
  { name: "process", title: "Boots, crashes, lost disks", shown: true, kinds: ["start", "crash", "rot", "disk-lost"] },
  {
    name: "copies",
    title: "Snapshots and archives",
    shown: true,
    kinds: ["request-snapshot", "snapshot-chunk", "request-chunk", "chunk-piece", "chunk-gone"],
  },
  {
    name: "reads",
    title: "Reads that bypass the log",
    shown: false,
    kinds: ["query", "request-read-index", "confirm-view", "view-confirmed", "read-index", "look-up"],
  },
  { name: "work", title: "Side effects and operators", shown: false, kinds: ["side-effect-done", "work", "order"] },
  { name: "disk", title: "Disk completions", shown: false, kinds: ["disk", "disk-read", "disk-write", "disk-barrier", "disk-file"] },
  { name: "timeout", title: "Timeouts", shown: false, kinds: ["timeout"] },
  { name: "heartbeat", title: "Heartbeats", shown: false, kinds: ["heartbeat", "digests"] },
];

/** What may become of an op at a replica. */
const PROGRESS = [
  { column: "change_head", gets: "gets it", loses: "loses it" },
  { column: "change_commit", gets: "knows it committed", loses: "forgets that it is committed" },
  { column: "change_applied", gets: "applies it", loses: "has not applied it" },
];

class Filter {
  constructor(run) {
    const { facts } = run;
    this.run = run;
    this.families = facts.kinds.map((kind) => FAMILIES.findIndex((family) => family.kinds.includes(kind)));
    this.kinds = this.families.map((family) => FAMILIES[family]?.shown ?? true);
    this.lanes = facts.lanes.map(() => true);
    // The brokers' invariants name no group.
    const events = facts.failure?.breaks ? facts.groups.find(({ kind }) => kind === "events") : undefined;
    this.group = facts.failure?.group ?? facts.opens_on ?? (events ?? facts.groups[0]).id;
    this.op = 0;
    // What the run ended with is looked for first, whatever it is.
    if (facts.failure && run.steps) this.showFamily(this.families[run.step_kind[run.steps - 1]]);
    this.apply();
  }

  showFamily(family) {
    if (FAMILIES[family]?.name === "heartbeat") return;
    this.families.forEach((other, kind) => {
      if (other === family) this.kinds[kind] = true;
    });
  }

  /** Finds anew what is shown. */
  apply() {
    const { run } = this;
    this.sendings = new Uint8Array(run.sending_step.length);
    this.steps = new Uint8Array(run.steps);
    for (let sending = 0; sending < this.sendings.length; sending++) {
      if (
        !this.takes(run.sending_kind[sending], run.sending_group[sending], run.sending_op[sending], run.sending_op_last[sending])
      )
        continue;
      this.sendings[sending] = 1;
      // Who sends what is shown is shown, whatever made it do so.
      this.steps[run.sending_step[sending]] = 1;
    }
    this.progress = new Map();
    if (this.op) this.showProgress();
    const byLane = run.facts.lanes.map(() => []);
    const all = [];
    for (let step = 0; step < run.steps; step++) {
      const lane = run.step_lane[step];
      this.steps[step] |= this.takes(run.step_kind[step], run.step_group[step], run.step_op[step], run.step_op_last[step]);
      if (!this.lanes[lane]) this.steps[step] = 0;
      if (!this.steps[step]) continue;
      byLane[lane].push(step);
      all.push(step);
    }
    this.all = Uint32Array.from(all);
    this.byLane = byLane.map((steps) => ({
      steps: Uint32Array.from(steps),
      at: Float64Array.from(steps, (step) => run.step_at[step]),
    }));
  }

  takes(kind, group, first, last) {
    if (!this.kinds[kind] || (this.group && group && group !== this.group)) return 0;
    return !this.op || (first <= this.op && this.op <= last) ? 1 : 0;
  }

  /** With an op, the steps are shown in which a replica got it, knew it committed, and applied it. */
  showProgress() {
    const { run, op } = this;
    for (const changes of run.changes.values()) {
      if (this.group && run.change_group[changes[0]] !== this.group) continue;
      for (let place = 1; place < changes.length; place++) {
        const [before, after] = [changes[place - 1], changes[place]];
        const words = PROGRESS.flatMap(({ column, gets, loses }) => {
          const [had, has] = [run[column][before] >= op, run[column][after] >= op];
          return had === has ? [] : [has ? gets : loses];
        });
        if (!words.length) continue;
        this.steps[run.change_step[after]] = 1;
        this.progress.set(run.change_step[after], words.join(", "));
      }
    }
  }

  /** The shown step nearest to a place of all of them, in a direction; on one lane if one is named. */
  next(step, direction, lane = null) {
    const steps = lane === null ? this.all : this.byLane[lane].steps;
    const place = lowerBound(steps, step);
    if (direction < 0) return steps[place - 1] ?? null;
    return steps[steps[place] === step ? place + 1 : place] ?? null;
  }

  /** Groups whose replicas are shown. */
  groups() {
    return this.group ? [this.group] : this.run.facts.groups.map((group) => group.id);
  }
}
